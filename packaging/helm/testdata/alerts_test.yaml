# TestBackupAlert writes the chart's rules beside a copy of this file. A backup starts after 30 minutes.
rule_files: [rules.yaml]
tests:
  - name: the backup ends after an hour
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="mq", cronjob="weida-backup"}
        values: 1x29 1800x210
      - series: kube_cronjob_status_last_successful_time{namespace="mq", cronjob="weida-backup"}
        values: 60x89 5400x150
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBackupFailed", alertstate="firing"}', eval_time: 4h, exp_samples: []}
  - name: the backup fails
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="mq", cronjob="weida-backup"}
        values: 1x29 1800x210
      - series: kube_cronjob_status_last_successful_time{namespace="mq", cronjob="weida-backup"}
        values: 60x240
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBackupFailed", alertstate="firing"}', eval_time: 3h, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="WeidaBackupFailed", alertstate="firing"})', eval_time: 4h, exp_samples: [{value: 1}]}
  - name: no backup has ever succeeded
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="mq", cronjob="weida-backup"}
        values: _x30 1800x210
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBackupFailed", alertstate="firing"}', eval_time: 3h, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="WeidaBackupFailed", alertstate="firing"})', eval_time: 4h, exp_samples: [{value: 1}]}
  - name: the backup of another release fails
    interval: 1m
    input_series:
      - series: kube_cronjob_status_last_schedule_time{namespace="other", cronjob="weida-backup"}
        values: 1800x240
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBackupFailed", alertstate="firing"}', eval_time: 4h, exp_samples: []}
  - name: the CronJob is suspended after an hour, and resumed four hours later
    interval: 1m
    input_series:
      - series: kube_cronjob_spec_suspend{namespace="mq", cronjob="weida-backup"}
        values: 0x59 1x239 0x60
    promql_expr_test:
      - {expr: 'ALERTS{alertname="WeidaBackupSuspended", alertstate="firing"}', eval_time: 3h30m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="WeidaBackupSuspended", alertstate="firing"})', eval_time: 4h30m, exp_samples: [{value: 1}]}
      - {expr: 'ALERTS{alertname="WeidaBackupSuspended"}', eval_time: 5h30m, exp_samples: []}
