# The pod in which `try` runs redis-cli. Inside the cluster, a client follows failovers and the redirections of shards.
apiVersion: v1
kind: Pod
metadata:
  name: client
  labels: {app: "@NAME@"}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 0
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: client
      image: "@IMAGE@"
      command: [sleep, "2147483647"]
      env:
        - name: REDISCLI_AUTH
          valueFrom:
            secretKeyRef: {name: "@NAME@-connection", key: password, optional: true}
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: connection, mountPath: /connection, readOnly: true}
  volumes:
    - name: connection
      secret: {secretName: "@NAME@-connection"}
