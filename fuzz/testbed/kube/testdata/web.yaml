# A web server behind a headless Service and an ordinary one. Its programs are those of the machine.
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8000}]
---
apiVersion: v1
kind: Service
metadata: {name: pods}
spec:
  clusterIP: None
  selector: {app: web}
---
apiVersion: v1
kind: Secret
metadata: {name: web}
stringData: {word: first}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: web}
spec:
  serviceName: pods
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000}
      containers:
        - name: web
          image: localhost/pause:1
          command: [/usr/bin/python3, -u, -m, http.server, --directory, /secret]
          readinessProbe:
            tcpSocket: {port: 8000}
            periodSeconds: 1
          resources:
            limits: {memory: 256Mi}
          volumeMounts:
            - {name: usr, mountPath: /usr, readOnly: true}
            - {name: usr, mountPath: /lib, subPath: lib, readOnly: true}
            - {name: usr, mountPath: /lib64, subPath: lib64, readOnly: true}
            - {name: secret, mountPath: /secret}
            - {name: data, mountPath: /data}
      volumes:
        - {name: usr, hostPath: {path: /usr}}
        - {name: secret, secret: {secretName: web}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
