{{- if and .Values.enabled .Values.password }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tandem-database.name" . }}-password
  {{- include "tandem-database.metadata" (list . dict) | nindent 2 }}
data:
  password: {{ b64enc .Values.password | quote }}
{{- end }}
