apiVersion: v1
kind: Pod
metadata:
  {{- include "odradek.metadata" (list . "test" "-test") | nindent 2 }}
  annotations:
    helm.sh/hook: test
    # The pod stays for `helm test --logs`.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- include "odradek.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: health
      args: [odradek, cluster, health, --brokers={{ .Values.replicas }}, --wait-ms=2m]
      {{- include "odradek.client" . | nindent 6 }}
  volumes: {{- include "odradek.clientVolumes" . | nindent 4 }}
