{{- if .Values.registry }}
{{- $labels := include "odradek.labels" (list . "registry") }}
{{- $health := dict "path" "/health" "port" "http" "scheme" (empty .Values.tlsSecret | ternary "HTTP" "HTTPS") | toJson }}
apiVersion: v1
kind: Service
metadata: {{- include "odradek.metadata" (list . "registry" "-registry") | nindent 2 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports: [{name: registry, port: 8081}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "odradek.metadata" (list . "registry" "-registry") | nindent 2 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8081" }}
      {{- if .Values.tlsSecret }}{{ $_ := set $scraping "prometheus.io/scheme" "https" }}{{ end }}
      annotations: {{ merge dict .Values.pods.annotations (ternary $scraping dict .Values.metrics) | toJson }}
    spec:
      {{- include "odradek.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      initContainers:
        - name: wait
          args: [python, -m, odradek.cli.cluster.wait, --timeout-ms=10m]
          {{- include "odradek.client" . | nindent 10 }}
      containers:
        - name: registry
          args:
            - odradek
            - registry
            - --host=0.0.0.0
            {{- if .Values.tlsSecret }}
            - --tls-certificate=/etc/odradek/tls/tls.crt
            - --tls-key=/etc/odradek/tls/tls.key
            - --tls-ca=/etc/odradek/tls/ca.crt
            {{- end }}
          {{- include "odradek.client" . | nindent 10 }}
          ports: [{name: http, containerPort: 8081}]
          # The check fails if the topic is lost. The registry then has the last copy, so it must stay and be reachable.
          startupProbe: {httpGet: {{ $health }}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
          livenessProbe: {tcpSocket: {port: http}, timeoutSeconds: 5, failureThreshold: 6}
      volumes: {{- include "odradek.clientVolumes" . | nindent 8 }}
{{- end }}
