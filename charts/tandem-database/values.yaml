# If false, the chart creates nothing. A parent chart can use it as the condition of this dependency.
enabled: true

# Name of the resource. Defaults to the release's name, and in a dependency to RELEASE-ALIAS.
fullnameOverride: ""
# SingleMaster, DoubleMaster, HubCluster or ShardedCluster.
kind: SingleMaster
# Specification of the resource; see `kubectl explain singlemaster.spec`. By default, a primary and two replicas.
spec: {}

# Client password. If empty, the operator generates one, or reads the Secret in spec.auth.secretName.
password: ""

# Further host names of the Services -rw, -ro and -sentinel. They can be templates: "{{ .Release.Name }}-redis-master".
aliases:
  rw: []
  ro: []
  sentinel: []
# DNS domain of the cluster, for the aliases.
clusterDomain: cluster.local

# The pod of `helm test`.
test:
  repository: tandem
  # Defaults to the appVersion of the chart.
  tag: ""
  # Time for which it waits for the database. Keep it below the --timeout of Helm.
  waitSeconds: 240
