# For `promtool test rules`: each rule fires just above its threshold, and not at it.
rule_files:
  - ../../../../deploy/monitoring/alerts.yml
tests:
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w", instance="a"}', values: 1x40 }
      - { series: 'wsaios_leader{job="w", instance="standby"}', values: 0x40 }
      - { series: 'wsaios_queue_length{job="w", lane="over"}', values: 5001x40 }
      - { series: 'wsaios_queue_length{job="w", lane="at"}', values: 5000x40 }
      - { series: 'wsaios_consumer_utilization{job="w", instance="a", lane="over"}', values: 0.86x40 }
      - { series: 'wsaios_consumer_utilization{job="w", instance="a", lane="under"}', values: 0.84x40 }
      - { series: 'wsaios_consumer_utilization{job="w", instance="worker", lane="under"}', values: 1x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="over", le="1.0"}', values: 0+94x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="over", le="2.5"}', values: 0+100x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="over", le="+Inf"}', values: 0+100x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="under", le="1.0"}', values: 0+96x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="under", le="2.5"}', values: 0+100x40 }
      - { series: 'wsaios_message_latency_seconds_bucket{job="w", lane="under", le="+Inf"}', values: 0+100x40 }
    promql_expr_test:
      - expr: count by (alertname, lane) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WsaiosQueueLong", lane="over"}', value: 1 }
          - { labels: '{alertname="WsaiosUtilizationHigh", lane="over"}', value: 1 }
          - { labels: '{alertname="WsaiosLatencyHigh", lane="over"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w", instance="standby"}', values: 0x40 }
    promql_expr_test:
      - &no_leader
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WsaiosNoLeader"}', value: 1 }
  - interval: 15s
    input_series: []
    promql_expr_test:
      - *no_leader
  - interval: 1m
    input_series:
      - { series: 'wsaios_leader{job="alive"}', values: 1x100 }
      - { series: 'wsaios_leader{job="crashed"}', values: 1x5 stale }
      - { series: 'up{job="crashed"}', values: 1x5 0x95 }
      - { series: 'wsaios_leader{job="removed"}', values: 1x5 stale }
      - { series: 'up{job="not_wsaios"}', values: 0x100 }
    promql_expr_test:
      - expr: &without_leader count by (job) (ALERTS{alertname="WsaiosNoLeader", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: *without_leader
        eval_time: 9m
        exp_samples:
          - { labels: '{job="crashed"}', value: 1 }
          - { labels: '{job="removed"}', value: 1 }
      - expr: *without_leader
        eval_time: 90m
        exp_samples:
          - { labels: '{job="crashed"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w"}', values: 1x40 }
      - { series: 'wsaios_workers{job="w", lane="waiting", state="active"}', values: 0x40 }
      - { series: 'wsaios_workers{job="w", lane="idle", state="active"}', values: 0x40 }
      - { series: 'wsaios_workers{job="w", lane="served", state="active"}', values: 1x40 }
      - { series: 'wsaios_workers{job="w", lane="served", state="draining"}', values: 0x40 }
      - { series: 'wsaios_queue_length{job="w", lane="waiting"}', values: 1x40 }
      - { series: 'wsaios_queue_length{job="w", lane="idle"}', values: 0x40 }
      - { series: 'wsaios_queue_length{job="w", lane="served"}', values: 9x40 }
      - { series: 'wsaios_workers{job="other", lane="unknown", state="active"}', values: 0x40 }
      - { series: 'wsaios_queue_length{job="other", lane="(none)"}', values: 1x40 }
    promql_expr_test:
      - expr: count by (alertname, lane) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WsaiosNoWorkers", lane="waiting"}', value: 1 }
          - { labels: '{alertname="WsaiosNoWorkers", lane="unknown"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w"}', values: 1x40 }
      - { series: 'wsaios_model_up{job="w", model="down"}', values: 0x40 }
      - { series: 'wsaios_model_up{job="w", model="up"}', values: 1x40 }
      - { series: 'wsaios_model_up{job="w", model="partly"}', values: 1x40 }
      - { series: 'wsaios_model_endpoints_down{job="w", model="down"}', values: 3x40 }
      - { series: 'wsaios_model_endpoints_down{job="w", model="up"}', values: 0x40 }
      - { series: 'wsaios_model_endpoints_down{job="w", model="partly"}', values: 1x40 }
    promql_expr_test:
      - expr: count by (alertname, model) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WsaiosModelDown", model="down"}', value: 1 }
          - { labels: '{alertname="WsaiosModelEndpointDown", model="partly"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w"}', values: 1x40 }
      - { series: 'wsaios_tasks_finished_total{job="w", handler="broken", state="failed"}', values: 0+1x40 }
      - { series: 'wsaios_tasks_finished_total{job="w", handler="broken", state="succeeded"}', values: 70x40 }
      - { series: 'wsaios_model_consecutive_failures{job="w", model="refused"}', values: 0+3x40 }
      - { series: 'wsaios_worker_connected{job="w", instance="alone"}', values: 0x40 }
      - { series: 'wsaios_worker_connected{job="other", instance="cut"}', values: 0x40 }
      - { series: 'wsaios_worker_connected{job="other", instance="heard"}', values: 1x40 }
      - { series: 'wsaios_alerts_firing{job="w", name="latency"}', values: 1x40 }
      - { series: 'wsaios_alerts_firing{job="w", name="trigger_stuck"}', values: 1x40 }
      - { series: 'wsaios_trigger_problem{job="w", trigger="nightly", problem="stuck"}', values: 1x40 }
    promql_expr_test:
      - expr: count without (alertstate, severity) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - { labels: '{alertname="WsaiosHandlerFailing", job="w", handler="broken"}', value: 1 }
          - { labels: '{alertname="WsaiosModelFailing", job="w", model="refused"}', value: 1 }
          - { labels: '{alertname="WsaiosWorkersCutOff", job="w"}', value: 1 }
          - { labels: '{alertname="WsaiosWorkerCutOff", job="other", instance="cut"}', value: 1 }
          - { labels: '{alertname="WsaiosTriggerNeedsAttention", job="w", trigger="nightly", problem="stuck"}', value: 1 }
          - { labels: '{alertname="WsaiosSchedulerAlert", job="w", name="latency"}', value: 1 }
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w"}', values: 1x40 }
      - { series: 'wsaios_quota_waiting_tasks{job="w"}', values: 5x40 }
      - { series: 'wsaios_quota_waiting_tasks{job="idle"}', values: 0x40 }
      - { series: 'wsaios_quota_waiting_tasks{job="raised"}', values: 5x20 stale }
    alert_rule_test:
      - alertname: WsaiosQuotaHoldsTasks
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: w, severity: warning }
            exp_annotations:
              summary: Spent quotas hold 5 tasks. `wsaios doctor` names the tenants, and says when their quotas reset.
  # A healthy service, with some bad requests, a takeover and a short peak, fires nothing at any time.
  - interval: 15s
    input_series:
      - { series: 'wsaios_leader{job="w"}', values: 1x40 }
      - { series: 'wsaios_tasks_finished_total{job="w", handler="busy", state="failed"}', values: 0+1x40 }
      - { series: 'wsaios_tasks_finished_total{job="w", handler="busy", state="succeeded"}', values: 0+9x40 }
      - { series: 'wsaios_tasks_finished_total{job="w", handler="rare", state="failed"}', values: 0x10 1x30 }
      - { series: 'wsaios_model_consecutive_failures{job="w", model="idle"}', values: 0x10 6x30 }
      - { series: 'wsaios_worker_connected{job="w", instance="only"}', values: 1x10 0x3 1x26 }
      - { series: 'wsaios_alerts_firing{job="w", name="latency"}', values: _x10 1x4 stale }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[10m])
        eval_time: 10m
        exp_samples: []
