{{- /* A broker serves before it is ready: while it catches up, and while ZooKeeper is away. */}}
{{- $name := include "odradek.name" . }}
{{- $labels := include "odradek.labels" (list . "broker") }}
{{- $external := .Values.external }}
{{- if and (or $external.hosts (eq $external.type "LoadBalancer")) (lt (len $external.hosts) (int .Values.replicas)) }}
{{- fail (printf "external.hosts must list an address for each broker, but has %d of %v" (len $external.hosts) .Values.replicas) }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "odradek.metadata" (list . "broker" "") | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports: [{name: kafka, port: 9092, targetPort: inside}]
{{- range $id := until (int .Values.replicas) }}
---
# Unlike a pod's own name, it keeps its address, so no stale DNS record leads to another broker.
apiVersion: v1
kind: Service
metadata: {{- include "odradek.metadata" (list $ "broker" (printf "-%d" $id)) | nindent 2 }}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports: [{name: kafka, port: 9092, targetPort: inside}]
{{- if $external.type }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "odradek.metadata" (list $ "broker" (printf "-%d-external" $id)) | nindent 2 }}
  {{- $host := "" }}
  {{- with $external.hosts }}{{ $host = index . $id }}{{ end }}
  annotations: {{ toJson $external.annotations | replace "{host}" $host }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $id }}}
  ports:
    - name: kafka
      port: 9094
      targetPort: outside
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
