# Two masters with two replicas each. Writes are refused while no replica is in sync, and are on disk before
# they are acknowledged.
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata:
  name: trio
spec:
  replicasPerMaster: 2
  storage:
    size: 10Gi
  sync:
    durableAcks: 1
  failover:
    probeIntervalMs: 100
    hangTimeoutMs: 500
    linkTimeoutMs: 500
  reclaimPolicy: Retain
