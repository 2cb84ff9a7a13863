apiVersion: v1
kind: Pod
metadata:
  annotations:
    tandem.dev/kind: DoubleMaster
    tandem.dev/owner: 00000000-0000-0000-0000-000000000001
    tandem.dev/revision: 44136fa355b3678a
    tandem.dev/revision-parts: "{}"
  labels:
    app.kubernetes.io/instance: dm
    app.kubernetes.io/managed-by: tandem
    app.kubernetes.io/name: tandem
    tandem.dev/pod: dm-a-0
    tandem.dev/resource: dm
    tandem.dev/role: replica
    tandem.dev/slot: a
  name: dm-a-0
  namespace: ns
  ownerReferences:
  - apiVersion: tandem.dev/v1alpha1
    controller: true
    kind: DoubleMaster
    name: dm
    uid: 00000000-0000-0000-0000-000000000001
spec:
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tandem
              tandem.dev/resource: dm
              tandem.dev/slot: a
          topologyKey: kubernetes.io/hostname
        weight: 100
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tandem
              tandem.dev/resource: dm
          topologyKey: kubernetes.io/hostname
        weight: 50
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tandem
              tandem.dev/resource: dm
              tandem.dev/slot: a
          topologyKey: topology.kubernetes.io/zone
        weight: 20
  automountServiceAccountToken: false
  containers:
  - args:
    - server
    - --config
    - /etc/tandem/server.conf
    - --port
    - "6379"
    - --bind
    - "0.0.0.0"
    - --dir
    - /data
    - --server-id
    - "1"
    - --boot-role
    - resume
    - --metrics-port
    - "9121"
    - --protected-mode
    - "no"
    - --repl-timeout
    - "10"
    - --repl-ping-replica-period
    - "3"
    env:
    - name: TANDEM_RW_PORT
      value: "5379"
    - name: TANDEM_DEPLOYMENT
      value: ns/dm
    - name: TANDEM_HOST
      value: dm-a-0.dm.ns.svc
    image: tandem:operator
    imagePullPolicy: IfNotPresent
    lifecycle:
      preStop:
        sleep:
          seconds: 2
    livenessProbe:
      failureThreshold: 6
      httpGet:
        path: /livez
        port: metrics
      periodSeconds: 10
      timeoutSeconds: 5
    name: tandem
    ports:
    - containerPort: 6379
      name: redis
    - containerPort: 8379
      name: link
    - containerPort: 9121
      name: metrics
    readinessProbe:
      failureThreshold: 3
      httpGet:
        path: /readyz
        port: metrics
      periodSeconds: 2
      timeoutSeconds: 5
    resources:
      requests:
        cpu: 100m
        memory: 128Mi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    startupProbe:
      failureThreshold: 600
      httpGet:
        path: /livez
        port: metrics
      periodSeconds: 1
      timeoutSeconds: 5
    volumeMounts:
    - mountPath: /data
      name: data
    - mountPath: /etc/tandem
      name: config
      readOnly: true
  enableServiceLinks: false
  hostname: dm-a-0
  restartPolicy: Always
  securityContext:
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    runAsGroup: 65532
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile:
      type: RuntimeDefault
  serviceAccountName: dm
  subdomain: dm
  terminationGracePeriodSeconds: 60
  topologySpreadConstraints:
  - labelSelector:
      matchLabels:
        app.kubernetes.io/name: tandem
        tandem.dev/resource: dm
    maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
  - labelSelector:
      matchLabels:
        app.kubernetes.io/name: tandem
        tandem.dev/resource: dm
    maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
  volumes:
  - name: data
    persistentVolumeClaim:
      claimName: data-dm-a-0
  - configMap:
      name: dm-config
    name: config
