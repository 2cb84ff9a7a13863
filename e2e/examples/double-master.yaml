# Two masters with one replica each. To start them on this machine, run
#   tandem local double-master.yaml
# and connect to 127.0.0.1:7000 (-rw).
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata:
  name: dm
spec:
  replicasPerMaster: 1
  storage:
    size: 10Gi
  reclaimPolicy: Retain
