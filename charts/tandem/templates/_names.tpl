{{- define "tandem.name" -}}
{{- .Values.nameOverride | default "tandem-operator" | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- /* Full name. It is the release name alone if that contains the chart name. */ -}}
{{- define "tandem.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 50 | trimSuffix "-" -}}
{{- else if contains "tandem" .Release.Name -}}
{{- .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-tandem" .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- /* Not empty unless `enabled` is false. The key is missing after `helm upgrade --reuse-values`. */ -}}
{{- define "tandem.enabled" -}}
{{- if ne (toString .Values.enabled) "false" }}true{{ end -}}
{{- end -}}

{{- define "tandem.serviceAccountName" -}}
{{- .Values.serviceAccount.name | default (include "tandem.fullname" .) -}}
{{- end -}}

{{- /* Labels of the Deployment's selector, which is immutable. */ -}}
{{- define "tandem.selector" -}}
app.kubernetes.io/name: {{ include "tandem.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- /* Merges a list of maps into labels or annotations; later maps take precedence. Numbers and booleans become strings. */ -}}
{{- define "tandem.strings" -}}
{{- $all := dict -}}
{{- range . -}}
{{- range $key, $value := . -}}
{{- $_ := set $all $key (ternary $value (toJson $value) (kindIs "string" $value)) -}}
{{- end -}}
{{- end -}}
{{- with $all }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- /* Labels of an object. Takes the root and the labels of this object alone. Flux adds `+` to the version. */ -}}
{{- define "tandem.labelsWith" -}}
{{- $root := first . -}}
{{- $defaults := dict
      "app.kubernetes.io/version" $root.Chart.AppVersion
      "app.kubernetes.io/part-of" "tandem"
      "app.kubernetes.io/component" "operator"
      "app.kubernetes.io/managed-by" $root.Release.Service
      "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63) -}}
{{- include "tandem.strings" (list $defaults $root.Values.commonLabels (last .) (include "tandem.selector" $root | fromYaml)) -}}
{{- end -}}

{{- /* Labels and annotations of an object. Takes the root, and the labels and the annotations of this object alone. */ -}}
{{- define "tandem.metadataWith" -}}
labels:
  {{- include "tandem.labelsWith" (slice . 0 2) | nindent 2 }}
{{- with include "tandem.strings" (list (first .).Values.commonAnnotations (last .)) }}
annotations:
  {{- . | nindent 2 }}
{{- end -}}
{{- end -}}

{{- define "tandem.metadata" -}}
{{- include "tandem.metadataWith" (list . dict dict) -}}
{{- end -}}

{{- /* Overrides the first map with the fields of the second. A null removes a field. */ -}}
{{- define "tandem.override" -}}
{{- $all := first . -}}
{{- range $key, $value := last . -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $all $key }}{{ else }}{{ $_ := set $all $key $value }}{{ end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{- /* Not empty if the cluster assigns the user and groups of pods, and refuses others. */ -}}
{{- define "tandem.assignsIds" -}}
{{- if kindIs "bool" .Values.openShift -}}
{{- if .Values.openShift }}true{{ end -}}
{{- else if .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
true
{{- end -}}
{{- end -}}

{{- define "tandem.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"") -}}
{{- end -}}
{{- end -}}

{{- /* Labels that the operator puts on server pods. */ -}}
{{- define "tandem.instances" -}}
app.kubernetes.io/name: tandem
app.kubernetes.io/managed-by: tandem
{{- end -}}
