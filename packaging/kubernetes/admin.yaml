# A pod with the admin's context, for the command line: kubectl exec deploy/weida-admin -- weida status
# Whoever may run commands in it is an admin of the cluster.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: weida-admin
  labels: {app.kubernetes.io/name: weida-admin}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: weida-admin}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weida-admin}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: weida
          image: localhost/weida:0.9.0 # of packaging/build; replace with its name in your registry
          imagePullPolicy: IfNotPresent
          # The image has no shell. This command keeps the pod running, and logs each change of the cluster's health.
          args: [status, --watch]
          env:
            - {name: WEIDA_CONTEXT, value: /etc/weida/context.yaml}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: context, mountPath: /etc/weida, readOnly: true}
      volumes:
        - name: context
          secret: {secretName: weida-admin, defaultMode: 0440}
