- apiVersion: v1
  automountServiceAccountToken: false
  kind: ServiceAccount
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
- apiVersion: v1
  data:
    server.conf: |
      # Settings that take effect at once; the operator keeps this file.
      maxmemory "1gb"
  kind: ConfigMap
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-config
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
- apiVersion: v1
  kind: ConfigMap
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-failovers
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    clusterIP: None
    ports:
    - name: redis
      port: 6379
      protocol: TCP
      targetPort: redis
    - name: link
      port: 8379
      protocol: TCP
      targetPort: link
    - name: metrics
      port: 9121
      protocol: TCP
      targetPort: metrics
    publishNotReadyAddresses: true
    selector:
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    type: ClusterIP
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      lb: x
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
      tandem.dev/stated: annotation:lb
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-rw
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    internalTrafficPolicy: Cluster
    ports:
    - name: redis
      port: 6379
      protocol: TCP
      targetPort: redis
    publishNotReadyAddresses: true
    selector:
      app.kubernetes.io/name: tandem
      tandem.dev/pod: nobody
      tandem.dev/resource: dm
    sessionAffinity: None
    type: LoadBalancer
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-ro
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    internalTrafficPolicy: Cluster
    ports:
    - name: redis
      port: 6379
      protocol: TCP
      targetPort: redis
    publishNotReadyAddresses: false
    selector:
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
      tandem.dev/service-ro: "true"
    sessionAffinity: None
    type: ClusterIP
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-a
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    internalTrafficPolicy: Cluster
    ports:
    - name: redis
      port: 6379
      protocol: TCP
      targetPort: redis
    publishNotReadyAddresses: true
    selector:
      app.kubernetes.io/name: tandem
      tandem.dev/pod: nobody
      tandem.dev/resource: dm
    sessionAffinity: None
    type: ClusterIP
- apiVersion: v1
  kind: Service
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-b
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    internalTrafficPolicy: Cluster
    ports:
    - name: redis
      port: 6379
      protocol: TCP
      targetPort: redis
    publishNotReadyAddresses: true
    selector:
      app.kubernetes.io/name: tandem
      tandem.dev/pod: nobody
      tandem.dev/resource: dm
    sessionAffinity: None
    type: ClusterIP
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
      tandem.dev/written: a7ba2a81045123bc/1
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm-primary
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    minAvailable: 2
    selector:
      matchLabels:
        app.kubernetes.io/name: tandem
        tandem.dev/resource: dm
        tandem.dev/role: primary
    unhealthyPodEvictionPolicy: AlwaysAllow
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata:
    annotations:
      tandem.dev/kind: DoubleMaster
      tandem.dev/owner: 00000000-0000-0000-0000-000000000001
      tandem.dev/written: 1a989721211f96f7/1
    labels:
      app.kubernetes.io/instance: dm
      app.kubernetes.io/managed-by: tandem
      app.kubernetes.io/name: tandem
      tandem.dev/resource: dm
    name: dm
    namespace: ns
    ownerReferences:
    - apiVersion: tandem.dev/v1alpha1
      controller: true
      kind: DoubleMaster
      name: dm
      uid: 00000000-0000-0000-0000-000000000001
  spec:
    ingress:
    - from:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: ns
        podSelector:
          matchLabels:
            tandem.dev/operator: "true"
      - podSelector:
          matchLabels:
            app.kubernetes.io/name: tandem
            tandem.dev/resource: dm
      - podSelector:
          matchLabels:
            app.kubernetes.io/instance: dm
            app.kubernetes.io/name: tandem-backup
      - podSelector:
          matchLabels:
            tandem.dev/client-of: dm
      ports:
      - port: redis
        protocol: TCP
      - port: metrics
        protocol: TCP
      - port: 5379
        protocol: TCP
    - from:
      - podSelector:
          matchLabels:
            app.kubernetes.io/name: tandem
            tandem.dev/resource: dm
      ports:
      - port: link
        protocol: TCP
    podSelector:
      matchLabels:
        app.kubernetes.io/name: tandem
        tandem.dev/resource: dm
    policyTypes:
    - Ingress
