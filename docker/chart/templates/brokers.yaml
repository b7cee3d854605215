{{- $name := include "odradek.name" . }}
{{- $labels := include "odradek.labels" (list . "broker") }}
{{- $isSingle := eq (int .Values.replicas) 1 }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "odradek.metadata" (list . "broker" "") | nindent 2 }}
spec:
  serviceName: {{ quote $name }}
  replicas: {{ .Values.replicas }}
  # A broker may need the others to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" }}
      annotations: {{ merge dict .Values.pods.annotations (ternary $scraping dict .Values.metrics) | toJson }}
    spec:
      {{- include "odradek.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 300
      {{- if not .Values.pods.shareNodes }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
      {{- end }}
      containers:
        - name: broker
          {{- include "odradek.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          env:
            {{- include "odradek.env" . | nindent 12 }}
            - {name: ODRADEK_CHART_POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ODRADEK_CHART_NODE, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            {{- range list "login" "metrics" "zookeeper" }}
            {{- include "odradek.password" (list $ (printf "ODRADEK_CHART_%s" (upper .)) .) | nindent 12 }}
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: inside, containerPort: 19092}
            - {name: http, containerPort: 8080}
            {{- if .Values.external.type }}
            - {name: outside, containerPort: 19094}
            {{- end }}
          # Recovering large logs after a crash can take long.
          startupProbe: {httpGet: {path: /health/live, port: http}, periodSeconds: 1, timeoutSeconds: 5, failureThreshold: 7200}
          livenessProbe: {httpGet: {path: /health/live, port: http}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /health/ready, port: http}, periodSeconds: 2, timeoutSeconds: 5}
          volumeMounts:
            - {name: data, mountPath: /var/lib/odradek/data}
            {{- include "odradek.mounts" . | nindent 12 }}
      volumes: {{- include "odradek.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        # They outlive the release, and tell a later one what the data needs.
        labels:
          odradek/brokers: {{ ternary "one" "several" $isSingle }}
          odradek/zookeeper: {{ empty .Values.zookeeper | ternary "embedded" "external" }}
      spec: {{- include "odradek.claim" (list . .Values.storage.size) | nindent 8 }}
{{- if not $isSingle }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "odradek.metadata" (list . "broker" "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
{{- end }}
