# Each alert fires for the fault that it is for, and no other does. Each test has five healthy
# hours, a minute a value, and two with the fault. TestAlertsFire runs it, as does
# promtool test rules cmd/shoal/testdata/alerts_test.yaml
rule_files: [../../../helm/shoal/files/alerts.yaml]
evaluation_interval: 5m
tests:
  # Prometheus starts without a node. Later none can be scraped.
  - interval: 1m
    input_series:
      - {series: 'shoal_cluster_ready{instance="a"}', values: '_x3 1x296 _x120'}
    promql_expr_test:
      - &healthy {expr: 'count_over_time(ALERTS{alertstate="firing"}[5h])', eval_time: 5h, exp_samples: []}
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalGone"}', value: 1}]}

  # A node restarts. Later it loses the majority.
  - interval: 1m
    input_series:
      - {series: 'shoal_cluster_ready{instance="a"}', values: '1x294 0x3 1x1 0x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalNodeNotReady"}', value: 1}]}

  # Two pods share a machine during a rollout, and later for good.
  - interval: 1m
    input_series:
      - {series: 'shoal_cluster_ready{instance="a"}', values: '1x420'}
      - {series: 'shoal_cluster_host_at_risk{instance="a", host="m", move="b"}', values: '_x100 1x3 _x200 1x116'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalCannotLoseMachine"}', value: 1}]}

  # Node c dies.
  - interval: 1m
    input_series:
      - &ready {series: 'shoal_cluster_ready{instance="a"}', values: '1x420'}
      - {series: 'shoal_raft_follower_silent_seconds{instance="a", group="shard-1", node="b"}', values: '0.1x420'}
      - {series: 'shoal_raft_follower_silent_seconds{instance="a", group="shard-1", node="c"}', values: '0.1x300 0+60x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalMemberMissing"}', value: 1}]}

  # A listener is open on purpose, and a node restarts. Later a sensor's publishes are denied.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_health_problems{instance="a", kind="listener_open", severity="notice"}', values: '1x420'}
      - {series: 'shoal_health_problems{instance="a", kind="node_lost", severity="warning"}', values: '0x99 1x5 0x314'}
      - {series: 'shoal_health_problems{instance="a", kind="publishes_denied", severity="warning"}', values: '0x300 1x119'}
      - {series: 'shoal_health_problems{instance="b", kind="publishes_denied", severity="warning"}', values: '0x300 1x119'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalUnhealthy"}', value: 1}]}

  # A node's key is deleted a minute before the end.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_health_problems{instance="a", kind="start_would_fail", severity="warning"}', values: '0x418 1x1'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalWouldNotStart"}', value: 1}]}

  # One of five nodes dies, and is repaired within twelve minutes. Later a second one dies, and the directory needs all others.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_cluster_nodes_down{instance="a"}', values: '0x99 1x199 2x120'}
      - {series: 'shoal_cluster_replicas_missing{instance="a"}', values: '0x99 4x11 0x187 4x11 0x108'}
      - {series: 'shoal_cluster_can_lose_nodes{instance="a"}', values: '1x99 0x11 1x187 0x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalCannotLoseNode"}', value: 1}]}

  # A single node can lose none, which is no fault. Later it is one of five with five replicas, of which one stays away.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_cluster_nodes_down{instance="a"}', values: '0x299 1x120'}
      - {series: 'shoal_cluster_replicas_missing{instance="a"}', values: '0x299 6x120'}
      - {series: 'shoal_cluster_can_lose_nodes{instance="a"}', values: '0x299 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalReplicasNotRepaired"}', value: 1}]}

  # The leader changes. Later there is none.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_raft_leader{instance="a", group="shard-1"}', values: '1x200 0x220'}
      - {series: 'shoal_raft_leader{instance="b", group="shard-1"}', values: '0x200 1x100 0x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalShardWithoutLeader"}', value: 1}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_cluster_fenced_total{instance="a"}', values: '3x380 4x40'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalNodeFenced"}', value: 1}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_cluster_link_cut{instance="a", node="b", via="c"}', values: '_x400 1x20'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalLinkCut"}', value: 1}]}

  # Many messages wait, but no more than before. Later their clients stay away.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_shard_queued_messages{instance="a", group="shard-1"}', values: '50000x300 50000+2000x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalQueuesGrow"}', value: 1}]}

  # A queue grows slowly, and once fast for a minute. Later it will be full within the hour.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_shard_queue_full_seconds{instance="a", group="shard-1"}', values: '90000x99 600 90000x198 9000-60x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalQueueFullSoon"}', value: 1}]}

  # A backlog on disk has room for more than three days, and later for two.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_shard_backlog_bytes{instance="a", group="shard-1"}', values: '1000+1000x420'}
      - {series: 'shoal_shard_queue_full_seconds{instance="a", group="shard-1"}', values: '300000x300 172800x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalBacklogFillsUp"}', value: 1}]}

  # Later a queue has no room.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_health_problems{instance="a", kind="publishers_stopped", severity="critical"}', values: '0x305 1x115'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalPublishersStopped"}', value: 1}]}

  # Messages expire. Later a queue is full.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_shard_messages_dropped_total{instance="a", group="shard-1", reason="expired"}', values: '0+100x420'}
      - {series: 'shoal_shard_messages_dropped_total{instance="a", group="shard-1", reason="dropped_oldest"}', values: '5x300 5+1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalMessagesLost"}', value: 1}]}

  # A shard's leader changes, twice. Later it dies, and its successor drops what was for its clients
  # before anybody reads its metrics.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_shard_messages_dropped_total{instance="a", group="shard-1", reason="subscriber_node_dead"}', values: '5000x99 _x20 5000x294 _x6'}
      - {series: 'shoal_shard_messages_dropped_total{instance="b", group="shard-1", reason="subscriber_node_dead"}', values: '_x100 5000x19 _x295 5400x5'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalMessagesLost"}', value: 1}]}

  # Connections end. Later a client reads too slowly, and a node is cut off.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_messages_dropped_total{instance="a", reason="connection_closed"}', values: '0+100x420'}
      - {series: 'shoal_messages_dropped_total{instance="a", reason="output_full"}', values: '5x300 5+1x120'}
      - {series: 'shoal_cluster_messages_dropped_total{instance="a", reason="session_detached"}', values: '0+100x420'}
      - {series: 'shoal_cluster_messages_dropped_total{instance="a", reason="forward_full"}', values: '5x300 5+1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalMessagesDropped"}', value: 2}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_disk_low{instance="a"}', values: '0x300 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalDiskFull"}', value: 1}]}

  # Many messages are stored at once, then few. Later it is 1.2 GB an hour.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_disk_free_bytes{instance="a"}', values: '1e10x100 8.5e9-2e6x199 8.1e9-2e7x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalDiskFillsUp"}', value: 1}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_disk_hangs_total{instance="a"}', values: '3x380 4x40'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalDiskHangs"}', value: 1}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_memory_level{instance="a"}', values: '0x300 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalMemoryShort"}', value: 1}]}

  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_connections_limit{instance="a"}', values: '1000x420'}
      - {series: 'shoal_connections{instance="a"}', values: '800x300 950x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalOpenFilesShort"}', value: 1}]}

  # Commits take up to 10 ms, later up to a second.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_commit_seconds_bucket{instance="a", kind="shard", le="0.01"}', values: '0+100x300 30000x120'}
      - {series: 'shoal_commit_seconds_bucket{instance="a", kind="shard", le="1"}', values: '0+100x420'}
      - {series: 'shoal_commit_seconds_bucket{instance="a", kind="shard", le="+Inf"}', values: '0+100x420'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalCommitsSlow"}', value: 1}]}

  # One login failed once. Later the back end is down.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_authentications_total{instance="a", result="unavailable"}', values: '0x100 1x200 1+5x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalLoginsFail"}', value: 1}]}

  # Time begins at 0 here. A certificate lasts 15 days, its successor 13.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_certificate_expiry_timestamp_seconds{instance="a", file="tls.crt"}', values: '1296000x300 1123200x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalCertificateEnds"}', value: 1}]}

  # A certificate for six hours is not renewed.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_certificate_expiry_timestamp_seconds{instance="a", file="tls.crt"}', values: '21660x420'}
      - {series: 'shoal_certificate_due_timestamp_seconds{instance="a", file="tls.crt"}', values: '18060x420'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalCertificateEnds"}', value: 1}]}

  # One of two clusters is gone.
  - interval: 1m
    input_series:
      - {series: 'shoal_cluster_ready{job="one"}', values: '1x420'}
      - {series: 'shoal_cluster_ready{job="two"}', values: '1x300 _x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalGone"}', value: 1}]}

  # The clock of c goes wrong: c says so of all others, they of c alone.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_clock_offset_seconds{instance="a", node="b"}', values: '0x420'}
      - {series: 'shoal_clock_offset_seconds{instance="a", node="c"}', values: '0x300 60x120'}
      - {series: 'shoal_clock_offset_seconds{instance="b", node="a"}', values: '0x420'}
      - {series: 'shoal_clock_offset_seconds{instance="b", node="c"}', values: '0.5x300 60x120'}
      - {series: 'shoal_clock_offset_seconds{instance="c", node="a"}', values: '0x300 -60x120'}
      - {series: 'shoal_clock_offset_seconds{instance="c", node="b"}', values: '-0.5x300 -60x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalClockWrong"}', value: 1}]}

  # A new password file takes a quarter of an hour to reach all nodes. Later node c misses one, and is sometimes slow to answer.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_setting_differs{instance="a", setting="password-file", node="c", certain="true"}', values: '_x100 1x14 stale _x184 1x109 stale 1x10'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalNodesDisagree"}', value: 1}]}

  # A password is set on node c.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_setting_differs{instance="a", setting="password-file", node="c", certain="false"}', values: '_x300 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalPasswordHashesDiffer"}', value: 1}]}

  # A connector moves. Later its database is away.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_connector_up{instance="a", connector="history"}', values: '1x100 0x2 1x196 0x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalConnectorDown"}', value: 1}]}

  # A database rejects a message.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_connector_set_aside_messages{instance="a", connector="history"}', values: '0x300 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalConnectorRejects"}', value: 1}]}

  # A database is restored from a backup.
  - interval: 1m
    input_series:
      - *ready
      - {series: 'shoal_connector_alarm{instance="a", connector="history"}', values: '0x300 1x120'}
    promql_expr_test:
      - *healthy
      - {expr: *firing, eval_time: 7h, exp_samples: [{labels: '{alertname="ShoalConnectorTargetLostData"}', value: 1}]}
