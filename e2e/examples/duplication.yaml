# A pair that shares database 0 with the cluster `tj`, and is the only one to accept writes to it. To try it on
# this machine, copy this file to bj.yaml and double-master.yaml to tj.yaml, and run
#   tandem kubectl invite dm --as bj --to tj --local bj.yaml >> tj.yaml
#   tandem local bj.yaml --dir bj
#   tandem local tj.yaml --dir tj --base-port 7200
# For a switchover, change `writer` in either file while both run.
apiVersion: tandem.dev/v1alpha1
kind: DoubleMaster
metadata:
  name: dm
spec: {}
---
apiVersion: tandem.dev/v1alpha1
kind: Duplication
metadata:
  name: dm-tj
spec:
  source: {kind: DoubleMaster, name: dm}
  remote: {name: tj, secretName: dm-tj-invitation, dial: In}
  databases:
    - {source: 0, target: 0}
  writer: bj
  keep: {maxBytes: 5Gi}
