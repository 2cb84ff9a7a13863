# One primary with two replicas. To start them on this machine, run
#   tandem local single-master.yaml
# and connect to 127.0.0.1:7000 (-rw).
apiVersion: tandem.dev/v1alpha1
kind: SingleMaster
metadata:
  name: sm
spec:
  replicas: 2
  sync:
    mode: Quorum
  storage:
    size: 10Gi
