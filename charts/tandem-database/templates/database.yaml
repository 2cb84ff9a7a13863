{{- if .Values.enabled }}
{{- $name := include "tandem-database.name" . }}
{{- $spec := include "tandem-database.instances" . | fromJson }}

{{- /* The resource takes only strings, and Helm reads `appendonly: yes` as a boolean. */}}
{{- range $key, $value := $spec.config }}
  {{- if kindIs "invalid" $value }}
    {{- $_ := unset $spec.config $key }}
  {{- else if kindIs "bool" $value }}
    {{- $_ := set $spec.config $key (ternary "yes" "no" $value) }}
  {{- else if not (kindIs "string" $value) }}
    {{- $_ := set $spec.config $key (toJson $value) }}
  {{- end }}
{{- end }}

{{- if .Values.password }}
  {{- $auth := $spec.auth | default dict }}
  {{- if or $auth.secretName $auth.secretKey (eq (toString $auth.enabled) "false") }}
    {{- fail "password cannot be combined with auth.secretName, auth.secretKey or auth.enabled=false; remove one of them" }}
  {{- end }}
  {{- $_ := set $spec "auth" (set $auth "secretName" (printf "%s-password" $name)) }}
{{- end }}

{{- if eq .Values.kind "ShardedCluster" }}
  {{- $cluster := toJson .Values.spec | fromJson }}
  {{- $template := set ($cluster.template | default dict) (include "tandem-database.shardKind" .) $spec }}
  {{- $spec = set $cluster "template" $template }}
{{- end }}
apiVersion: tandem.dev/v1alpha1
kind: {{ .Values.kind }}
metadata:
  name: {{ quote $name }}
  {{- include "tandem-database.metadata" (list . dict) | nindent 2 }}
spec:
  {{- toYaml $spec | nindent 2 }}
{{- end }}
