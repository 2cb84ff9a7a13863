{{- /*
What the operator does with objects of the namespaces it serves. A test holds the list of these rules; change both.
*/ -}}
{{- define "tandem.rules" -}}
- apiGroups: [tandem.dev]
  resources: [doublemasters, hubclusters, singlemasters]
  verbs: [get, list, watch, patch]
- apiGroups: [tandem.dev]
  resources: [shardedclusters]
  verbs: [get, list, watch]
# The shards of a ShardedCluster.
- apiGroups: [tandem.dev]
  resources: [doublemasters, singlemasters]
  verbs: [create, delete]
- apiGroups: [tandem.dev]
  resources: [duplications]
  verbs: [list, watch]
- apiGroups: [tandem.dev]
  resources: [doublemasters/status, duplications/status, hubclusters/status, shardedclusters/status, singlemasters/status]
  verbs: [patch]
# Needed for owner references with the OwnerReferencesPermissionEnforcement admission plugin.
- apiGroups: [tandem.dev]
  resources: [doublemasters/finalizers, hubclusters/finalizers, shardedclusters/finalizers, singlemasters/finalizers]
  verbs: [update]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [pods/resize]
  verbs: [patch]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, create, patch]
- apiGroups: [""]
  resources: [services, configmaps, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch]
- apiGroups: [batch]
  resources: [cronjobs]
  verbs: [get, list, watch, create, patch, delete]
# Shows whether backups succeed, and why a Job or its pod was refused. Only restoreFrom and growFrom create one.
- apiGroups: [batch]
  resources: [jobs]
  verbs: [list, create]
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, watch, create, update, patch]
# Shows where a Service really routes clients.
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}

{{- /* Rules for noticing cordoned and missing nodes, and the volumes that are tied to them. */ -}}
{{- define "tandem.nodeRules" -}}
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
{{- end -}}

{{- /* Rules for leader election, in the release namespace. */ -}}
{{- define "tandem.leaderRules" -}}
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [{{ include "tandem.fullname" . }}]
  verbs: [get, update]
{{- end -}}
