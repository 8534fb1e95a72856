# For `promtool test rules`: each rule fires just above its threshold, and not at it.
rule_files:
  - ../../../deploy/monitoring/alerts.yml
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
