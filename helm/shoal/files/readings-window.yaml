# Prometheus' rules for hot and silent sensors, for a job with the parameter window: see docs/alarms.md.
# Put your own thresholds into ShoalReadingOutside. The chart does that from metrics.readings.
groups:
  - name: shoal-readings
    interval: 15s
    rules:
      # When a node last gave a complete answer.
      - record: shoal:readings_complete:timestamp
        expr: |
          max by (namespace, job) (
            (timestamp(shoal_readings_incomplete{job="shoal-readings"}) unless ignoring (reason) shoal_readings_incomplete{job="shoal-readings"} == 1)
            or shoal:readings_complete:timestamp{job="shoal-readings"}
          )

      # The extremes of the window, and of older numbers that may still be the present one, from all nodes.
      # While no answer is complete, the former extremes count too, for up to an hour.
      - record: shoal:reading_max:held
        expr: |
          max by (namespace, job, topic, field) (
            shoal_reading_window_max{job="shoal-readings"} or shoal_reading_rival_value{job="shoal-readings", bound="max"} or (
              shoal:reading_max:held{job="shoal-readings"}
              and on (namespace, job) time() - shoal:readings_complete:timestamp{job="shoal-readings"} < 3600
              unless on (namespace, job) max without (reason) (shoal_readings_incomplete{job="shoal-readings"}) == 0
            )
          )
      - record: shoal:reading_min:held
        expr: |
          min by (namespace, job, topic, field) (
            shoal_reading_window_min{job="shoal-readings"} or shoal_reading_rival_value{job="shoal-readings", bound="min"} or (
              shoal:reading_min:held{job="shoal-readings"}
              and on (namespace, job) time() - shoal:readings_complete:timestamp{job="shoal-readings"} < 3600
              unless on (namespace, job) max without (reason) (shoal_readings_incomplete{job="shoal-readings"}) == 0
            )
          )

      # Why a threshold cannot be checked. This too stays as it was during a gap.
      - record: shoal:reading_unchecked:held
        expr: |
          max by (namespace, job, topic, field, reason) (shoal_reading_window_unchecked{job="shoal-readings"}) or (
            shoal:reading_unchecked:held{job="shoal-readings"}
            and on (namespace, job) time() - shoal:readings_complete:timestamp{job="shoal-readings"} < 3600
            unless on (namespace, job) max without (reason) (shoal_readings_incomplete{job="shoal-readings"}) == 0
          )

      # The age of a topic's last message when it was last scraped, so it stands still during a gap.
      # With abs, a clock that was far ahead does not keep a topic fresh.
      - record: shoal:topic_silence_seconds:held
        expr: |
          abs(
            max by (namespace, job, topic) (timestamp(shoal_topic_last_message_timestamp_seconds{job="shoal-readings"}))
            - max by (namespace, job, topic) (shoal_topic_last_message_timestamp_seconds{job="shoal-readings"})
          ) or (
            shoal:topic_silence_seconds:held{job="shoal-readings"}
            and on (namespace, job) time() - shoal:readings_complete:timestamp{job="shoal-readings"} < 3600
            unless on (namespace, job) max without (reason) (shoal_readings_incomplete{job="shoal-readings"}) == 0
          )

      # The label topic names a row, which may be a group of topics, or TOPIC#DEVICE. The command gets a filter for both.
      # For a lower threshold, write shoal:reading_min:held{...} < 10.
      - alert: ShoalReadingOutside
        expr: shoal:reading_max:held{job="shoal-readings", field="temp"} > 80
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }} {{ $labels.field }} has been {{ $value }}"
          description: >-
            A sample in the window is outside its limits.
            `shoal readings '{{ $labels.topic | reReplaceAll "(?s)#.*" "" | reReplaceAll "'" "'\\''" }}/#'` shows the latest value, and with your thresholds the worst one.

      # A silent topic needs no second alert for its old values.
      - alert: ShoalReadingUnchecked
        expr: |-
          max without (reason) (shoal:reading_unchecked:held{job="shoal-readings", reason!="too_old"})
          or max without (reason) (shoal:reading_unchecked:held{job="shoal-readings", reason="too_old"} unless ignoring (field, reason) shoal:topic_silence_seconds:held{job="shoal-readings"} > 600)
          or absent(shoal:reading_max:held{job="shoal-readings", field="temp"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} {{ $labels.field }} cannot be checked"
          description: A sample is no number, is too old or has another name, or its device is offline; the label reason of shoal_reading_window_unchecked says which. If the alert names no topic, no topic has a number in this field.

      - alert: ShoalTopicSilent
        expr: shoal:topic_silence_seconds:held{job="shoal-readings"} > 600
        for: 2m # for devices to connect again after an outage
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} has been silent for {{ $value | humanizeDuration }}"
          description: "`shoal client list --silent-for 10m` shows whether its device is offline or denied."

      - alert: ShoalReadingsIncomplete
        expr: time() - shoal:readings_complete:timestamp{job="shoal-readings"} > 180 or absent(shoal:readings_complete:timestamp{job="shoal-readings"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: No node gives all readings, so a hot or silent sensor may go unnoticed
          description: The metric shoal_readings_incomplete has the reason, and docs/alarms.md the remedy. If it is missing, no scrape succeeds; see the targets of Prometheus.
