# Prometheus alert rules for a server or a cluster that is scraped under the job name `tidings`.
groups:
  - name: tidings
    rules:
      - alert: TidingsDown
        expr: absent(up{job="tidings"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No Tidings node can be scraped.

      - alert: TidingsNodeDown
        expr: up{job="tidings"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."

      - alert: TidingsSourceUnavailable
        expr: max by (job, component) (tidings_ready{job="tidings", component=~"bus|channels|database|documents|events|notify"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.component }} component is unavailable on every node."
          description: "/readyz/{{ $labels.component }} on a node's admin listener gives the reason."

      - alert: TidingsComponentNotReady
        expr: tidings_ready{job="tidings"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.component }} component of {{ $labels.instance }} is not ready."
          description: >-
            /readyz/{{ $labels.component }} on its admin listener gives the reason. If it is `tokens`,
            revocations are not being applied.

      - alert: TidingsRejectingAllJwts
        expr: min by (job) (tidings_warning{job="tidings", subject="jwt"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Every node has rejected all its recent JWTs.
          description: The console and `tidings doctor` name the claim or key that does not match.

      - alert: TidingsTableLocked
        expr: max by (job) (tidings_warning{job="tidings", subject="lock"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A Postgres session has locked a table, so its queries wait or fail.
          description: The console and `tidings doctor` name the table and the process.

      - alert: TidingsDeclarationsDisabled
        expr: max by (job) (tidings_queries_disabled{job="tidings"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} queries, mutations or entities do not fit the database, and are disabled."
          description: "`tidings check` names them and the cause."

      - alert: TidingsBusLostData
        expr: max by (job) (increase(tidings_bus_losses_total{job="tidings"}[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: A JetStream stream has a hole or was recreated, and subscribers received a gap.
          description: "Check the disks of the NATS servers, and that they use `sync_interval: always`."

      - alert: TidingsBusNearlyFull
        expr: max by (job, scope) (tidings_bus_storage_bytes{job="tidings"} / tidings_bus_storage_limit_bytes{job="tidings"}) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "NATS storage ({{ $labels.scope }}) is {{ $value | humanizePercentage }} full."
          description: Trim and compact the event log, or raise the limit in NATS. From 90 %, appends fail with `storage-full`.

      - alert: TidingsBusFull
        expr: sum by (job) (increase(tidings_bus_storage_refusals_total{job="tidings"}[5m])) > 0
        labels: {severity: critical}
        annotations:
          summary: NATS is full, and writes fail with `storage-full`.
          description: The nodes' logs and `tidings doctor` name the limit.

      - alert: TidingsHoldPublishesFailing
        expr: increase(tidings_holds_failed_total{job="tidings"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not store messages for held streams."

      - alert: TidingsChannelEventsLost
        expr: increase(tidings_channels_losses_total{job="tidings"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Subscribers of {{ $labels.instance }} keep losing events of channels without a history."
          description: >-
            If tidings_channels_messages_lost rises too, check the connection to NATS. Otherwise look for slow
            clients, or raise `limits.channels.overflow_bytes`.

      - alert: TidingsFrequentGaps
        expr: >-
          sum by (job, reason) (rate(tidings_stream_gaps_total{job="tidings"}[5m])) > 1
          or sum by (job, reason) (rate(tidings_mark_gaps_total{job="tidings"}[5m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Subscribers keep missing changes and reloading ({{ $labels.reason }})."
          description: Raise the source's history or ring size, or look for slow clients.

      - alert: TidingsServerErrors
        expr: >-
          sum by (job, instance) (rate(tidings_web_requests_total{job="tidings", status=~"5.."}[5m]))
          / sum by (job, instance) (rate(tidings_web_requests_total{job="tidings"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the HTTP requests to {{ $labels.instance }} fail."

      - alert: TidingsLimitReached
        expr: rate(tidings_web_refusals_total{job="tidings"}[5m]) > 1 or rate(tidings_mark_refusals_total{job="tidings"}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting clients at the limit `{{ $labels.limit }}`."

      - alert: TidingsMemoryBudgetExceeded
        expr: avg_over_time(tidings_memory_over{job="tidings"}[5m]) > 0.5
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is over its memory budget and rejects new connections."
          description: Add nodes or memory.

      - alert: TidingsDiskNearlyFull
        expr: >-
          tidings_disk_free_bytes{job="tidings"} / tidings_disk_size_bytes{job="tidings"} < 0.1
          or tidings_disk_free_inodes{job="tidings"} / tidings_disk_inodes{job="tidings"} < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the {{ $labels.disk }} disk of {{ $labels.instance }} is free."

      # No component is ready while a node starts or drains.
      - alert: TidingsDiskFull
        expr: tidings_ready{job="tidings", component="storage"} == 0 and ignoring (component) tidings_ready{job="tidings", component="tokens"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A disk of {{ $labels.instance }}, its database or NATS is full, and writes fail with `storage-full`."
          description: /readyz/storage on its admin listener names it. Writes resume once there is space.

      - alert: TidingsReplicationLag
        expr: max by (job) (tidings_database_retained_wal_bytes{job="tidings"}) > 1024 ^ 3
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Postgres is keeping {{ $value | humanize1024 }}B of WAL for the replication slot."

      - alert: TidingsStreamBehind
        expr: max by (job) (tidings_queries_stream_lag_seconds{job="tidings"}) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The change stream is {{ $value | humanizeDuration }} behind the database, so results are polled."
          description: Look for a large or long write transaction. The console and `tidings doctor` name the cause.

      # Also a single table, for which the stream has no lag.
      - alert: TidingsPolling
        expr: max by (job) (tidings_warning{job="tidings", subject="lag"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Results are still polled that should be streamed.
          description: The console and `tidings doctor` name the transaction that the stream waits for.

      - alert: TidingsQuerySlowed
        expr: max by (job, query) (max_over_time(tidings_query_slowed_results{job="tidings"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The read budget keeps delaying {{ $labels.query }}."
          description: Make the query cheaper, or raise `database.read_budget`.

      - alert: TidingsRecordingsSlowed
        expr: max by (job) (max_over_time(tidings_recordings_slowed_results{job="tidings"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The read budget keeps delaying the statements of live pages.
          description: /console/pages names their tables. Make them cheaper, or raise `database.read_budget`.

      - alert: TidingsQueryLagging
        expr: >-
          histogram_quantile(0.95,
          sum by (job, query, le) (rate(tidings_query_lag_seconds_bucket{job="tidings"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The rows of {{ $labels.query }} trail the database by {{ $value | humanizeDuration }}."
          description: Another query may be using the connections. /queries on the admin listener lists the costliest first.

      - alert: TidingsQuerySlow
        expr: sum by (job, query) (increase(tidings_query_slow_reads_total{job="tidings"}[5m])) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Reads of {{ $labels.query }} keep exceeding `database.slow_read_ms`."
          description: "`tidings query explain` names the missing indexes of a declared query."

      - alert: TidingsQueryCostly
        expr: max by (job, query) (rate(tidings_query_database_seconds_total{job="tidings"}[5m])) > 0.5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.query }} keeps {{ $value | humanize }} database connections of a node busy."
          description: /queries on the admin listener shows which tables cause its reads.

      - alert: TidingsQueryReadsAllResults
        expr: max by (job, query, table) (rate(tidings_query_wide_commits_total{job="tidings"}[5m])) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Commits to {{ $labels.table }} keep causing a read of all results of {{ $labels.query }}."
          description: "`tidings query explain` shows how the table is routed."

      - alert: TidingsQueryFailing
        expr: sum by (job, query) (increase(tidings_query_failures_total{job="tidings"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Subscriptions to {{ $labels.query }} keep ending with an error."
          description: /queries on the admin listener has the last error.

      - alert: TidingsResultsRepaired
        expr: >-
          sum by (job) (increase(tidings_queries_repairs_total{job="tidings"}[1h])) > 0
          or sum by (job) (increase(tidings_recordings_repairs_total{job="tidings"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A sampled result differed from the database, so pages may have missed a change.
          description: The log names the query. See "The sampling check" in docs/sql.md.

      - alert: TidingsRefetchesDelayed
        expr: max by (job) (tidings_recordings_longest_wait_seconds{job="tidings"}) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Live pages wait up to {{ $value | humanizeDuration }} for `recordings.refetch_budget`."
          description: /console/pages shows which routes use the budget, and why.

      # Pages retry once a minute, so a lasting failure is in every window.
      - alert: TidingsRefetchesFailing
        expr: >-
          sum by (job) (rate(tidings_recordings_outcomes_total{job="tidings", outcome="failed"}[2m]))
          > 0.1 * sum by (job) (rate(tidings_recordings_outcomes_total{job="tidings", outcome="refetched"}[2m]))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Live pages are out of date, because their refetches fail.
          description: /console/pages names the routes. See the logs of the application and its proxy.

      - alert: TidingsPagesLagging
        expr: >-
          histogram_quantile(0.95,
          sum by (job, le) (rate(tidings_recordings_refetch_lag_seconds_bucket{job="tidings"}[5m]))) > 30
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One change in twenty takes over 30 s to reach its live page.
          description: /console/pages shows which routes are slow, fail, or wait for the budget.

      - alert: TidingsRecorderRefused
        expr: sum by (job) (rate(tidings_recordings_refused_total{job="tidings"}[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A recorder has no token that can record, so its pages are not live.
          description: Give the application a TIDINGS_TOKEN from `tidings token add --record`.

      - alert: TidingsPagesRestless
        expr: max by (job) (tidings_recordings_restless_routes{job="tidings"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The live pages of {{ $value }} routes keep refetching."
          description: /console/pages names the routes, the cause and the fix.

      - alert: TidingsStatementsNotFollowed
        expr: sum by (job) (increase(tidings_recordings_unfollowed_total{job="tidings"}[15m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Live pages can be out of date, because recorded statements are not followed.
          description: /console/pages and the log name the statements and the fix.

      - alert: TidingsWebhookLagging
        expr: max by (job, webhook) (tidings_webhook_lag_seconds{job="tidings"}) > 300
        labels: {severity: warning}
        annotations:
          summary: "The webhook {{ $labels.webhook }} has been behind for five minutes."
          description: The console and `tidings doctor` show its last error.

      - alert: TidingsCertificateExpiring
        expr: tidings_certificate_not_after_seconds{job="tidings"} - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
