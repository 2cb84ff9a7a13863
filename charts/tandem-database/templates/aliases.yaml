{{- if .Values.enabled }}
{{- $name := include "tandem-database.name" . }}
{{- $targets := dict "rw" (include "tandem-database.host" .) }}
{{- if ne .Values.kind "ShardedCluster" }}
  {{- $_ := set $targets "ro" (printf "%s-ro" $name) }}
  {{- if dig "enabled" (eq .Values.kind "SingleMaster") (.Values.spec.sentinel | default dict) }}
    {{- $_ := set $targets "sentinel" (printf "%s-sentinel" $name) }}
  {{- end }}
{{- end }}
{{- $taken := append (values $targets) $name }}
{{- range $service, $aliases := .Values.aliases }}
{{- range $aliases }}
  {{- $alias := tpl . $ }}
  {{- if not (hasKey $targets $service) }}
    {{- fail (printf "aliases.%s is set, but this %s has no Service -%s" $service $.Values.kind $service) }}
  {{- else if has $alias $taken }}
    {{- fail (printf "aliases.%s has %q, which is the name of another Service of this database" $service $alias) }}
  {{- end }}
  {{- $taken = append $taken $alias }}
---
{{- /* The operator changes the selectors of its Services, so an alias is a DNS name and selects nothing itself. */}}
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $alias }}
  {{- include "tandem-database.metadata" (list $ dict) | nindent 2 }}
spec:
  type: ExternalName
  externalName: {{ get $targets $service }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}
{{- end }}
{{- end }}
