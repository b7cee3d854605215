{{- if include "odradek.runsZookeeper" . }}
{{- $labels := include "odradek.labels" (list . "zookeeper") }}
apiVersion: v1
kind: Service
metadata: {{- include "odradek.metadata" (list . "zookeeper" "-zookeeper") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports: [{name: zookeeper, port: 2181}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "odradek.metadata" (list . "zookeeper" "-zookeeper") | nindent 2 }}
spec:
  serviceName: {{ include "odradek.name" . }}-zookeeper
  replicas: 1
  # A stopping broker needs ZooKeeper to hand its partitions over, so the last hook restarts it after the brokers.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations: {{ toJson .Values.pods.annotations }}
    spec:
      {{- include "odradek.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: zookeeper
          {{- include "odradek.container" . | nindent 10 }}
          {{- include "odradek.smallResources" . | nindent 10 }}
          command: [odradek, zookeeper, --host=0.0.0.0, --data-dir=/var/lib/odradek/data]
          env: {{- include "odradek.password" (list . "ODRADEK_ZOOKEEPER_PASSWORD" "zookeeper") | nindent 12 }}
          startupProbe: {tcpSocket: {port: 2181}, periodSeconds: 1, failureThreshold: 600}
          livenessProbe: {tcpSocket: {port: 2181}, timeoutSeconds: 5, failureThreshold: 6}
          volumeMounts: [{name: data, mountPath: /var/lib/odradek/data}, {name: tmp, mountPath: /tmp}]
      volumes: [{name: tmp, emptyDir: {}}]
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec: {{- include "odradek.claim" (list . "1Gi") | nindent 8 }}
{{- end }}
