{{- $name := include "weida.name" . }}
{{- $selector := include "weida.selector" (list . "node") | fromYaml -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "weida.metadata" (list . $name) | nindent 2 }}
  annotations:
    weida/checksum: {{ include "weida.checksum" . | quote }}
    weida/storage: {{ include "weida.storage" . | quote }}
spec:
  serviceName: {{ include "weida.nodeService" . }}
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  # A rolling update does not ask whether a node has caught up. The job sync replaces the pods.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge (deepCopy $selector) (.Values.podLabels | default dict) | toJson }}
      {{- $annotations := dict "weida/values" (include "weida.nodeValues" .) "kubectl.kubernetes.io/default-container" "weida" }}
      annotations: {{ merge $annotations (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "weida.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-node
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 90
      {{- $affinity := deepCopy (.Values.affinity | default dict) }}
      {{- if .Values.antiAffinity }}
      {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
      {{- $terms := append (dig "podAntiAffinity" $key list $affinity) $term }}
      {{- $_ := mergeOverwrite $affinity (dict "podAntiAffinity" (dict $key $terms)) }}
      {{- end }}
      {{- with $affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ toJson $selector }}
      initContainers:
        # Only this container has a token. It copies the node's own key into the pod.
        - name: init-node
          {{- include "weida.container" . | nindent 10 }}
          args: [kubernetes, step, init-node]
          env:
            - {name: STATE_DIRECTORY, value: /var/lib/weida}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: values, mountPath: /run/weida}
            - {name: token, mountPath: /var/run/secrets/kubernetes.io/serviceaccount}
            - {name: config, mountPath: /etc/weida}
            - {name: data, mountPath: /var/lib/weida}
      containers:
        - name: weida
          {{- include "weida.container" . | nindent 10 }}
          args: [serve, --config, /etc/weida/node.yaml]
          {{- $env := list (dict "name" "STATE_DIRECTORY" "value" "/var/lib/weida") }}
          {{- with .Values.holdVersion }}
          {{- $env = append $env (dict "name" "WEIDA_HOLD_VERSION" "value" (toString (int .))) }}
          {{- end }}
          env: {{ concat $env (.Values.extraEnv | default list) | toJson }}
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
            timeoutSeconds: 5
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /livez, port: monitor}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # /readyz would take all nodes out of the Service at a cold start, and without a majority. The delay lets the
          # admin pod notice that this node was away, before the disruption budget counts it again.
          readinessProbe:
            httpGet: {path: /livez, port: monitor}
            initialDelaySeconds: 9
            periodSeconds: 2
            timeoutSeconds: 5
          # The Service sends new connections elsewhere before the node closes its ports.
          lifecycle:
            preStop:
              sleep: {seconds: 3}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/weida}
            - {name: data, mountPath: /var/lib/weida}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/weida-tls}
            {{- end }}
            - {name: credentials, mountPath: /var/lib/weida-connectors/credentials}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- include "weida.valuesVolume" . | nindent 8 }}
        - name: config
          emptyDir: {medium: Memory}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items:
                    - path: namespace
                      fieldRef: {fieldPath: metadata.namespace}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        - name: credentials
          {{- with .Values.connectorCredentials }}
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
          {{- else }}
          emptyDir: {medium: Memory}
          {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
