# For `promtool test rules`: both nodes lose the bus, and only one loses the database.
rule_files: [../../deploy/helm/tidings/files/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings", instance="a"}', values: 1x10 0x10}
      - {series: 'up{job="tidings", instance="b"}', values: 1x10 0x10}
      - {series: 'tidings_ready{job="tidings", instance="a", component="bus"}', values: 0x10}
      - {series: 'tidings_ready{job="tidings", instance="b", component="bus"}', values: 0x10}
      - {series: 'tidings_ready{job="tidings", instance="a", component="database"}', values: 0x10}
      - {series: 'tidings_ready{job="tidings", instance="b", component="database"}', values: 1x10}
    promql_expr_test:
      - eval_time: 3m
        expr: count by (alertname, component) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsSourceUnavailable", component="bus"}', value: 1}
      - eval_time: 6m
        expr: count by (alertname) (ALERTS{alertstate="firing", severity="warning"})
        exp_samples:
          - {labels: '{alertname="TidingsComponentNotReady"}', value: 3}
      - eval_time: 19m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsDown"}', value: 1}
          - {labels: '{alertname="TidingsNodeDown"}', value: 2}
  # Only `a` waits for a lock and rejects every JWT. Both have disabled a query.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x25}
      - {series: 'tidings_warning{job="tidings", instance="a", subject="lock"}', values: 1x11 0x13}
      - {series: 'tidings_warning{job="tidings", instance="a", subject="jwt"}', values: 1x25}
      - {series: 'tidings_warning{job="tidings", instance="b", subject="jwt"}', values: 0x11 1x13}
      - {series: 'tidings_queries_disabled{job="tidings"}', values: 1x11 0x13}
    promql_expr_test:
      - eval_time: 11m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsTableLocked"}', value: 1}
          - {labels: '{alertname="TidingsDeclarationsDisabled"}', value: 1}
      - eval_time: 24m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsRejectingAllJwts"}', value: 1}
  # The data disk of `a` fills up. `b` is starting, and its file system does not count inodes.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x15}
      - {series: 'tidings_disk_free_bytes{job="tidings", instance="a", disk="data"}', values: 12-1x12 0x2}
      - {series: 'tidings_disk_size_bytes{job="tidings", instance="a", disk="data"}', values: 100x15}
      - {series: 'tidings_disk_free_inodes{job="tidings", instance="b", disk="data"}', values: 0x15}
      - {series: 'tidings_disk_inodes{job="tidings", instance="b", disk="data"}', values: 0x15}
      - {series: 'tidings_ready{job="tidings", instance="a", component="storage"}', values: 1x11 0x3}
      - {series: 'tidings_ready{job="tidings", instance="a", component="tokens"}', values: 1x15}
      - {series: 'tidings_ready{job="tidings", instance="b", component="storage"}', values: _x12 0x3}
      - {series: 'tidings_ready{job="tidings", instance="b", component="tokens"}', values: _x12 0x3}
    promql_expr_test:
      - eval_time: 9m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsDiskNearlyFull", instance="a"}', value: 1}
      - eval_time: 14m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing", severity="critical"})
        exp_samples:
          - {labels: '{alertname="TidingsDiskFull", instance="a"}', value: 1}
  # The account fills up, and is full after 20 minutes. The servers' limit is unknown.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x25}
      - {series: 'tidings_bus_storage_bytes{job="tidings", scope="server"}', values: 80+1x20 100x4}
      - {series: 'tidings_bus_storage_bytes{job="tidings", scope="account"}', values: 80+1x20 100x4}
      - {series: 'tidings_bus_storage_limit_bytes{job="tidings", scope="account"}', values: 100x25}
      - {series: 'tidings_bus_storage_refusals_total{job="tidings"}', values: 0x20 7x4}
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, scope) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsBusNearlyFull", scope="account"}', value: 1}
      - eval_time: 22m
        expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        exp_samples:
          - {labels: '{alertname="TidingsBusFull"}', value: 1}
  # `board` has every problem, and `list` is busy but healthy.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="board", le="1.0"}', values: 0+50x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="board", le="5.0"}', values: 0+60x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="board", le="+Inf"}', values: 0+60x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="list", le="1.0"}', values: 0+59x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="list", le="5.0"}', values: 0+60x20}
      - {series: 'tidings_query_lag_seconds_bucket{job="tidings", query="list", le="+Inf"}', values: 0+60x20}
      - {series: 'tidings_query_slow_reads_total{job="tidings", query="board"}', values: 0+2x20}
      - {series: 'tidings_query_slow_reads_total{job="tidings", query="list"}', values: 0 1x19}
      - {series: 'tidings_query_database_seconds_total{job="tidings", query="board"}', values: 0+40x20}
      - {series: 'tidings_query_database_seconds_total{job="tidings", query="list"}', values: 0+10x20}
      - {series: 'tidings_query_wide_commits_total{job="tidings", query="board", table="t"}', values: 0+10x20}
      - {series: 'tidings_query_wide_commits_total{job="tidings", query="list", table="t"}', values: 0+1x20}
      - {series: 'tidings_query_failures_total{job="tidings", query="board"}', values: 0+1x20}
      - {series: 'tidings_query_failures_total{job="tidings", query="list"}', values: 0x17 1x2}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, query) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsQueryLagging", query="board"}', value: 1}
          - {labels: '{alertname="TidingsQuerySlow", query="board"}', value: 1}
          - {labels: '{alertname="TidingsQueryCostly", query="board"}', value: 1}
          - {labels: '{alertname="TidingsQueryReadsAllResults", query="board"}', value: 1}
          - {labels: '{alertname="TidingsQueryFailing", query="board"}', value: 1}
  # The stream of `a` is behind for 20 minutes, and that of `b` for one. The budget delays `board`
  # and a recorded statement for as long, and `list` once.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x40}
      - {series: 'tidings_queries_stream_lag_seconds{job="tidings", instance="a"}', values: 0+60x20 0x19}
      - {series: 'tidings_queries_stream_lag_seconds{job="tidings", instance="b"}', values: 0x39 60}
      - {series: 'tidings_warning{job="tidings", instance="a", subject="lag"}', values: 1x20 0x19}
      - {series: 'tidings_warning{job="tidings", instance="b", subject="lag"}', values: 0x39 1}
      - {series: 'tidings_query_slowed_results{job="tidings", query="board"}', values: 3x20 0x19}
      - {series: 'tidings_query_slowed_results{job="tidings", query="list"}', values: 0x17 1 0x21}
      - {series: 'tidings_recordings_slowed_results{job="tidings"}', values: 3x20 0x19}
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, query) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsStreamBehind"}', value: 1}
          - {labels: '{alertname="TidingsPolling"}', value: 1}
          - {labels: '{alertname="TidingsQuerySlowed", query="board"}', value: 1}
          - {labels: '{alertname="TidingsRecordingsSlowed"}', value: 1}
      - eval_time: 40m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
  # `a` keeps losing channel events, and `b` does so once.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x15}
      - {series: 'tidings_channels_losses_total{job="tidings", instance="a"}', values: 0+1x15}
      - {series: 'tidings_channels_losses_total{job="tidings", instance="b"}', values: 0x12 1x2}
    promql_expr_test:
      - eval_time: 15m
        expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsChannelEventsLost", instance="a"}', value: 1}
  # The live pages of `a` have lasting problems. Those of `b` recover.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x60}
      - {series: 'tidings_recordings_longest_wait_seconds{job="tidings", instance="a"}', values: 30x35 0x24}
      - {series: 'tidings_recordings_longest_wait_seconds{job="tidings", instance="b"}', values: 0x54 90x5}
      - {series: 'tidings_recordings_restless_routes{job="tidings", instance="a"}', values: 1x35 0x24}
      - {series: 'tidings_recordings_restless_routes{job="tidings", instance="b"}', values: 0x54 1x5}
      - {series: 'tidings_recordings_unfollowed_total{job="tidings", instance="a"}', values: 0+1x35 35x24}
      - {series: 'tidings_recordings_unfollowed_total{job="tidings", instance="b"}', values: 0x54 1x5}
    promql_expr_test:
      - eval_time: 35m
        expr: count by (alertname) (ALERTS{alertstate="firing"})
        exp_samples:
          - {labels: '{alertname="TidingsRefetchesDelayed"}', value: 1}
          - {labels: '{alertname="TidingsPagesRestless"}', value: 1}
          - {labels: '{alertname="TidingsStatementsNotFollowed"}', value: 1}
      - eval_time: 60m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
  # Refetches fail, and a recorder is refused, for a moment in minute 1, and then from minute 10 to 20.
  - interval: 30s
    input_series:
      - {series: 'up{job="tidings"}', values: 1x60}
      - {series: 'tidings_recordings_outcomes_total{job="tidings", outcome="refetched"}', values: 0+9x20 180x19 189+9x19}
      - {series: 'tidings_recordings_outcomes_total{job="tidings", outcome="failed"}', values: 0 0 50x18 51+1x19 70x19}
      - {series: 'tidings_recordings_refused_total{job="tidings"}', values: 0 0 50x18 51+1x19 70x19}
    promql_expr_test:
      - {eval_time: 4m, expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', exp_samples: []}
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {labels: '{alertname="TidingsRefetchesFailing"}', value: 1}
          - {labels: '{alertname="TidingsRecorderRefused"}', value: 1}
      - {eval_time: 25m, expr: *firing, exp_samples: []}
  # For 20 minutes, a tenth of the refetches take over 30 s.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x30}
      - {series: 'tidings_recordings_refetch_lag_seconds_bucket{job="tidings", le="30.0"}', values: 0+9x20 190+10x9}
      - {series: 'tidings_recordings_refetch_lag_seconds_bucket{job="tidings", le="60.0"}', values: 0+10x30}
      - {series: 'tidings_recordings_refetch_lag_seconds_bucket{job="tidings", le="+Inf"}', values: 0+10x30}
    promql_expr_test:
      - {eval_time: 20m, expr: *firing, exp_samples: [{labels: '{alertname="TidingsPagesLagging"}', value: 1}]}
      - {eval_time: 30m, expr: *firing, exp_samples: []}
  # One repair of a query, and much later one of a recorded statement.
  - interval: 10m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x20}
      - {series: 'tidings_queries_repairs_total{job="tidings"}', values: 0 0 1x18}
      - {series: 'tidings_recordings_repairs_total{job="tidings"}', values: 0x14 1x5}
    promql_expr_test:
      - eval_time: 20m
        expr: &repaired count(ALERTS{alertname="TidingsResultsRepaired", alertstate="firing"})
        exp_samples: [{labels: '{}', value: 1}]
      - {eval_time: 120m, expr: *repaired, exp_samples: []}
      - {eval_time: 150m, expr: *repaired, exp_samples: [{labels: '{}', value: 1}]}
  # A webhook's receiver is down for ten minutes.
  - interval: 1m
    input_series:
      - {series: 'up{job="tidings"}', values: 1x15}
      - {series: 'tidings_webhook_lag_seconds{job="tidings", webhook="rooms"}', values: 0+60x10 0x4}
    promql_expr_test:
      - {eval_time: 10m, expr: *firing, exp_samples: [{labels: '{alertname="TidingsWebhookLagging"}', value: 1}]}
      - {eval_time: 15m, expr: *firing, exp_samples: []}
