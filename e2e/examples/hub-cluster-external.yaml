# Two members here and one in another cluster. To try it on this machine, copy this file to shop.yaml and
# double-master.yaml to tj.yaml, and run
#   tandem kubectl invite shop --to tj --remote-resource dm --local shop.yaml >> tj.yaml
#   tandem local shop.yaml
#   tandem local tj.yaml --base-port 7200
apiVersion: tandem.dev/v1alpha1
kind: HubCluster
metadata:
  name: shop
spec:
  members:
    - name: bj
    - name: sh
    - name: tj
      external: {secretName: shop-tj-invitation}
