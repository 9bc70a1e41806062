# promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a healthy site causes no alert
    interval: 1m
    input_series:
      - { series: 'up{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'up{job="copyset", instance="b"}', values: "1x120" }
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_ready{job="copyset", instance="b"}', values: "1x120" }
      - { series: 'copyset_survivable_node_failures{job="copyset", operation="write"}', values: "0x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", volume="v1"}', values: "10x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", volume="v1"}', values: "100x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="200"}', values: "0+1000x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="503"}', values: "0+1x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", volume="v1"}', values: "0x120" }
      - { series: 'process_open_fds{job="copyset", instance="a"}', values: "700x120" }
      - { series: 'process_max_fds{job="copyset", instance="a"}', values: "1000x120" }
    promql_expr_test:
      - { expr: "count(ALERTS)", eval_time: 100m, exp_samples: [] }

  - name: all servers are down
    interval: 1m
    input_series:
      - { series: 'up{job="copyset", instance="a"}', values: "0x30" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetServerDown"}', value: 1 }
          - { labels: '{alertname="CopysetNotServing"}', value: 1 }

  - name: one of three nodes is down, which stops repair
    interval: 1m
    input_series:
      - { series: 'up{job="copyset", instance="c"}', values: "1x5 0x120" }
      - { series: 'copyset_node_up{job="copyset", instance="a", node="c"}', values: "1x5 0x120" }
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="node.down", node="c"}', values: "_x5 1x120" }
      - { series: 'copyset_issue{job="copyset", instance="b", code="node.down", node="c"}', values: "_x5 1x120" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="catalog.member_down", node="c"}', values: "_x5 0x120" }
      - { series: 'copyset_survivable_node_failures{job="copyset", operation="write"}', values: "1x5 0x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "0x5 9+1x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="b"}', values: "0x5 9+1x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeDown"}', value: 1 }
          - { labels: '{alertname="CopysetNoSpareNode"}', value: 1 }

  - name: an issue causes one alert for each subject, however many nodes report it, and whichever they are
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", instance="a", code="volume.slow", volume="v1"}', values: "1x9 stale" }
      - { series: 'copyset_issue{job="copyset", instance="b", code="volume.slow", volume="v1"}', values: "_x10 1x10" }
      - { series: 'copyset_issue{job="copyset", instance="c", code="volume.slow", volume="v1"}', values: "_x10 1x10" }
      - { series: 'copyset_issue{job="copyset", instance="b", code="volume.slow", volume="v2"}', values: "1x20" }
    promql_expr_test:
      - expr: count by (alertname, volume) (ALERTS{alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - { labels: '{alertname="CopysetVolumeSlow", volume="v1"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeSlow", volume="v2"}', value: 1 }

  - name: one cause with many or changing subjects causes one alert
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", instance="a", code="node.unreachable", node="a"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="node.unreachable", node="b"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="job.failing", node="a", background_job="repair"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="b", code="job.failing", node="b", background_job="repair"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="replication.behind", site="b", bucket="m"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="replication.behind", site="b", bucket="n"}', values: "1x40" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="volume.no_room", volume="v1"}', values: "1x19 stale" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="volume.no_room", volume="v2"}', values: "_x20 1x20" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="CopysetNodeUnreachable"}', value: 1 }
          - { labels: '{alertname="CopysetJobFailing"}', value: 1 }
          - { labels: '{alertname="CopysetReplicationBehind"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeNoRoom"}', value: 1 }

  - name: a mass deletion causes an alert at once, and a short failure of a backup causes none
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", instance="a", code="data.mass_deletion", bucket="m"}', values: "_x10 1" }
      - { series: 'copyset_issue{job="copyset", instance="a", code="backup.failed"}', values: "1x10" }
    promql_expr_test:
      - expr: count by (alertname, bucket, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetDataMassDeletion", bucket="m", severity="critical"}', value: 1 }

  - name: a node in maintenance causes no alert, and hides no other silent server
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", instance="a", code="node.down", node="b"}', values: "0x30" }
      - { series: 'up{job="copyset", instance="b"}', values: "0x30" }
      - { series: 'copyset_node_up{job="copyset", instance="a", node="b"}', values: "0x30" }
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "1x30" }
      - { series: 'copyset_issue{job="copyset-2", instance="a", code="node.down", node="b"}', values: "0x30" }
      - { series: 'up{job="copyset-2", instance="b"}', values: "0x30" }
      - { series: 'up{job="copyset-2", instance="c"}', values: "0x30" }
      - { series: 'copyset_ready{job="copyset-2", instance="a"}', values: "1x30" }
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetServerDown", job="copyset-2", instance="b"}', value: 1 }
          - { labels: '{alertname="CopysetServerDown", job="copyset-2", instance="c"}', value: 1 }

  - name: a silent site causes one alert, although only some nodes know its roles
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", instance="a", code="replication.home_unreachable", site="b", bucket="m"}', values: "1x10" }
      - { series: 'copyset_issue{job="copyset", instance="d", code="site.unreachable", site="b"}', values: "1x10" }
      - { series: 'copyset_issue{job="copyset", instance="d", code="site.unreachable", site="c"}', values: "1x10" }
    promql_expr_test:
      - expr: count by (alertname, site) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetReplicationHomeUnreachable", site="b"}', value: 1 }
          - { labels: '{alertname="CopysetSiteUnreachable", site="c"}', value: 1 }

  - name: a node in a crash loop causes an alert, and so does one without disks that cannot start
    interval: 1m
    input_series:
      - { series: 'copyset_node_up{job="copyset", node="c"}', values: "0x32" }
      - { series: 'copyset_node_up{job="copyset", node="gateway"}', values: "0x32" }
      - series: 'copyset_issue{job="copyset", code="node.down", node="c"}'
        values: "1x2 stale 1x2 stale 1x2 stale 1x2 stale 1x2 stale 1x2 stale 1x2 stale 1x2 stale"
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="CopysetNodeNotStarting", node="c"}', value: 1 }
          - { labels: '{alertname="CopysetNodeNotStarting", node="gateway"}', value: 1 }

  - name: one cut link does not excuse a repair that is stuck
    interval: 1m
    input_series:
      - { series: 'copyset_under_replicated_blocks{job="copyset"}', values: "50x120" }
      - { series: 'copyset_issue{job="copyset", code="node.unreachable", node="gateway"}', values: "1x120" }
    promql_expr_test:
      - expr: count(ALERTS{alertname="CopysetRepairStuck", alertstate="firing"})
        eval_time: 100m
        exp_samples: [{ labels: "{}", value: 1 }]

  - name: a dead disk causes an alert before and after the store gives it up
    interval: 1m
    input_series:
      - { series: 'copyset_issue{job="copyset", code="volume.offline", volume="v1"}', values: "1x9 stale" }
      - { series: 'copyset_issue{job="copyset", code="volume.lost", volume="v1"}', values: "_x10 1x20" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="CopysetVolumeOffline"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples: [{ labels: '{alertname="CopysetVolumeLost"}', value: 1 }]

  - name: members of etcd and pinned data that stay missing
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_missing_voters{job="copyset"}', values: "2x120" }
      - { series: 'copyset_edge_pinned_missing_bytes{job="copyset", edge="paris"}', values: "1000x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetTooFewCatalogMembers"}', value: 1 }
          - { labels: '{alertname="CopysetEdgePinsIncomplete"}', value: 1 }

  - name: what all nodes report causes one alert
    interval: 1m
    input_series:
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "7x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="b"}', values: "7x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", instance="a", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", instance="b", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", instance="a", volume="v1"}', values: "100x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", instance="b", volume="v1"}', values: "100x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", instance="a"}', values: "-2592001x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", instance="b"}', values: "-2592001x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetRepairStuck"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeNearlyFull"}', value: 1 }
          - { labels: '{alertname="CopysetScrubOverdue"}', value: 1 }

  - name: a main thread that is often held, and a data thread that has ended
    interval: 1m
    input_series:
      - { series: 'copyset_long_steps_total{job="copyset", instance="a"}', values: "0+1x120" }
      - { series: 'copyset_data_thread_failures_total{job="copyset", instance="a"}', values: "0x90 1x30" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetLongSteps"}', value: 1 }
          - { labels: '{alertname="CopysetThreadFailed"}', value: 1 }

  - name: the lease of one node keeps lapsing, and that of another lapses once
    interval: 1m
    input_series:
      - { series: 'copyset_lease_lapses_total{job="copyset", instance="a"}', values: "0+1x20" }
      - { series: 'copyset_lease_lapses_total{job="copyset", instance="b"}', values: "0x5 1x15" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetLeaseLapses"}', value: 1 }

  - name: object lock refuses a delete
    interval: 1m
    input_series:
      - { series: 'copyset_object_lock_refusals_total{job="copyset"}', values: "0 0 1 1" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CopysetObjectLockRefusals"}', value: 1 }

  - name: a wrong fragment is reported
    interval: 1m
    input_series:
      - { series: 'copyset_wrong_fragments{job="copyset-b"}', values: "0 0 1 1" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CopysetWrongFragments"}', value: 1 }

  - name: scrapes that keep failing cause an alert, and a single one does not
    interval: 1m
    input_series:
      - { series: 'copyset_scrape_failures_total{job="copyset", instance="a"}', values: "0x5 1x24 2+1x30" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetStatusUnreadable"}', value: 1 }

  - name: everything else that can go wrong
    interval: 1m
    input_series:
      - { series: 'up{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "7x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", volume="v1"}', values: "100x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="200"}', values: "0+90x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="500"}', values: "0+10x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", volume="v1"}', values: "-2592001x120" }
      - { series: 'process_open_fds{job="copyset", instance="a"}', values: "900x120" }
      - { series: 'process_max_fds{job="copyset", instance="a"}', values: "1000x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNotServing"}', value: 1 }
          - { labels: '{alertname="CopysetRepairStuck"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeNearlyFull"}', value: 1 }
          - { labels: '{alertname="CopysetScrubOverdue"}', value: 1 }
          - { labels: '{alertname="CopysetOpenFiles"}', value: 1 }
          - { labels: '{alertname="CopysetServerErrors"}', value: 1 }

  - name: an upstream hub that fails, one that fails rarely, and one that sends a wrong file
    interval: 1m
    input_series:
      - { series: 'copyset_hub_upstream_requests_total{job="down", result="failed"}', values: "0+2x30" }
      - { series: 'copyset_hub_upstream_requests_total{job="down", result="ok"}', values: "7x30" }
      - { series: 'copyset_hub_upstream_requests_total{job="busy", result="throttled"}', values: "0+2x30" }
      - { series: 'copyset_hub_upstream_requests_total{job="busy", result="ok"}', values: "0+50x30" }
      - { series: 'copyset_hub_hash_mismatches_total{job="down"}', values: "0x30" }
      - { series: 'copyset_hub_hash_mismatches_total{job="wrong"}', values: "0x10 1x20" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="CopysetHubUpstream", job="down"}', value: 1 }
          - { labels: '{alertname="CopysetHubWrongHash", job="wrong"}', value: 1 }

  - name: a cleanup of hubs that fails twice, one that fails once, and one that recovers
    interval: 1m
    input_series:
      - { series: 'copyset_hub_cleanups_total{job="twice", result="failed"}', values: "0x9 1x9 2x9" }
      - { series: 'copyset_hub_cleanups_total{job="once", result="failed"}', values: "0x9 1x19" }
      - { series: 'copyset_hub_cleanups_total{job="recovered", result="failed"}', values: "0x9 5x19" }
      - { series: 'copyset_hub_cleanups_total{job="recovered", result="ok"}', values: "0x9 1x19" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="CopysetHubCleanup", job="twice"}', value: 1 }

  - name: an OpenID provider that does not answer, and tokens that are refused
    interval: 1m
    input_series:
      - { series: 'copyset_role_sessions_total{job="copyset", way="web_identity", result="failed"}', values: "0+2x20" }
      - { series: 'copyset_role_sessions_total{job="copyset", way="console", result="refused"}', values: "0+2x20" }
    promql_expr_test:
      - expr: count by (alertname, way) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetOpenIdProvider", way="web_identity"}', value: 1 }

  - name: only lasting refusals of a verified team cause an alert
    interval: 1m
    input_series:
      - { series: 'copyset_team_refused_total{team="user:often"}', values: "0+3x20" }
      - { series: 'copyset_team_refused_total{team="user:once"}', values: "0x12 50x7" }
      - { series: 'copyset_team_refused_total{team="anonymous"}', values: "0+3x20" }
    promql_expr_test:
      - expr: count by (alertname, team) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="CopysetTeamRefused", team="user:often"}', value: 1 }

  - name: only an erasure code without a spare fragment causes that alert
    interval: 1m
    input_series:
      - { series: 'copyset_class_survivable_disk_failures{class="4+2", redundancy="erasure"}', values: "0x20" }
      - { series: 'copyset_class_survivable_disk_failures{class="5+3", redundancy="erasure"}', values: "1x20" }
      - { series: 'copyset_class_survivable_disk_failures{class="1 copy", redundancy="copies"}', values: "0x20" }
    promql_expr_test:
      - expr: count by (alertname, class) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetNoSpareFragment", class="4+2"}', value: 1 }

  - name: a repair that makes progress causes no alert
    interval: 1m
    input_series:
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "0x10 1000-5x110" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 100m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 43m, exp_samples: [] }
