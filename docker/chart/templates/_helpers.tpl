{{/* The release's name, or a shorter form if Services and StatefulSets cannot be named after it. */}}
{{- define "odradek.name" -}}
{{- $name := .Release.Name }}
{{- if not .Chart.IsRoot }}{{ $name = printf "%s-%s" $name .Chart.Name }}{{ end }}
{{- if regexMatch "^[a-z][a-z0-9-]{0,41}$" $name }}
{{- $name }}
{{- else }}
{{- regexReplaceAll "[^a-z0-9]" $name "-" | trunc 25 | printf "odradek-%s" | trimSuffix "-" }}-{{ sha256sum $name | trunc 8 }}
{{- end }}
{{- end }}

{{/* Takes the root and a component. The hooks find the volumes by these labels. */}}
{{- define "odradek.labels" -}}
app.kubernetes.io/name: odradek
app.kubernetes.io/instance: {{ include "odradek.name" (first .) | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes the root, a component and the end of the name. */}}
{{- define "odradek.metadata" -}}
name: "{{ include "odradek.name" (first .) }}{{ last . }}"
namespace: {{ (first .).Release.Namespace | quote }}
labels: {{- include "odradek.labels" (initial .) | nindent 2 }}
{{- end }}

{{- define "odradek.runsZookeeper" -}}
{{ if and (gt (int .Values.replicas) 1) (not .Values.zookeeper) }}true{{ end }}
{{- end }}

{{- define "odradek.pod" -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.pods.securityContext }}
nodeSelector: {{ toJson .Values.pods.nodeSelector }}
tolerations: {{ toJson .Values.pods.tolerations }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "odradek.container" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
{{- end }}

{{- define "odradek.smallResources" -}}
resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 512Mi}}
{{- end }}

{{/*
What odradek/container/release.py reads. It lacks the number of brokers, so that scaling restarts none.
Kubernetes reads `$$` as `$`, and would expand `$(NAME)`.
*/}}
{{- define "odradek.env" -}}
{{- $values := .Values }}
{{- $release := pick $values "zookeeper" "storage" "registry" "console" "metrics" }}
{{- $_ := set $release "settings" ($values.settings | default dict) }}
{{- $_ = set $release "name" (include "odradek.name" .) }}
{{- $_ = set $release "namespace" .Release.Namespace }}
{{- $_ = set $release "is_single" (eq (int $values.replicas) 1) }}
{{- $_ = set $release "has_tls" (not (empty $values.tlsSecret)) }}
{{- $_ = set $release "has_logins" (not (empty $values.loginSecret)) }}
{{- $_ = set $release "external" (omit $values.external "annotations") -}}
- name: ODRADEK_CHART
  value: {{ toJson $release | replace "$" "$$" | quote }}
- {name: ODRADEK_COMMAND_CONFIG, value: /tmp/odradek/client.properties}
{{- end }}

{{/* Takes the root, a variable, and its key in the Secret that the first hook has generated. */}}
{{- define "odradek.password" -}}
- name: {{ index . 1 }}
  valueFrom: {secretKeyRef: {name: {{ include "odradek.name" (first .) }}-generated, key: {{ last . }}}}
{{- end }}

{{/* For a container that is only a client of the brokers. */}}
{{- define "odradek.client" -}}
{{ include "odradek.container" . }}
{{ include "odradek.smallResources" . }}
env:
  {{- include "odradek.env" . | nindent 2 }}
  {{- include "odradek.password" (list . "ODRADEK_CHART_LOGIN" "login") | nindent 2 }}
volumeMounts: {{- include "odradek.clientMounts" . | nindent 2 }}
{{- end }}

{{- define "odradek.clientMounts" -}}
- {name: tmp, mountPath: /tmp}
{{- if .Values.tlsSecret }}
- {name: tls, mountPath: /etc/odradek/tls}
{{- end }}
{{- end }}

{{- define "odradek.clientVolumes" -}}
- {name: tmp, emptyDir: {}}
{{- with .Values.tlsSecret }}
- {name: tls, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- end }}

{{/* For the brokers and the hooks. */}}
{{- define "odradek.mounts" -}}
{{ include "odradek.clientMounts" . }}
{{- if .Values.loginSecret }}
- {name: logins, mountPath: /etc/odradek/logins}
{{- end }}
{{- range $number, $name := .Values.secrets }}
- {name: secret-{{ $number }}, mountPath: /etc/odradek/secrets/{{ $name }}}
{{- end }}
{{- end }}

{{- define "odradek.volumes" -}}
{{ include "odradek.clientVolumes" . }}
{{- with .Values.loginSecret }}
- {name: logins, secret: {secretName: {{ quote . }}}}
{{- end }}
{{- range $number, $name := .Values.secrets }}
- {name: secret-{{ $number }}, secret: {secretName: {{ quote $name }}}}
{{- end }}
{{- end }}

{{/* Takes the root and a size. */}}
{{- define "odradek.claim" -}}
accessModes: [ReadWriteOnce]
resources: {requests: {storage: {{ last . }}}}
{{- with (first .).Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
