{{- /* What the schema could refuse only without a reason. The hooks refuse what depends on the installed cluster. */}}
{{- if eq (int .Values.replicas) 2 }}
{{- fail "replicas must be 1 or at least 3, because two brokers cannot keep two copies while one restarts" }}
{{- end }}
{{- $secrets := list }}
{{- range $key, $value := .Values.settings }}
{{- $isSecret := regexMatch `\.(password|secret|(secret|keystore|master|access)\.key|access\.key\.id|session\.token|registry\.user)$` $key }}
{{- $isSecret = or $isSecret (and (hasSuffix "jaas.config" $key) (regexMatch `(?i)password|secret|user_` (toString $value))) }}
{{- if and $isSecret (not (contains "${" (toString $value))) }}
{{- $secrets = append $secrets $key }}
{{- end }}
{{- end }}
{{- with $secrets }}
{{- fail (printf "settings: %s would be readable in the pods' specification; set each in `env`, as a KAFKA_ variable with a secretKeyRef" (join ", " .)) }}
{{- end }}
{{- if hasKey .Values.clusterFile.schemas "cluster.yaml" }}
{{- fail "clusterFile.schemas cannot have a file cluster.yaml, which is the name of clusterFile.text" }}
{{- end }}
