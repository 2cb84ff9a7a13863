# If false, the chart creates nothing. A parent chart can use it as the condition of this dependency.
enabled: true

# Operator image. It is also the default server image, see `serverImage`.
image:
  repository: tandem
  # Defaults to the appVersion of the chart.
  tag: ""
  # sha256:...; takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
# Image pull Secrets in the namespace of the release, as names or as `name: NAME`.
imagePullSecrets: []
# Server image of resources without spec.image. Defaults to the operator image.
serverImage: ""

nameOverride: ""
fullnameOverride: ""
# Additional labels and annotations of all objects of the chart.
commonLabels: {}
commonAnnotations: {}

# Number of operator pods. One is active, the others are on standby.
replicas: 2
# Namespaces to watch, with a Role in each. If empty, the operator watches all namespaces with a ClusterRole.
watchNamespaces: []
# With watchNamespaces only: create a ClusterRole for reading nodes. Without it, the operator does not notice a
# drain, which then waits until you move the primaries with `kubectl tandem switchover`.
nodes:
  enabled: true

# Emergency switch. If false, no resource sends writes to other clusters; the log is kept for them.
duplication:
  enabled: true

tracing:
  # OTLP/HTTP address of an OpenTelemetry collector, with its port, such as http://collector.monitoring:4318.
  endpoint: ""

log:
  # error, warn, info, debug, trace, or a filter such as `info,tandem=debug`.
  level: info
# Additional arguments of `tandem operator`, and additional environment variables.
extraArgs: []
extraEnv: []

serviceAccount:
  create: true
  # Defaults to the full name of the release. Required with `create: false`.
  name: ""
  annotations: {}
rbac:
  create: true

resources:
  requests:
    cpu: 50m
    memory: 64Mi
  limits:
    memory: 256Mi

# Whether the cluster assigns the user and groups of pods. The operator, the servers and the backups then do not ask
# for 65532. If null, it is true where the API security.openshift.io/v1 exists.
openShift: null
# Fields that replace those of the restricted security contexts of the operator pod and its container.
podSecurityContext: {}
securityContext: {}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# If null, pods are spread over nodes.
topologySpreadConstraints: null
terminationGracePeriodSeconds: 15

podDisruptionBudget:
  enabled: true
  # A number or a percentage. maxUnavailable takes precedence.
  minAvailable: 1
  maxUnavailable: null

networkPolicy:
  enabled: true
  # NetworkPolicy peers that can reach port 8080 (metrics). If empty, the policies of the namespace decide.
  metricsFrom: []
  # NetworkPolicy peers and ports of the API server. If `to` is empty, any address on these ports.
  apiServer:
    to: []
    ports: [443, 6443]
  # Additional egress rules, for example for a proxy or the control plane of a service mesh.
  extraEgress: []

podMonitor:
  # PodMonitor and PrometheusRule need the CRDs of the Prometheus operator.
  enabled: false
  # Also scrape the server instances in all watched namespaces.
  instances: true
  labels: {}
  interval: 30s
# An alternative to podMonitor, with the same values.
serviceMonitor:
  enabled: false
  instances: true
  labels: {}
  interval: 30s
prometheusRule:
  enabled: false
  labels: {}
  # Location of the runbooks, which the alerts link to.
  runbooks: docs/operations/runbooks.md
  # Also alert when a merge overrules an acknowledged write.
  conflicts: false
dashboard:
  # ConfigMap for the dashboard sidecar of Grafana.
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}
