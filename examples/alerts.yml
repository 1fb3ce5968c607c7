# Alert rules for cursus-consumer. List this file under `rule_files`, and adjust the thresholds to your traffic.
# The rules aggregate over instances, so an alert continues when its partition moves to another member.
groups:
  - name: cursus-consumer
    rules:
      - alert: CursusConsumerLagGrowing
        expr: |
          max by (job, group, topic, partition) (cursus_consumer_lag)
            > max by (job, group, topic, partition) (cursus_consumer_lag offset 10m)
            > 1000
        for: 15m
        labels:
          severity: warning
        annotations:
          # The cause is no label of the alert, because a change of it would restart the 15 minutes.
          summary: >-
            Group {{ $labels.group }} is falling behind on {{ $labels.topic }}-{{ $labels.partition }}.
            {{- $lag := printf "cursus_consumer_lag{job=%q, group=%q, topic=%q, partition=%q}" $labels.job $labels.group $labels.topic $labels.partition }}
            {{- with printf "cursus_consumer_bottleneck == 1 and on (job, instance, consumer) %s" $lag | query }}
            Its bottleneck is {{ . | first | label "cause" }}.
            {{- end }}

      # `unless` also covers a partition that has no committed offset yet.
      - alert: CursusConsumerCommitsStalled
        expr: |
          max by (job, group, topic, partition) (cursus_consumer_committed_lag{group!=""}) > 0
          unless
          max by (job, group, topic, partition) (cursus_consumer_committed_offset)
            != max by (job, group, topic, partition) (cursus_consumer_committed_offset offset 5m)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} is not committing {{ $labels.topic }}-{{ $labels.partition }}."

      # `for` exceeds the range, so the burst of one deployment does not fire.
      - alert: CursusConsumerRebalancingRepeatedly
        expr: max by (job, group) (increase(cursus_consumer_rebalance_total[10m])) > 3
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} keeps rebalancing."

      # Failed records leave no lag behind once they are dead-lettered.
      - alert: CursusConsumerDeadLetters
        expr: sum by (job, group) (increase(cursus_consumer_dead_letters_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} has given up on failed records."

      - alert: CursusConsumerHandlersFailing
        expr: |
          sum by (job, group) (rate(cursus_consumer_handler_failures_total[5m]))
            / sum by (job, group) (rate(cursus_consumer_handler_duration_seconds_count[5m]))
            > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the handler calls of group {{ $labels.group }} fail."

      # The range bridges the moments in which a run at its failure limit gives up on its oldest records.
      - alert: CursusConsumerBackingOff
        expr: max by (job, group) (max_over_time(cursus_consumer_handler_backoff_seconds[2m])) > 10
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has records that keep waiting: a dependency is down, or its handler is broken."

      # Lag is not refreshed during an outage, so the rules above cannot detect one.
      - alert: CursusConsumerNotReady
        expr: min by (job, instance, group) (cursus_consumer_ready) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A consumer of group {{ $labels.group }} on {{ $labels.instance }} is not ready."

      # Nothing else shows a mistyped topic, or partitions that no member reads, because neither has any lag.
      - alert: CursusConsumerWarnings
        expr: max by (job, group) (cursus_consumer_warnings and cursus_consumer_ready == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is ready, but has lasting failures. Its members' status pages list them."
