# A server as the image runs it: not as root, nothing writable but its volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-server
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: server
  labels: {app: server}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 5
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: tandem
    image: "@IMAGE@"
    imagePullPolicy: IfNotPresent
    args: [server, --bind, 0.0.0.0, --protected-mode, "no", --dir, /data]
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
    persistentVolumeClaim: {claimName: data-server}
---
apiVersion: v1
kind: Service
metadata:
  name: server
spec:
  selector: {app: server}
  ports:
  - {name: redis, port: 6379}
  - {name: link, port: 8379}
