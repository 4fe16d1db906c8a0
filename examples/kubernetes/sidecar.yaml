# An application with a Holdfast proxy as its sidecar, for the Helm release `shop`. The application
# connects to localhost:6379, and notices a failover or the loss of a server's node only as a delay.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-application
spec:
  selector:
    matchLabels: {app: shop-application}
  template:
    metadata:
      labels: {app: shop-application}
    spec:
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      # With this restartPolicy, the proxy starts before the application and stops after it.
      initContainers:
        - name: proxy
          restartPolicy: Always
          image: &image holdfast:0.4.0
          args: [proxy, --deployment, "shop-holdfast-servers:6379", --metrics-port, "9121", --metrics-bind, $(POD_IP)]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - &password
              name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: shop-holdfast, key: password}}
          startupProbe:
            httpGet: {path: /readyz, port: 9121}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: 9121}
            timeoutSeconds: 10
          resources: &resources
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext: &security
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      containers:
        # Replace this with your application. It increments a counter once per second.
        - name: application
          image: *image
          args: [cli, -r, "-1", -i, "1", INCR, visits]
          env: [*password]
          resources: *resources
          securityContext: *security
