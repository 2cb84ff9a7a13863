{{- if (include "tandem.enabled" .) }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "tandem.fullname" . }}
  namespace: {{ .Release.Namespace }}
  {{- include "tandem.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "tandem.selector" . | nindent 6 }}
  template:
    metadata:
      {{- $annotations := merge dict (.Values.podAnnotations | default dict) (dict "kubectl.kubernetes.io/default-container" "operator") }}
      {{- include "tandem.metadataWith" (list . (merge (dict "tandem.dev/operator" "true") (.Values.podLabels | default dict)) $annotations) | nindent 6 }}
    spec:
      serviceAccountName: {{ include "tandem.serviceAccountName" . }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ if kindIs "string" . }}{{ . }}{{ else }}{{ .name }}{{ end }}
        {{- end }}
      {{- end }}
      {{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
      {{- if not (include "tandem.assignsIds" .) }}
      {{- $security = merge $security (dict "runAsUser" 65532 "runAsGroup" 65532) }}
      {{- end }}
      securityContext:
        {{- include "tandem.override" (list $security .Values.podSecurityContext) | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "tandem.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - operator
            {{- range .Values.watchNamespaces }}
            - --namespace={{ . }}
            {{- end }}
            {{- if not .Values.duplication.enabled }}
            - --duplication-enabled=false
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: TANDEM_LEADER_LEASE
              value: {{ include "tandem.fullname" . }}
            - name: TANDEM_SERVER_IMAGE
              value: {{ .Values.serverImage | default (include "tandem.image" .) | quote }}
            {{- if include "tandem.assignsIds" . }}
            - name: TANDEM_CLUSTER_ASSIGNS_IDS
              value: "true"
            {{- end }}
            - name: RUST_LOG
              value: {{ .Values.log.level | quote }}
            {{- with .Values.tracing.endpoint }}
            - name: OTEL_EXPORTER_OTLP_ENDPOINT
              value: {{ . | quote }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            {{- toYaml (.Values.resources | default dict) | nindent 12 }}
          securityContext:
            {{- $security = dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
            {{- include "tandem.override" (list $security .Values.securityContext) | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- include "tandem.strings" (list .) | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        {{- if kindIs "slice" .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tandem.selector" . | nindent 14 }}
        {{- end }}
{{- end }}
