# A cluster of three nodes. docs/reference/deployment.md has the commands that create the Secrets.
apiVersion: v1
kind: Service
metadata:
  name: weida
  labels: {app.kubernetes.io/name: weida}
spec:
  clusterIP: None
  # The nodes need each other's DNS names to become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: weida}
  ports:
    - {name: messages, port: 7443, protocol: UDP}
    - {name: api, port: 7443, protocol: TCP}
    - {name: monitor, port: 7444, protocol: TCP}
    - {name: https, port: 8443, protocol: TCP}
    - {name: amqps, port: 5671, protocol: TCP}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: weida
  labels: {app.kubernetes.io/name: weida}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: weida}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: weida
  labels: {app.kubernetes.io/name: weida}
spec:
  serviceName: weida
  replicas: 3
  # A node is not ready while its queues lack a majority, so no pod may wait for the one before it.
  podManagementPolicy: Parallel
  # With that policy, a rolling update may delete a pod while another is down, and it never asks whether a node has
  # caught up. docs/reference/deployment.md has the commands that replace the pods safely.
  updateStrategy:
    type: OnDelete
    rollingUpdate: null # removes the default of a StatefulSet that exists already
  selector:
    matchLabels: {app.kubernetes.io/name: weida}
  template:
    metadata:
      labels: {app.kubernetes.io/name: weida}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Replicas on one machine fail together. Remove this rule to try weida on fewer than three machines.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: weida}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: weida}
      containers:
        - name: weida
          image: localhost/weida:0.9.0 # of packaging/build; replace with its name in your registry
          imagePullPolicy: IfNotPresent
          args: [serve, --config, /etc/weida/node.yaml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: STATE_DIRECTORY, value: /var/lib/weida}
          ports:
            - {name: messages, containerPort: 7443, protocol: UDP}
            - {name: api, containerPort: 7443, protocol: TCP}
            - {name: monitor, containerPort: 7444, protocol: TCP}
            - {name: https, containerPort: 8443, protocol: TCP}
            - {name: amqps, containerPort: 5671, protocol: TCP}
          # The monitor port opens after recovery, which may take up to an hour here.
          startupProbe:
            httpGet: {path: /livez, port: monitor}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: monitor}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: monitor}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Each container sees only its own files, and so only its own key. A mount of the whole folder would become
            # empty when the Secret of any node changes.
            - {name: config, mountPath: /etc/weida/node.yaml, subPathExpr: $(POD_NAME)/node.yaml, readOnly: true}
            - {name: config, mountPath: /etc/weida/node.key, subPathExpr: $(POD_NAME)/node.key, readOnly: true}
            - {name: config, mountPath: /etc/weida/node.crt, subPathExpr: $(POD_NAME)/node.crt, readOnly: true}
            - {name: config, mountPath: /etc/weida/issuer.pem, subPathExpr: $(POD_NAME)/issuer.pem, readOnly: true}
            - {name: data, mountPath: /var/lib/weida}
            # Without a subPath, a change of the Secret reaches the running pod.
            - {name: credentials, mountPath: /var/lib/weida-connectors/credentials, readOnly: true}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - secret:
                  name: weida-0
                  items:
                    - {key: node.yaml, path: weida-0/node.yaml}
                    - {key: node.key, path: weida-0/node.key}
                    - {key: node.crt, path: weida-0/node.crt}
              - secret:
                  name: weida-1
                  items:
                    - {key: node.yaml, path: weida-1/node.yaml}
                    - {key: node.key, path: weida-1/node.key}
                    - {key: node.crt, path: weida-1/node.crt}
              - secret:
                  name: weida-2
                  items:
                    - {key: node.yaml, path: weida-2/node.yaml}
                    - {key: node.key, path: weida-2/node.key}
                    - {key: node.crt, path: weida-2/node.crt}
              # A node without the https port has no issuer.
              - secret: {name: weida-0, optional: true, items: [{key: issuer.pem, path: weida-0/issuer.pem}]}
              - secret: {name: weida-1, optional: true, items: [{key: issuer.pem, path: weida-1/issuer.pem}]}
              - secret: {name: weida-2, optional: true, items: [{key: issuer.pem, path: weida-2/issuer.pem}]}
        - name: credentials
          secret: {secretName: weida-credentials, optional: true, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
