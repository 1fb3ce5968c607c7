# Alert rules for cursus-consumer. List this file under `rule_files`, and adjust the thresholds to your traffic.
# The rules aggregate over instances, so an alert continues when its partition moves to another member.
# They also group by `namespace`, if your targets have that label, so that staging cannot hide an incident in production.
groups:
  # These rules decide which groups should be running, because the brokers report an abandoned group's lag forever.
  # Two of them have a list for you to edit.
  - name: cursus-consumer-expected-groups
    interval: 1m
    rules:
      # The services that report now, except jobs with `stop_at_end`. `broker_group` is the name that the brokers know:
      # the group itself, or that of the template "{group}.{topic}".
      - record: cursus:services:reporting
        expr: |
          (
            label_join(
              group by (namespace, job, group) (last_over_time(cursus_consumer_ready{group!=""}[2m])),
              "broker_group", "", "group"
            )
            or
            label_join(
              group by (namespace, job, group, topic) (last_over_time(cursus_consumer_position{group!=""}[2m])),
              "broker_group", ".", "group", "topic"
            )
          )
          unless on (namespace, job, group) min by (namespace, job, group) (last_over_time(cursus_consumer_stop_at_end[2m])) == 1

      # A service is expected for three days after its last report, which covers a weekend.
      # List the groups that may be absent: retired ones, other jobs, and groups that are named after a pod.
      - record: cursus:services:expected
        expr: last_over_time(cursus:services:reporting{group!~"a-retired-group|a-group-per-pod-.*"}[3d])

      - record: cursus:groups:members
        expr: max by (namespace, job, group) (max_over_time(cursus_consumer_group_members[2m]))

      # The brokers' groups that belong to an expected service, and have had a member in that time.
      # List further groups by the brokers' names: those of services that you do not scrape, or with another template,
      # and those to watch without that time limit.
      - record: cursus:groups:watched
        expr: |
          group by (namespace, job, group) (
            max_over_time(cursus:groups:members[3d]) > 0
              and on (group) label_join(group by (broker_group) (cursus:services:expected), "group", "", "broker_group")
            or
            cursus_consumer_group_members{group=~"a-listed-group|another-listed-group"}
          )

  # These rules need the brokers' metrics. The dashboard and the autoscaler also use the series that they record.
  - name: cursus-consumer-brokers
    rules:
      # A Wire v2 broker may report an old copy of an offset, and a lag that follows from it. Only the highest offsets are current.
      - record: cursus:partitions:high_watermark
        expr: max by (namespace, job, topic, partition) (cursus_partition_high_watermark)

      # The records that retention has not deleted. No group can lag by more.
      - record: cursus:partitions:records
        expr: |
          clamp_min(cursus:partitions:high_watermark - max by (namespace, job, topic, partition) (cursus_partition_log_start_offset), 0)
          or cursus:partitions:high_watermark

      # Current brokers report no offset for a partition without a commit, and PromQL cannot pair each group with each partition.
      # Such partitions of a topic therefore share one series, with partition="uncommitted".
      - record: cursus:groups:end_offset
        expr: |
          0 * group by (namespace, job, group, topic, partition) (cursus_consumer_group_committed_offset)
            + on (namespace, job, topic, partition) group_left () cursus:partitions:high_watermark
          or
          label_replace(
            sum by (namespace, job, group, topic) (
              # The records of the whole topic, less those of the partitions that have a commit.
              group by (namespace, job, group, topic) (cursus_consumer_group_members or cursus_consumer_group_committed_offset)
                * on (namespace, job, topic) group_left () sum by (namespace, job, topic) (cursus:partitions:records)
              or
              -group by (namespace, job, group, topic, partition) (cursus_consumer_group_committed_offset)
                * on (namespace, job, topic, partition) group_left () cursus:partitions:records
            ) > 0,
            "partition", "uncommitted", "", ""
          )

      - record: cursus:groups:committed_offset
        expr: max by (namespace, job, group, topic, partition) (cursus_consumer_group_committed_offset) or 0 * cursus:groups:end_offset

      # The lag counts from the start of the log if the committed offset is before it, as where brokers report no commit as 0.
      # It includes transaction markers until a commit passes them. A group with `topic_glob` has no lag until its first commit.
      # The committed offset itself must not follow the start, or retention would look like progress.
      - record: cursus:groups:lag
        expr: |
          0 * cursus:groups:end_offset + on (namespace, job, topic, partition) group_left () cursus:partitions:records
            < cursus:groups:end_offset - cursus:groups:committed_offset
          or
          clamp_min(cursus:groups:end_offset - cursus:groups:committed_offset, 0)

      # A group without lag may have no members, so a service can scale to zero.
      # In a Wire v2 cluster, only the coordinator reports the members.
      # The range and `for` together exceed Kubernetes's longest delay of a restart, so a crash loop fires only the next rule.
      - alert: CursusConsumerGroupHasNoMembers
        expr: |
          max by (namespace, job, group) (max_over_time(cursus_consumer_group_members[2m])) == 0
          and max by (namespace, job, group) (cursus:groups:lag) > 0
          and cursus:groups:watched
        for: 4m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has unread records and no members."

      # Members that crash and restart may be ready at every scrape, but the committed offset stands still.
      # A restart can still commit a few records before the fatal one, so up to 100 count as none while the lag grows 20 times faster.
      - alert: CursusConsumerGroupStalled
        expr: |
          max by (namespace, job, group, topic, partition) (max_over_time(cursus:groups:lag[2m])) > 0
          and
          max by (namespace, job, group, topic, partition) (max_over_time(cursus:groups:committed_offset[2m]))
            - max by (namespace, job, group, topic, partition) (min_over_time(cursus:groups:committed_offset[5m]))
            <= max by (namespace, job, group, topic, partition) (clamp(delta(cursus:groups:lag[5m]) / 20, 0, 100))
          and on (namespace, job, group) cursus:groups:watched
          # The rule above covers a group that stays empty.
          unless on (namespace, job, group) max by (namespace, job, group) (max_over_time(cursus_consumer_group_members[7m])) == 0
          # The brokers count transaction markers as lag. A member knows when nothing else follows the committed offset.
          unless
          max by (namespace, job, group, topic, partition) (cursus:groups:committed_offset)
            == on (topic, partition) group_left ()
          max by (topic, partition) (cursus_consumer_committed_offset and cursus_consumer_committed_lag == 0)
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "By the brokers' offsets, group {{ $labels.group }} has stalled on {{ $labels.topic }}-{{ $labels.partition }}."

  # These rules need only the members' metrics.
  - name: cursus-consumer
    rules:
      # The brokers' rules replace this one for the groups that they watch, because they know whether records are unread.
      - alert: CursusConsumerGroupVanished
        expr: |
          group by (namespace, job, group) (cursus:services:expected)
          unless on (namespace, job, group) cursus_consumer_ready
          unless on (namespace, job, group) (
            cursus:services:expected
              and on (broker_group) label_join(
                group by (group) (cursus:groups:watched and on (namespace, job, group) cursus_consumer_group_members),
                "broker_group", "", "group"
              )
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No member of group {{ $labels.group }} reports any more."

      # The ranges bridge a restart, during which no member reports the partition.
      - alert: CursusConsumerLagGrowing
        expr: |
          max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_lag[2m]))
            > max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_lag[2m] offset 10m))
            > 1000
          # A service that stalls and recovers in turns has a lag whose lows and highs both rise.
          or
          min by (namespace, job, group, topic, partition) (min_over_time(cursus_consumer_lag[15m]))
            > min by (namespace, job, group, topic, partition) (min_over_time(cursus_consumer_lag[15m] offset 15m) > 1000)
          and
          max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_lag[15m]))
            > max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_lag[15m] offset 15m))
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

      # `unless` also covers a partition that has no committed offset yet. The ranges bridge restarts.
      - alert: CursusConsumerCommitsStalled
        expr: |
          max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_committed_lag{group!=""}[5m])) > 0
          unless
          max by (namespace, job, group, topic, partition) (max_over_time(cursus_consumer_committed_offset[5m]))
            != min by (namespace, job, group, topic, partition) (min_over_time(cursus_consumer_committed_offset[5m]))
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} is not committing {{ $labels.topic }}-{{ $labels.partition }}."

      # `for` exceeds the range, so the burst of one deployment does not fire.
      - alert: CursusConsumerRebalancingRepeatedly
        expr: max by (namespace, job, group) (increase(cursus_consumer_rebalance_total[10m])) > 3
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} keeps rebalancing."

      # Failed records leave no lag behind once they are dead-lettered.
      # `increase` misses what a new process counts before its first scrape, which the second condition finds.
      - alert: CursusConsumerDeadLetters
        expr: |
          group by (namespace, job, group) (
            increase(cursus_consumer_dead_letters_total[10m]) > 0
            or
            max_over_time(cursus_consumer_dead_letters_total[10m]) > 0
              unless max_over_time(cursus_consumer_dead_letters_total[10m]) == last_over_time(cursus_consumer_dead_letters_total[1h] offset 10m)
          )
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} has given up on failed records."

      # Retention also limits the lag, so no other rule notices this loss.
      - alert: CursusConsumerRecordsLost
        expr: |
          group by (namespace, job, group) (
            increase(cursus_consumer_lost_records_total[10m]) > 0
            or
            max_over_time(cursus_consumer_lost_records_total[10m]) > 0
              unless max_over_time(cursus_consumer_lost_records_total[10m]) == last_over_time(cursus_consumer_lost_records_total[1h] offset 10m)
          )
        labels:
          severity: critical
        annotations:
          summary: "Retention has deleted records before group {{ $labels.group }} read them."

      - alert: CursusConsumerLogTruncated
        expr: |
          group by (namespace, job, group) (
            increase(cursus_consumer_log_truncations_total[10m]) > 0
            or
            max_over_time(cursus_consumer_log_truncations_total[10m]) > 0
              unless max_over_time(cursus_consumer_log_truncations_total[10m]) == last_over_time(cursus_consumer_log_truncations_total[1h] offset 10m)
          )
        labels:
          severity: critical
        annotations:
          summary: "A broker has lost the end of a log that group {{ $labels.group }} reads."

      - alert: CursusConsumerHandlersFailing
        expr: |
          sum by (namespace, job, group) (rate(cursus_consumer_handler_failures_total[5m]))
            / sum by (namespace, job, group) (rate(cursus_consumer_handler_duration_seconds_count[5m]))
            > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the handler calls of group {{ $labels.group }} fail."

      # The range bridges the moments in which a run at its failure limit gives up on its oldest records.
      - alert: CursusConsumerBackingOff
        expr: max by (namespace, job, group) (max_over_time(cursus_consumer_handler_backoff_seconds[2m])) > 10
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "Group {{ $labels.group }} has records that keep waiting: a dependency is down, or its handler is broken."

      # Lag is not refreshed during an outage, so the rules above cannot detect one.
      - alert: CursusConsumerNotReady
        expr: min by (namespace, job, instance, group) (cursus_consumer_ready) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A consumer of group {{ $labels.group }} on {{ $labels.instance }} is not ready."

      # Nothing else shows a mistyped topic, or partitions that no member reads, because neither has any lag.
      - alert: CursusConsumerWarnings
        expr: max by (namespace, job, group) (cursus_consumer_warnings and cursus_consumer_ready == 1) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.group }} is ready, but has lasting failures. Its members' status pages list them."
