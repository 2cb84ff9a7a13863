{{- /* Name of the resource. It is never truncated, because two databases could then get the same one. */ -}}
{{- define "tandem-database.name" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if .Chart.IsRoot -}}
{{- .Release.Name -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | lower | replace "_" "-" -}}
{{- end -}}
{{- end -}}

{{- /* Host name of the Service that takes writes. */ -}}
{{- define "tandem-database.host" -}}
{{- include "tandem-database.name" . }}{{ if ne .Values.kind "ShardedCluster" }}-rw{{ end -}}
{{- end -}}

{{- /* The key of a ShardedCluster's template. */ -}}
{{- define "tandem-database.shardKind" -}}
{{- kindIs "map" (.Values.spec.template).doubleMaster | ternary "doubleMaster" "singleMaster" -}}
{{- end -}}

{{- /* The part of `spec` that describes the instances, as JSON: all of it, or the template of the shards. */ -}}
{{- define "tandem-database.instances" -}}
{{- if eq .Values.kind "ShardedCluster" -}}
{{- get (.Values.spec.template | default dict) (include "tandem-database.shardKind" .) | default dict | toJson -}}
{{- else -}}
{{- toJson .Values.spec -}}
{{- end -}}
{{- end -}}

{{- /* Labels of the chart's objects. */ -}}
{{- define "tandem-database.selector" -}}
app.kubernetes.io/name: tandem-database
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{- /* Namespace, labels and annotations of an object. Takes the root, the annotations of this object alone, and optionally its labels. */ -}}
{{- define "tandem-database.metadata" -}}
{{- $root := first . -}}
{{- $common := (include "tandem-database.instances" $root | fromJson).commonMetadata -}}
{{- $labels := include "tandem-database.selector" $root | fromYaml -}}
{{- if eq (len .) 3 }}{{ $labels = merge $labels (last .) }}{{ end -}}
{{- $_ := set $labels "app.kubernetes.io/managed-by" $root.Release.Service -}}
namespace: {{ quote $root.Release.Namespace }}
labels:
  {{- merge $labels (($common).labels | default dict) | toYaml | nindent 2 }}
{{- with merge (index . 1) (($common).annotations | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end -}}
