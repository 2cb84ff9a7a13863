{{- if .Values.enabled }}
{{- $name := include "tandem-database.name" . }}
{{- $spec := include "tandem-database.instances" . | fromJson }}
{{- $security := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  {{- include "tandem-database.metadata" (list . (dict "helm.sh/hook" "test") (dict "tandem.dev/client-of" $name)) | nindent 2 }}
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- with pick ($spec.scheduling | default dict) "imagePullSecrets" "nodeSelector" "priorityClassName" "tolerations" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  securityContext:
    {{- merge $security ($spec.securityContext | default dict) | toYaml | nindent 4 }}
  containers:
    - name: ping
      image: "{{ .Values.test.repository }}:{{ .Values.test.tag | default .Chart.AppVersion }}"
      args:
        - ping
        - --wait={{ .Values.test.waitSeconds }}
        {{- /* The first alias also tests the Service that it leads to. */}}
        - --server={{ tpl ((.Values.aliases).rw | default list | first | default (include "tandem-database.host" .)) . }}:6379
        {{- if $spec.tls }}
        - --tls-dir=/tls
        {{- end }}
      env:
        - name: TANDEM_PASSWORD
          valueFrom:
            secretKeyRef: {name: {{ $name }}-connection, key: password}
      resources:
        requests: {cpu: 100m, memory: 128Mi}
        limits: {cpu: 100m, memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
  {{- with $spec.tls }}
      volumeMounts:
        - {name: tls, mountPath: /tls, readOnly: true}
  volumes:
    - name: tls
      secret: {secretName: {{ quote .secretName }}}
  {{- end }}
{{- end }}
