{{- /* odradek/container/hooks has the logic. Nothing here depends on chance or `lookup`, so Argo CD renders the same. */}}
{{- $name := include "odradek.name" . }}
{{- $file := .Values.clusterFile }}
{{- $hooks := dict "prepare" "pre-install,pre-upgrade,pre-rollback" }}
{{- if or $file.text (include "odradek.runsZookeeper" .) }}
{{- $_ := set $hooks "finish" "post-install,post-upgrade,post-rollback" }}
{{- end }}
{{- if $file.text }}
{{- $_ := set $hooks "apply" "post-install,post-upgrade" }}
{{- end }}
{{- range $hook, $events := $hooks }}
{{- $metadata := include "odradek.metadata" (list $ "hook" (printf "-%s" $hook)) }}
{{- $annotations := dict "helm.sh/hook" $events "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- if eq $hook "apply" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $metadata | nindent 2 }}
  annotations: {{ toJson $annotations }}
data: {{ merge (dict "cluster.yaml" $file.text) $file.schemas | toJson }}
{{- else }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
  annotations: {{ toJson $annotations }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
  annotations: {{ toJson $annotations }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}, {{ $name }}-zookeeper], verbs: [get]}
  {{- if eq $hook "prepare" }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-generated], verbs: [get, update]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  {{- else }}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [{{ $name }}-registry], verbs: [get]}
  - {apiGroups: [""], resources: [pods], resourceNames: [{{ $name }}-zookeeper-0], verbs: [delete]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
  annotations: {{ toJson $annotations }}
subjects: [{kind: ServiceAccount, name: {{ $name }}-{{ $hook }}, namespace: {{ quote $.Release.Namespace }}}]
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-{{ $hook }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $metadata | nindent 2 }}
  {{- $order := dict "helm.sh/hook-weight" (eq $hook "apply" | ternary "2" "1") }}
  annotations: {{ merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $order $annotations | toJson }}
spec:
  {{- /* A refusal is final, but an evicted wait goes on in a new pod. */}}
  backoffLimit: {{ eq $hook "finish" | ternary 6 0 }}
  {{- if eq $hook "prepare" }}
  activeDeadlineSeconds: 900
  {{- end }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels: {{- include "odradek.labels" (list $ "hook") | nindent 8 }}
      annotations: {{ toJson $.Values.pods.annotations }}
    spec:
      {{- include "odradek.pod" $ | nindent 6 }}
      {{- if eq $hook "apply" }}
      automountServiceAccountToken: false
      {{- else }}
      serviceAccountName: {{ $name }}-{{ $hook }}
      {{- end }}
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: {{ $hook }}
          {{- include "odradek.container" $ | nindent 10 }}
          {{- include "odradek.smallResources" $ | nindent 10 }}
          {{- if eq $hook "apply" }}
          # Through the entry point, which writes the client file.
          args: [python, -m, odradek.container.hooks, apply, /etc/odradek/cluster-file, {{ printf "--allow-risky=%s" $file.allowRisky | quote }}]
          {{- else }}
          command: [python, -m, odradek.container.hooks, {{ $hook }}{{ if eq $hook "prepare" }}, "{{ $.Values.replicas }}"{{ end }}]
          {{- end }}
          env:
            {{- include "odradek.env" $ | nindent 12 }}
            {{- if eq $hook "apply" }}
            {{- include "odradek.password" (list $ "ODRADEK_CHART_LOGIN" "login") | nindent 12 }}
            {{- end }}
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          volumeMounts:
            {{- include "odradek.mounts" $ | nindent 12 }}
            {{- if eq $hook "apply" }}
            - {name: cluster-file, mountPath: /etc/odradek/cluster-file}
            {{- end }}
      volumes:
        {{- /* Kubernetes would wait for a missing Secret in silence, whereas the first hook names it. */}}
        {{- $secret := eq $hook "prepare" | ternary "optional: true, secretName:" "secretName:" }}
        {{- include "odradek.volumes" $ | replace "secretName:" $secret | nindent 8 }}
        {{- if eq $hook "apply" }}
        - {name: cluster-file, configMap: {name: {{ $name }}-apply}}
        {{- end }}
{{- end }}
