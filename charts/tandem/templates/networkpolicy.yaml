{{- if and (include "tandem.enabled" .) .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tandem.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "tandem.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tandem.selector" . | nindent 6 }}
  {{- /* Ingress rules would either close an open namespace to Prometheus, or open a closed one. */}}
  policyTypes: [{{ if .Values.networkPolicy.metricsFrom }}Ingress, {{ end }}Egress]
  {{- if .Values.networkPolicy.metricsFrom }}
  ingress:
    # Prometheus.
    - ports:
        - {port: 8080, protocol: TCP}
      from:
        {{- toYaml .Values.networkPolicy.metricsFrom | nindent 8 }}
    # Standby operators probe the leader.
    - ports:
        - {port: 8080, protocol: TCP}
      from:
        - podSelector:
            matchLabels:
              {{- include "tandem.selector" . | nindent 14 }}
  {{- end }}
  egress:
    # API server.
    - ports:
        {{- range .Values.networkPolicy.apiServer.ports }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      {{- with .Values.networkPolicy.apiServer.to }}
      to:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.tracing.endpoint }}
    # Collector of traces.
    - ports:
        - {port: {{ regexFind "[0-9]+$" (urlParse .).host }}, protocol: TCP}
    {{- end }}
    # DNS. Its pods listen on port 5353 on OpenShift.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
        - {port: 5353, protocol: UDP}
        - {port: 5353, protocol: TCP}
    # Probes of the leader.
    - ports:
        - {port: 8080, protocol: TCP}
      to:
        - podSelector:
            matchLabels:
              {{- include "tandem.selector" . | nindent 14 }}
    # Instances: status and administration.
    - ports:
        - {port: 6379, protocol: TCP}
      to:
        {{- if .Values.watchNamespaces }}
        - namespaceSelector:
            matchExpressions:
              - key: kubernetes.io/metadata.name
                operator: In
                values:
                  {{- toYaml .Values.watchNamespaces | nindent 18 }}
        {{- else }}
        - namespaceSelector: {}
        {{- end }}
          podSelector:
            matchLabels:
              {{- include "tandem.instances" . | nindent 14 }}
    {{- with .Values.networkPolicy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
