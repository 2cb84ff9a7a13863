# A replica of it on another node, that finds it by the service's name.
apiVersion: v1
kind: Pod
metadata:
  name: follower
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 5
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app: server}
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: tandem
    image: "@IMAGE@"
    imagePullPolicy: IfNotPresent
    args: [server, --bind, 0.0.0.0, --protected-mode, "no", --dir, /data, --replicaof, "server 6379"]
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    ports:
    - {name: redis, containerPort: 6379}
    readinessProbe:
      tcpSocket: {port: redis}
      periodSeconds: 1
    volumeMounts:
    - name: data
      mountPath: /data
  volumes:
  - name: data
    emptyDir: {}
