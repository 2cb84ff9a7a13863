# Two shards, each a primary with two replicas. To start them on this machine, run
#   tandem local sharded.yaml
# and connect with `redis-cli -c -p 7000`. Change `shards` while it runs, and partitions move.
apiVersion: tandem.dev/v1alpha1
kind: ShardedCluster
metadata:
  name: sc
spec:
  shards: 2
  partitions: 16
  template:
    singleMaster:
      replicas: 2
      storage:
        size: 10Gi
