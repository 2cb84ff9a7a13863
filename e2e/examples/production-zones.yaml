# Three masters, each in a zone of its own. Any one instance may fail even while the API server is down: its group elects
# a primary, and -rw and the exchange of writes continue. docs/kubernetes/hub-cluster.md explains the settings.
# Change the zones and sizes, and add TLS, users and backups as in production.yaml.
apiVersion: tandem.dev/v1alpha1
kind: HubCluster
metadata:
  name: shop
spec:
  members:
    - name: a
      replicas: 2
      scheduling:
        nodeSelector: {topology.kubernetes.io/zone: eu-west-1a}
    - name: b
      replicas: 2
      scheduling:
        nodeSelector: {topology.kubernetes.io/zone: eu-west-1b}
    - name: c
      replicas: 2
      scheduling:
        nodeSelector: {topology.kubernetes.io/zone: eu-west-1c}
  hub:
    instances: 3
    scheduling:
      topologySpread:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {tandem.dev/resource: shop, tandem.dev/slot: hub}
  sync:
    mode: Quorum
  services:
    rwTargets: Voters
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  storage:
    size: 100Gi
    maxSize: 400Gi
