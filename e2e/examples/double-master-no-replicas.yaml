# Two masters without replicas. If one fails, the other serves alone until the first is back.
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata:
  name: pair
spec:
  replicasPerMaster: 0
  storage:
    size: 10Gi
  reclaimPolicy: Retain
