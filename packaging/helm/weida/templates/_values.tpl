{{/* These templates write the type values of cmd/weida/internal/kubernetes, as JSON. */}}

{{- define "weida.checksum" -}}
{{ list .Values .Chart.Version | toJson | sha256sum }}
{{- end }}

{{- define "weida.storage" -}}
{{ .Values.storage.size }} of {{ .Values.storage.className | default "the default class" }}
{{- end }}

{{- define "weida.nodeValues" -}}
{{- $service := include "weida.service" . }}
{{- $host := printf "%s.%s.svc" $service .Release.Namespace }}
{{- $hosts := list $service (trimSuffix ".svc" $host) $host (printf "%s.%s" $host .Values.clusterDomain) "localhost" "127.0.0.1" }}
{{- $config := dict "listen" ":7443" "api" ":7443" "monitor" ":7444" "https" ":8443" "amqp" (dict "listen" ":5671") }}
{{- $_ := set $config "connectors" (dict "dir" "/var/lib/weida-connectors") }}
{{- if .Values.redo }}
{{- $_ := set $config "redo" true }}
{{- end }}
{{- if .Values.allowVolatileData }}
{{- $_ := set $config "allowVolatileData" true }}
{{- end }}
{{- if .Values.tls.secretName }}
{{- $_ := set $config "certificate" (dict "chain" "/etc/weida-tls/tls.crt" "key" "/etc/weida-tls/tls.key") }}
{{- $_ := set $config "httpsAdvertise" (printf "%s:8443" $host) }}
{{- else }}
{{- $_ := set $config "issuer" "issuer.pem" }}
{{- end }}
{{- dict
  "name" (include "weida.name" .)
  "nodeService" (printf "%s.%s.svc" (include "weida.nodeService" .) .Release.Namespace)
  "domain" .Values.clusterDomain
  "hosts" (concat $hosts (.Values.tls.names | default list) | uniq)
  "zones" .Values.zones
  "config" (mergeOverwrite $config (deepCopy (.Values.config | default dict)))
  | toJson }}
{{- end }}

{{/* The operator's objects that the values name, apart from the certificate. */}}
{{- define "weida.needed" -}}
{{- $secrets := list }}
{{- $configMaps := list }}
{{- $claims := compact (list .Values.backup.claim) }}
{{- range .Values.manifests }}
{{- with .spec.passwordSecret }}{{ $secrets = append $secrets (merge (dict "password" true) .) }}{{ end }}
{{- end }}
{{- with .Values.connectorCredentials }}{{ $secrets = append $secrets (dict "name" .) }}{{ end }}
{{- range .Values.extraVolumes }}
{{- if and .secret (not .secret.optional) }}{{ $secrets = append $secrets (dict "name" .secret.secretName) }}{{ end }}
{{- if and .configMap (not .configMap.optional) }}{{ $configMaps = append $configMaps .configMap.name }}{{ end }}
{{- with .persistentVolumeClaim }}{{ $claims = append $claims .claimName }}{{ end }}
{{- end }}
{{- range .Values.extraEnv }}
{{- with .valueFrom }}
{{- if and .secretKeyRef (not .secretKeyRef.optional) }}{{ $secrets = append $secrets .secretKeyRef }}{{ end }}
{{- if and .configMapKeyRef (not .configMapKeyRef.optional) }}{{ $configMaps = append $configMaps .configMapKeyRef.name }}{{ end }}
{{- end }}
{{- end }}
{{- dict "secrets" $secrets "configMaps" $configMaps "claims" $claims | toJson }}
{{- end }}

{{- define "weida.manifests" -}}
{{- $manifests := deepCopy (.Values.manifests | default list) }}
{{- range $manifest := $manifests }}
{{- with .spec.passwordSecret }}
{{- $_ := set $manifest.spec "passwordFile" (printf "%s/%s" .name .key) }}
{{- $_ := unset $manifest.spec "passwordSecret" }}
{{- end }}
{{- end }}
{{- toJson $manifests }}
{{- end }}

{{- define "weida.jobValues" -}}
{{- $values := merge (include "weida.nodeValues" . | fromJson) (include "weida.needed" . | fromJson) (dict
  "checksum" (include "weida.checksum" .)
  "formerName" (include "weida.formerName" .)
  "waitForMounts" .Values.waitForMounts
  "replicas" .Values.replicas
  "removeNodes" .Values.removeNodes
  "storage" (include "weida.storage" .)
  "class" .Values.storage.className
  "certificate" .Values.tls.secretName
  "manifests" (include "weida.manifests" . | fromJsonArray)
  "backupClaim" .Values.backup.claim
  "restore" .Values.restore
  ) | toJson }}
{{- if gt (len $values) 200000 }}
{{- fail "manifests: they exceed 200 KB; apply some of them with `weida apply`" }}
{{- end }}
{{- $values }}
{{- end }}
