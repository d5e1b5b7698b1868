# Alerts of Prometheus, for the chart (metrics.prometheusRule) and deploy/compose.yaml.
# Critical: clients are not served. Warning: look at it today.
# What each metric counts: docs/metrics.md; what else can be watched: docs/monitoring.md.
groups:
  - name: shoal
    rules:
      - alert: ShoalGone
        expr: |
          (group by (namespace, job) (last_over_time(shoal_cluster_ready[1d])) unless group by (namespace, job) (shoal_cluster_ready))
          or on () absent(shoal_cluster_ready)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No Shoal node can be scraped
          description: Either all nodes are down, or Prometheus does not reach port 18083. Check that the nodes run, and check the targets of Prometheus.

      - alert: ShoalUnhealthy
        expr: max by (namespace, job, kind) (max_over_time(shoal_health_problems{severity!="notice", kind!="publishers_stopped"}[2m])) > 0
        for: 15m # longer than the restarts of a rollout
        labels: {severity: warning}
        annotations:
          summary: "The cluster has a problem that needs action: {{ $labels.kind }}"
          description: "`shoal health` says since when, whom it hits and what to do."

      - alert: ShoalNodeNotReady
        expr: shoal_cluster_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no clients"
          description: The node runs, but has no contact with the majority, or is still copying its data. GET /readyz gives the reason; `shoal cluster members` shows which nodes are missing.

      - alert: ShoalMemberMissing
        expr: max by (namespace, job, node) (shoal_raft_follower_silent_seconds) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} does not answer the others"
          description: Until its replicas are rebuilt on other nodes, the loss of another node may stop shards; `shoal cluster members` shows the progress. Start the node again. If its machine is lost for good, follow "A lost host" in docs/kubernetes.md, or `shoal cluster remove` it.

      - alert: ShoalCannotLoseNode
        expr: min by (namespace, job) (shoal_cluster_can_lose_nodes) < 1 and max by (namespace, job) (shoal_cluster_nodes_down) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Nodes are down, and the next failure may stop the cluster or a shard
          description: Stop no other node. `shoal cluster members` shows which nodes are down, and whether their replicas are being rebuilt. Start these nodes, or add others.

      - alert: ShoalCannotLoseMachine
        expr: max by (namespace, job, host, move) (shoal_cluster_host_at_risk) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of machine {{ $labels.host }} would stop the cluster or a shard"
          description: "It has several nodes. Move {{ $labels.move }} to another machine: see that one is ready, ask `shoal cluster can-lose {{ $labels.move }}`, and delete that pod."

      - alert: ShoalReplicasNotRepaired
        expr: max by (namespace, job) (shoal_cluster_replicas_missing) > 0
        for: 1h # longer than repair-after and the copies
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas have been missing for an hour"
          description: "`shoal cluster members` says why they are not rebuilt: no other node is up, has disk space, or is on another host and in another zone; or repair-after is off. Start the nodes that are down, or add others."

      - alert: ShoalShardWithoutLeader
        expr: sum by (namespace, job, group) (shoal_raft_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has no leader"
          description: Its sessions are stalled, and messages for them are not acknowledged. Most of its replicas are down or cut off. `shoal cluster shards` shows which; start those nodes.

      - alert: ShoalNodeFenced
        expr: increase(shoal_cluster_fenced_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was declared dead although it is running"
          description: It did not answer for seconds, and its clients had to connect again. Look for a processor limit, a slow disk, or a network that loses packets.

      - alert: ShoalLinkCut
        expr: shoal_cluster_link_cut == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot connect to {{ $labels.node }}"
          description: Other nodes relay their traffic if they can; `shoal cluster members` says which. Check the routes, firewalls and network policies between the two.

      - alert: ShoalLoginsFail
        expr: increase(shoal_authentications_total{result="unavailable"}[5m]) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot check logins, and refuses these clients"
          description: An authentication back end fails or does not answer. The node's log says why, in the lines "clients are refused".

      - alert: ShoalQueuesGrow
        expr: |
          max by (namespace, job, group) (shoal_shard_queued_messages) > 10000
          and max by (namespace, job, group) (shoal_shard_queued_messages)
            > 1.5 * max by (namespace, job, group) (shoal_shard_queued_messages offset 1h)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} messages wait in group {{ $labels.group }}, 50 % more than an hour ago"
          description: Clients with persistent sessions are away, or slower than their publishers. `shoal session list` shows whose queues are long. Bring these clients back, or `shoal session delete` them with their queued messages.

      - alert: ShoalQueueFullSoon
        expr: min by (namespace, job, group) (shoal_shard_queue_full_seconds) < 3600
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A queue in group {{ $labels.group }} will be full in {{ $value | humanizeDuration }}"
          description: Then messages are lost, or publishers wait. `shoal session list` shows whose queues are long; in the last 15 minutes the log of the shard's leader names the client and the limit. Bring the client back, or raise that limit.

      - alert: ShoalBacklogFillsUp
        expr: |
          min by (namespace, job, group) (shoal_shard_queue_full_seconds) < 3 * 24 * 3600
          and max by (namespace, job, group) (shoal_shard_backlog_bytes) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backlog in group {{ $labels.group }} has room for {{ $value | humanizeDuration }}"
          description: By default its publishers are then stopped. `shoal health` names the session, and says since when it is offline. Bring its client back, enlarge the volumes, or run `shoal session delete` for it.

      - alert: ShoalPublishersStopped
        expr: max by (namespace, job) (shoal_health_problems{kind="publishers_stopped"}) > 0
        labels: {severity: critical}
        annotations:
          summary: A queue has no room, so its publishers wait
          description: "`shoal health` names the session, and says since when it is offline. Bring its client back, or run `shoal session delete` for it."

      # The counter goes on at the shard's next leader, so it is put together before its growth is measured.
      - alert: ShoalMessagesLost
        expr: |
          ceil(sum by (namespace, job, reason) (increase(
            max by (namespace, job, group, reason) (shoal_shard_messages_dropped_total{reason!~"expired|session_ended"})[10m:1m]))) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} stored messages were dropped in 10 minutes: {{ $labels.reason }}"
          description: docs/monitoring.md explains the reason. dropped_oldest, queue_full and rejected mean that a session's queue is full, not_authorized that the access rules deny its messages. `shoal session list` shows whose. subscriber_node_dead means that a node died, and with it the clients that have no persistent session.

      - alert: ShoalMessagesDropped
        expr: |
          ceil(sum by (namespace, job, reason) (increase(shoal_messages_dropped_total{reason!~"connection_closed|expired|passed_on|not_authorized"}[10m]))) > 0
          or ceil(sum by (namespace, job, reason) (increase(shoal_cluster_messages_dropped_total{reason!="session_detached"}[10m]))) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} messages for connected clients were dropped in 10 minutes: {{ $labels.reason }}"
          description: docs/monitoring.md explains the reason. output_full, too_far_behind, dropped_oldest and queue_full mean that clients read more slowly than they are written to.

      - alert: ShoalConnectorDown
        expr: max by (namespace, job, connector) (shoal_connector_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Connector {{ $labels.connector }} writes nothing"
          description: Its messages are queued. `shoal connector list` says why, and when the queue will be full.

      - alert: ShoalConnectorRejects
        expr: max by (namespace, job, connector) (shoal_connector_set_aside_messages) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The target of connector {{ $labels.connector }} has rejected {{ $value | humanize }} messages"
          description: They are kept. `shoal connector set-aside` lists them with the reasons. Correct the cause and use `shoal connector retry`, or `shoal connector discard` them.

      - alert: ShoalConnectorTargetLostData
        expr: max by (namespace, job, connector) (shoal_connector_alarm) == 1
        labels: {severity: critical}
        annotations:
          summary: "The target of connector {{ $labels.connector }} has lost messages that it had committed"
          description: It was restored, or has failed over to a copy that lagged. Only a connector that reads a history can write these messages again, with `shoal connector rewind`. `shoal connector show` says how many, and `shoal connector resume` ends the alarm.

      - alert: ShoalNodesDisagree
        expr: max by (namespace, job, setting, node) (max_over_time(shoal_setting_differs{certain="true"}[2m]))
        for: 20m # longer than a rollout
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.setting }} of {{ $labels.node }} differs from that of other nodes"
          description: A client is treated differently at each node. `shoal cluster members` shows the values. Give all nodes the same files and values. If they have them, a node needs SIGHUP or a restart, or its log says why it cannot load a file.

      - alert: ShoalPasswordHashesDiffer
        expr: max by (namespace, job, setting, node) (max_over_time(shoal_setting_differs{certain="false"}[2m]))
        for: 20m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.setting }} of {{ $labels.node }} has the same users as on other nodes, with other hashes"
          description: Either a password was changed on some nodes only, or the same passwords were hashed on each node with different salts. Copy one file to all nodes.

      - alert: ShoalDiskFull
        expr: shoal_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no disk space for new messages"
          description: If most nodes are full, the publishers of messages that have to be stored wait. Enlarge the volumes, or empty queues with `shoal session list` and `shoal session delete`.

      - alert: ShoalDiskFillsUp
        expr: predict_linear(shoal_disk_free_bytes[1h], 24 * 3600) < 0
        for: 1h # as long as the range: what is stored at once looks like a trend until then
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: Enlarge the volume now. `shoal session list` shows whose queues grow.

      - alert: ShoalDiskHangs
        expr: increase(shoal_disk_hangs_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} did not answer for seconds"
          description: The node handed over its leaderships and stopped taking part in raft. Check the storage; other volumes on it may be as slow.

      - alert: ShoalMemoryShort
        expr: shoal_memory_level > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is short of memory and refuses new clients"
          description: Level {{ $value }} of 4. shoal_memory_held_bytes shows what uses the memory. Give the nodes more memory, or add nodes.

      - alert: ShoalOpenFilesShort
        expr: shoal_connections_limit > 0 and shoal_connections > 0.9 * shoal_connections_limit
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of open files, at which it refuses new clients"
          description: Raise the limit (LimitNOFILE, ulimit -n, or that of the container runtime), or add nodes.

      - alert: ShoalCommitsSlow
        expr: histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(shoal_commit_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The 99th percentile of commits led by {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: Acknowledgements are delayed as much. `shoal cluster status` names the slow node. Compare shoal_disk_commit_seconds of all nodes; the cause is mostly a slow disk or too few processors.

      - alert: ShoalWouldNotStart
        expr: max by (namespace, job) (shoal_health_problems{kind="start_would_fail"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A node runs, but would not start again
          description: Its configuration, or a file that it names, has gone bad. `shoal health` shows the node and the error. Correct the file before the node restarts.

      - alert: ShoalCertificateEnds
        expr: shoal_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600 unless shoal_certificate_due_timestamp_seconds > time()
        labels: {severity: warning}
        annotations:
          summary: "A certificate in {{ $labels.file }} of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          description: Clients and nodes refuse an expired certificate. Renew it, or take it out of the file if another one there replaces it; no restart is needed. docs/kubernetes.md says how the chart's certificates are renewed.

      - alert: ShoalClockWrong
        expr: min by (namespace, job, node) (abs(shoal_clock_offset_seconds)) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.node }} differs from those of all other nodes, by {{ $value | humanizeDuration }} or more"
          description: Find out why its machine is not synchronised (`timedatectl`, `chronyc tracking`). The node checks the expiry of tokens and certificates with this clock. If clocks differ by more than 5 s when all nodes start again, sessions and messages live longer than they should.
