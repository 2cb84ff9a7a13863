# A SingleMaster for production on Kubernetes. docs/kubernetes/production.md explains each setting, and how to create
# the Secrets shop-tls, shop-users and shop-s3. `tandem local` refuses this file, because it has spec.backup.
apiVersion: tandem.dev/v1alpha1
kind: SingleMaster
metadata:
  name: shop
spec:
  replicas: 2
  sync:
    mode: Quorum
  resources:
    requests: {cpu: "2", memory: 8Gi}
    limits: {memory: 8Gi}
  storage:
    size: 100Gi
    maxSize: 400Gi
  reclaimPolicy: Retain
  tls:
    secretName: shop-tls
  auth:
    usersSecretName: shop-users
  networkPolicy:
    clients:
      - podSelector:
          matchLabels: {app: shop}
    metricsFrom:
      - namespaceSelector:
          matchLabels: {kubernetes.io/metadata.name: monitoring}
  backup:
    url: s3://backups/shop
    secretName: shop-s3
    schedule: "0 3 * * *"
    keep: 7
    archive: true
    verify:
      schedule: "0 5 * * 0"
      last: 2
  maintenance:
    rolloutPauseSeconds: 60
