{{- $name := include "weida.name" . }}
{{- $metadata := include "weida.metadata" (list . $name) | fromYaml }}
{{- $_ := merge $metadata.labels (.Values.monitoring.labels | default dict) }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: weida
      app.kubernetes.io/part-of: {{ $name }}
  endpoints:
    # Only the headless Service has this port.
    - port: monitor
      {{- if .Values.monitoring.queues }}
      params: {queues: ["1"]}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "weida.job" . | quote }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- toYaml $metadata | nindent 2 }}
{{- $rules := .Files.Get "files/alerts.yaml" | replace `job="weida"` (printf "job=%q" (include "weida.job" .)) | fromYaml }}
{{- if .Values.backup.claim }}
{{- $_ := set $rules "groups" (append $rules.groups (include "weida.backupRules" . | fromYaml)) }}
{{- end }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- merge (dict "name" (printf "%s-dashboard" $name)) (deepCopy $metadata) (dict "labels" (dict "grafana_dashboard" "1")) | toYaml | nindent 2 }}
data:
  weida.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}

{{- /* The alerts for a backup that fails, hangs or never starts. kube-state-metrics has no time of success before the first one. */}}
{{- define "weida.backupRules" }}
{{- $cronJob := printf "%s-backup" (include "weida.name" .) }}
{{- $labels := printf "{namespace=%q, cronjob=%q}" .Release.Namespace $cronJob }}
name: weida-backup
rules:
  - alert: WeidaBackupFailed
    expr: >-
      max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{{ $labels }})
      unless max by (namespace, cronjob) (kube_cronjob_status_last_successful_time{{ $labels }})
      >= max by (namespace, cronjob) (kube_cronjob_status_last_schedule_time{{ $labels }})
    for: 3h
    labels: {severity: warning}
    annotations:
      summary: The last backup of {{ include "weida.job" . }} has failed, or has not ended.
      description: Read the events and the log of the newest job of the CronJob {{ $cronJob }}.
  - alert: WeidaBackupSuspended
    expr: max by (namespace, cronjob) (kube_cronjob_spec_suspend{{ $labels }}) == 1
    for: 3h
    labels: {severity: warning}
    annotations:
      summary: No backup of {{ include "weida.job" . }} is taken, because its CronJob is suspended.
      description: Set spec.suspend of the CronJob {{ $cronJob }} to false.
{{- end }}
