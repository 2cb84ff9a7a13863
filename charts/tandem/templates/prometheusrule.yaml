{{- if and (include "tandem.enabled" .) .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tandem.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "tandem.metadataWith" (list . .Values.prometheusRule.labels dict) | nindent 2 }}
spec:
  {{- $rules := .Files.Get "files/alerts.yaml" }}
  {{- if not .Values.prometheusRule.conflicts }}
  {{- $rules = splitList "      # Optional:" $rules | first }}
  {{- end }}
  {{- $rules | replace "RUNBOOKS" .Values.prometheusRule.runbooks | nindent 2 }}
{{- end }}
