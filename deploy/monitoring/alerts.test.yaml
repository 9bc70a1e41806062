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
      - { series: 'copyset_node_up{job="copyset", instance="a", node="b"}', values: "1x120" }
      - { series: 'copyset_survivable_node_failures{job="copyset", operation="write"}', values: "0x120" }
      - { series: 'copyset_problems{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", volume="v1"}', values: "10x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", volume="v1"}', values: "100x120" }
      - { series: 'copyset_journal_ok{job="copyset", volume="v1"}', values: "1x120" }
      - { series: 'copyset_space_left_seconds{job="copyset", instance="a"}', values: "1300000x120" }
      - { series: 'copyset_volume_failing{job="copyset", volume="v1"}', values: "0x120" }
      - { series: 'copyset_volume_slow{job="copyset", volume="v1"}', values: "0x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="200"}', values: "0+1000x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="503"}', values: "0+1x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", volume="v1"}', values: "0x120" }
      - { series: 'copyset_cache_tier_offline_servers{job="copyset", tier="redis://a"}', values: "0x120" }
      - { series: 'copyset_cache_tier_read_only_servers{job="copyset", tier="redis://a"}', values: "0x120" }
      - { series: 'process_open_fds{job="copyset", instance="a"}', values: "700x120" }
      - { series: 'process_max_fds{job="copyset", instance="a"}', values: "1000x120" }
    promql_expr_test:
      - { expr: "count(ALERTS)", eval_time: 100m, exp_samples: [] }

  - name: one member of etcd is down, and a copy answers in place of another
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_member_up{job="copyset", member="db1"}', values: "1x30" }
      - { series: 'copyset_catalog_member_up{job="copyset", member="db2"}', values: "0x30" }
      - { series: 'copyset_catalog_member_up{job="copyset", member="db3"}', values: "0x30" }
      - { series: 'copyset_catalog_member_foreign{job="copyset", member="db1"}', values: "0x30" }
      - { series: 'copyset_catalog_member_foreign{job="copyset", member="db2"}', values: "0x30" }
      - { series: 'copyset_catalog_member_foreign{job="copyset", member="db3"}', values: "1x30" }
    promql_expr_test:
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetCatalogMemberDown", member="db2"}', value: 1 }
          - { labels: '{alertname="CopysetForeignCatalogMember", member="db3"}', value: 1 }

  - name: a disk of etcd stays slow in one site, and is slow for a moment in another
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_slow_disks{job="a"}', values: "1x10" }
      - { series: 'copyset_catalog_slow_disks{job="b"}', values: "0x8 1 1" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetCatalogDiskSlow", job="a"}', value: 1 }

  - name: one site cannot add a member of etcd, and the catalog of another is half full
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_voters{job="a"}', values: "2x60" }
      - { series: 'copyset_catalog_wanted_voters{job="a"}', values: "3x60" }
      - { series: 'copyset_catalog_used_bytes{job="a"}', values: "1x60" }
      - { series: 'copyset_catalog_quota_bytes{job="a"}', values: "8x60" }
      - { series: 'copyset_catalog_voters{job="b"}', values: "3x60" }
      - { series: 'copyset_catalog_wanted_voters{job="b"}', values: "3x60" }
      - { series: 'copyset_catalog_used_bytes{job="b"}', values: "5x60" }
      - { series: 'copyset_catalog_quota_bytes{job="b"}', values: "8x60" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CopysetTooFewCatalogMembers", job="a"}', value: 1 }
          - { labels: '{alertname="CopysetCatalogLarge", job="b"}', value: 1 }

  - name: the catalog of one site is full
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_full{job="a"}', values: "1x10" }
      - { series: 'copyset_catalog_full{job="b"}', values: "0x10" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CopysetCatalogFull", job="a"}', value: 1 }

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
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_node_up{job="copyset", instance="a", node="c"}', values: "1x5 0x120" }
      - { series: 'copyset_node_up{job="copyset", instance="b", node="c"}', values: "1x5 0x120" }
      - { series: 'copyset_survivable_node_failures{job="copyset", operation="write"}', values: "1x5 0x120" }
      - { series: 'copyset_volume_state{job="copyset", node="c", state="gone"}', values: "_x5 1x120" }
      - { series: 'copyset_problems{job="copyset", instance="a"}', values: "0x5 1x120" }
      - { series: 'copyset_problems{job="copyset", instance="b"}', values: "0x5 1x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "0x5 9+1x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="b"}', values: "0x5 9+1x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeDown"}', value: 1 }
          - { labels: '{alertname="CopysetNoSpareNode"}', value: 1 }

  - name: a node in maintenance causes no alert, and a lost node causes one
    interval: 1m
    input_series:
      - { series: 'copyset_node_up{job="copyset", instance="a", node="b"}', values: "0x120" }
      - { series: 'copyset_node_in_maintenance{job="copyset", instance="a", node="b"}', values: "1x120" }
      - { series: 'copyset_node_up{job="copyset", instance="a", node="c"}', values: "0x120" }
      - { series: 'copyset_node_lost{job="copyset", instance="a", node="c"}', values: "1x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeLost"}', value: 1 }

  - name: a node that is cut off does not make the others count as down
    interval: 1m
    input_series:
      - { series: 'copyset_node_up{job="copyset", instance="a", node="c"}', values: "0x120" }
      - { series: 'copyset_node_up{job="copyset", instance="b", node="c"}', values: "0x120" }
      - { series: 'copyset_node_up{job="copyset", instance="c", node="c"}', values: "1x120" }
      - { series: 'copyset_node_up{job="copyset", instance="a", node="a"}', values: "1x120" }
      - { series: 'copyset_node_up{job="copyset", instance="b", node="a"}', values: "1x120" }
      - { series: 'copyset_node_up{job="copyset", instance="c", node="a"}', values: "0x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeDown"}', value: 1 }

  - name: nodes keep different settings
    interval: 1m
    input_series:
      - { series: 'copyset_settings_differ{job="copyset"}', values: "1x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetSettingsDiffer"}', value: 1 }

  - name: a node that is down hides no other problem
    interval: 1m
    input_series:
      - { series: 'copyset_node_up{job="copyset", node="c"}', values: "0x120" }
      - { series: 'copyset_volume_state{job="copyset", node="c", state="gone"}', values: "1x120" }
      - { series: 'copyset_problems{job="copyset"}', values: "2x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeDown"}', value: 1 }
          - { labels: '{alertname="CopysetProblem"}', value: 1 }

  - name: a node without volumes does not explain a failed disk
    interval: 1m
    input_series:
      - { series: 'copyset_node_up{job="copyset", node="c"}', values: "0x120" }
      - { series: 'copyset_volume_state{job="copyset", node="a", state="gone"}', values: "1x120" }
      - { series: 'copyset_problems{job="copyset"}', values: "1x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset"}', values: "7x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNodeDown"}', value: 1 }
          - { labels: '{alertname="CopysetProblem"}', value: 1 }
          - { labels: '{alertname="CopysetRepairStuck"}', value: 1 }

  - name: what all nodes report causes one alert
    interval: 1m
    input_series:
      - { series: 'copyset_problems{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_problems{job="copyset", instance="b"}', values: "1x120" }
      - { series: 'copyset_lost_objects{job="copyset", instance="a"}', values: "2x120" }
      - { series: 'copyset_lost_objects{job="copyset", instance="b"}', values: "2x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "7x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="b"}', values: "7x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", instance="a", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", instance="b", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", instance="a", volume="v1"}', values: "100x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", instance="b", volume="v1"}', values: "100x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", instance="a"}', values: "-2592001x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", instance="b"}', values: "-2592001x120" }
      - { series: 'copyset_cache_tier_offline_servers{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_cache_tier_offline_servers{job="copyset", instance="b"}', values: "1x120" }
      - { series: 'copyset_cache_tier_read_only_servers{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_cache_tier_read_only_servers{job="copyset", instance="b"}', values: "0x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetProblem"}', value: 1 }
          - { labels: '{alertname="CopysetDataLost"}', value: 1 }
          - { labels: '{alertname="CopysetRepairStuck"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeNearlyFull"}', value: 1 }
          - { labels: '{alertname="CopysetScrubOverdue"}', value: 1 }
          - { labels: '{alertname="CopysetCacheServer"}', value: 1 }

  - name: each early warning causes one alert, however many nodes report it
    interval: 1m
    input_series:
      - { series: 'copyset_space_left_seconds{job="copyset", instance="a"}', values: "1200000x120" }
      - { series: 'copyset_space_left_seconds{job="copyset", instance="b"}', values: "1200000x120" }
      - { series: 'copyset_memory_low{job="copyset", instance="a", node="c"}', values: "1x120" }
      - { series: 'copyset_memory_low{job="copyset", instance="b", node="c"}', values: "1x120" }
      - { series: 'copyset_long_steps_total{job="copyset", instance="a"}', values: "0+1x120" }
      - { series: 'copyset_data_thread_failures_total{job="copyset", instance="a"}', values: "0x90 1x30" }
      - { series: 'copyset_system_disk_low{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_volume_failing{job="copyset", instance="a", volume="v1"}', values: "1x120" }
      - { series: 'copyset_volume_failing{job="copyset", instance="b", volume="v1"}', values: "1x120" }
      - { series: 'copyset_volume_slow{job="copyset", instance="a", volume="v2"}', values: "1x120" }
      - { series: 'copyset_volume_slow{job="copyset", instance="b", volume="v2"}', values: "1x120" }
      - { series: 'copyset_node_slow{job="copyset", instance="a", node="c"}', values: "1x120" }
      - { series: 'copyset_node_slow{job="copyset", instance="b", node="c"}', values: "1x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetSpaceRunsOut"}', value: 1 }
          - { labels: '{alertname="CopysetDiskFailing"}', value: 1 }
          - { labels: '{alertname="CopysetMemoryLow"}', value: 1 }
          - { labels: '{alertname="CopysetLongSteps"}', value: 1 }
          - { labels: '{alertname="CopysetThreadFailed"}', value: 1 }
          - { labels: '{alertname="CopysetSystemDisk"}', value: 1 }
          - { labels: '{alertname="CopysetSlow"}', value: 2 }

  - name: a stopped link causes one alert, although both ends report it and its lag grows
    interval: 1m
    input_series:
      - { series: 'copyset_link_state{job="copyset-a", bucket="m", from="a", to="b", state="stopped"}', values: "1x60" }
      - { series: 'copyset_link_state{job="copyset-b", bucket="m", from="a", to="b", state="stopped"}', values: "1x60" }
      - { series: 'copyset_link_lag_seconds{job="copyset-a", bucket="m", from="a", to="b"}', values: "0+60x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetLinkStopped"}', value: 1 }

  - name: a site that is down causes one alert for all buckets, and another when changes pile up
    interval: 1m
    input_series:
      - { series: 'copyset_link_state{job="copyset-a", bucket="m", from="a", to="b", state="unreachable"}', values: "1x60" }
      - { series: 'copyset_link_state{job="copyset-a", bucket="n", from="a", to="b", state="unreachable"}', values: "1x60" }
      - { series: 'copyset_link_lag_seconds{job="copyset-a", bucket="m", from="a", to="b"}', values: "0+60x60" }
      - { series: 'copyset_link_pending_changes{job="copyset-a", bucket="m", from="a", to="b"}', values: "300000x60" }
      - { series: 'copyset_link_pending_changes{job="copyset-a", bucket="n", from="a", to="b"}', values: "300000x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetSiteUnreachable"}', value: 1 }
          - { labels: '{alertname="CopysetManyPendingChanges"}', value: 1 }

  - name: one copy of the catalog is no longer updated
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_copy_age_seconds{job="copyset", volume="a"}', values: "0+60x30" }
      - { series: 'copyset_catalog_copy_age_seconds{job="copyset", volume="b"}', values: "30x30" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetCatalogCopyOverdue"}', value: 1 }

  - name: one of two nodes lacks a master key
    interval: 1m
    input_series:
      - { series: 'copyset_encryption_key_problems{job="copyset", instance="a"}', values: "0 1x5" }
      - { series: 'copyset_encryption_key_problems{job="copyset", instance="b"}', values: "0x6" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CopysetEncryptionKeyUnavailable"}', value: 1 }

  - name: a site runs twice
    interval: 1m
    input_series:
      - { series: 'copyset_site_duplicate{job="copyset", instance="a"}', values: "0 1x5" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CopysetDuplicateSite"}', value: 1 }

  - name: two nodes report the same old catalog
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_old{job="copyset", instance="a"}', values: "0 1x5" }
      - { series: 'copyset_catalog_old{job="copyset", instance="b"}', values: "0 1x5" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CopysetOldCatalog"}', value: 1 }

  - name: the catalog and one of its members are damaged
    interval: 1m
    input_series:
      - { series: 'copyset_catalog_damaged{job="copyset", instance="a"}', values: "0 1x5" }
      - { series: 'copyset_catalog_damaged{job="copyset", instance="b"}', values: "0x6" }
      - { series: 'copyset_catalog_member_damaged{job="copyset", member="db1"}', values: "0 1x5" }
      - { series: 'copyset_catalog_member_damaged{job="copyset", member="db2"}', values: "0x6" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CopysetCatalogDamaged"}', value: 1 }
          - { labels: '{alertname="CopysetCatalogMemberDamaged"}', value: 1 }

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

  - name: a background job fails for changing reasons
    interval: 1m
    input_series:
      - { series: 'copyset_jobs_failing{job="copyset", instance="a", name="repair", reason="timeout"}', values: "1x9 stale" }
      - { series: 'copyset_jobs_failing{job="copyset", instance="a", name="repair", reason="busy"}', values: "_x10 1x15" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetJobFailing"}', value: 1 }

  - name: nobody reads the audit log
    interval: 1m
    input_series:
      - { series: 'copyset_audit_log_unread{job="copyset", instance="a"}', values: "0 1x5" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CopysetAuditLogUnread"}', value: 1 }

  - name: the lifecycle passes of one bucket fail
    interval: 1m
    input_series:
      - { series: 'copyset_lifecycle_behind{job="copyset", bucket="m"}', values: "1x60" }
      - { series: 'copyset_lifecycle_behind{job="copyset", bucket="n"}', values: "0x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetLifecycleBehind"}', value: 1 }

  - name: the checkpoints of one bucket pile up
    interval: 1m
    input_series:
      - { series: 'copyset_checkpoint_troubled_runs{job="copyset", bucket="m"}', values: "2x60" }
      - { series: 'copyset_checkpoint_troubled_runs{job="copyset", bucket="n"}', values: "0x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetCheckpointsKept"}', value: 1 }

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

  - name: a mass deletion is reported at once
    interval: 1m
    input_series:
      - { series: 'copyset_mass_deletion_objects{job="copyset-b", bucket="m"}', values: "0 0 500" }
      - { series: 'copyset_mass_deletion_objects{job="copyset-b", bucket="n"}', values: "0 0 0" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="CopysetMassDeletion"}', value: 1 }

  - name: two sites report the same conflicts
    interval: 1m
    input_series:
      - { series: 'copyset_conflicts{job="copyset-a", bucket="m"}', values: "2x60" }
      - { series: 'copyset_conflicts{job="copyset-b", bucket="m"}', values: "2x60" }
      - { series: 'copyset_conflicts{job="copyset-a", bucket="n"}', values: "0x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetConflicts"}', value: 1 }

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

  - name: what a failover can leave behind
    interval: 1m
    input_series:
      - { series: 'copyset_standby_ready{job="copyset-b", bucket="m", standby="a"}', values: "1x20 0x40" }
      - { series: 'copyset_standby_ready{job="copyset-b", bucket="n", standby="a"}', values: "1x20 0x40" }
      - { series: 'copyset_bucket_held{job="copyset-a", bucket="m", reason="moving"}', values: "1x20" }
      - { series: 'copyset_bucket_held{job="copyset-a", bucket="o", reason="restored"}', values: "_x21 1x40" }
      - { series: 'copyset_bucket_dropped{job="copyset-a", bucket="p"}', values: "_x21 1x40" }
      - { series: 'copyset_arbiter_up{job="copyset-a", instance="x"}', values: "1x60" }
      - { series: 'copyset_arbiter_up{job="copyset-a", instance="y"}', values: "1x20 0x40" }
      - { series: 'copyset_unreplicated_versions{job="copyset-a", bucket="m.unreplicated"}', values: "_x21 3x40" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 19m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetStandbyNotReady"}', value: 1 }
          - { labels: '{alertname="CopysetCopyDropped"}', value: 1 }
          - { labels: '{alertname="CopysetHomeRestored"}', value: 1 }
          - { labels: '{alertname="CopysetArbiterUnreachable"}', value: 1 }
          - { labels: '{alertname="CopysetUnreplicatedWrites"}', value: 1 }

  - name: the backlogs of all buckets for one site cause one alert
    interval: 1m
    input_series:
      - { series: 'copyset_link_backlog{job="copyset-a", bucket="m", from="a", to="b", state="large"}', values: "1x10" }
      - { series: 'copyset_link_backlog{job="copyset-a", bucket="n", from="a", to="b", state="large"}', values: "1x10" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CopysetReplicationBacklog"}', value: 1 }

  - name: sites that differ or are not verified
    interval: 1m
    input_series:
      - { series: 'copyset_verification_differences{job="copyset-a", bucket="m", replica="b"}', values: "0x20 3x40" }
      - { series: 'copyset_verification_differences{job="copyset-b", bucket="m", replica="b"}', values: "0x20 3x40" }
      - { series: 'copyset_verification_overdue{job="copyset-a", bucket="m", replica="c"}', values: "0x20 1x40" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing"})', eval_time: 19m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples:
          - { labels: '{alertname="CopysetSitesDiffer"}', value: 1 }
          - { labels: '{alertname="CopysetVerificationOverdue"}', value: 1 }

  - name: a slow link and a wrong clock
    interval: 1m
    input_series:
      - { series: 'copyset_link_state{job="copyset-a", bucket="m", from="a", to="b", state="catching-up"}', values: "1x60" }
      - { series: 'copyset_link_lag_seconds{job="copyset-a", bucket="m", from="a", to="b"}', values: "0+30x60" }
      - { series: 'copyset_site_clock_skew_seconds{job="copyset-a", peer="b"}', values: "-6x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="CopysetReplicationLag"}', value: 1 }
          - { labels: '{alertname="CopysetClockSkew"}', value: 1 }

  - name: a node with a wrong clock, and a date that is not confirmed
    interval: 1m
    input_series:
      - { series: 'copyset_node_clock_skew_seconds{job="copyset", instance="a", node="a"}', values: "2x30" }
      - { series: 'copyset_node_clock_skew_seconds{job="copyset", instance="a", node="b"}', values: "-3600x30" }
      - { series: 'copyset_date_unconfirmed{job="copyset", instance="a"}', values: "1x30" }
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetNodeClockWrong", node="b"}', value: 1 }
          - { labels: '{alertname="CopysetDateUnconfirmed"}', value: 1 }

  - name: a busy link that keeps up causes no alert
    interval: 1m
    input_series:
      - { series: 'copyset_link_state{job="copyset-a", bucket="m", from="a", to="b", state="catching-up"}', values: "1x60" }
      - { series: 'copyset_link_lag_seconds{job="copyset-a", bucket="m", from="a", to="b"}', values: "600x60" }
      - { series: 'copyset_link_pending_changes{job="copyset-a", bucket="m", from="a", to="b"}', values: "300000x60" }
      - { series: 'copyset_link_pending_changes{job="copyset-b", bucket="m", from="a", to="b"}', values: "300000x60" }
      - { series: 'copyset_site_clock_skew_seconds{job="copyset-a", peer="b"}', values: "1x60" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: []

  - name: everything else that can go wrong
    interval: 1m
    input_series:
      - { series: 'up{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_ready{job="copyset", instance="a"}', values: "0x120" }
      - { series: 'copyset_problems{job="copyset", instance="a"}', values: "1x120" }
      - { series: 'copyset_under_replicated_blocks{job="copyset", instance="a"}', values: "7x120" }
      - { series: 'copyset_lost_objects{job="copyset", instance="a"}', values: "2x120" }
      - { series: 'copyset_volume_free_bytes{job="copyset", volume="v1"}', values: "4x120" }
      - { series: 'copyset_volume_capacity_bytes{job="copyset", volume="v1"}', values: "100x120" }
      - { series: 'copyset_journal_ok{job="copyset", volume="v1"}', values: "0x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="200"}', values: "0+90x120" }
      - { series: 'copyset_s3_requests_total{job="copyset", code="500"}', values: "0+10x120" }
      - { series: 'copyset_volume_scrubbed_timestamp_seconds{job="copyset", volume="v1"}', values: "-2592001x120" }
      - { series: 'copyset_cache_tier_offline_servers{job="copyset", tier="redis://a"}', values: "0x120" }
      - { series: 'copyset_cache_tier_read_only_servers{job="copyset", tier="redis://a"}', values: "1x120" }
      - { series: 'process_open_fds{job="copyset", instance="a"}', values: "900x120" }
      - { series: 'process_max_fds{job="copyset", instance="a"}', values: "1000x120" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - { labels: '{alertname="CopysetNotServing"}', value: 1 }
          - { labels: '{alertname="CopysetProblem"}', value: 1 }
          - { labels: '{alertname="CopysetDataLost"}', value: 1 }
          - { labels: '{alertname="CopysetRepairStuck"}', value: 1 }
          - { labels: '{alertname="CopysetVolumeNearlyFull"}', value: 1 }
          - { labels: '{alertname="CopysetJournalBehind"}', value: 1 }
          - { labels: '{alertname="CopysetScrubOverdue"}', value: 1 }
          - { labels: '{alertname="CopysetCacheServer"}', value: 1 }
          - { labels: '{alertname="CopysetOpenFiles"}', value: 1 }
          - { labels: '{alertname="CopysetServerErrors"}', value: 1 }

  - name: backups and drills alert once for all nodes, and not for a failure that the next attempt has overcome
    interval: 1m
    input_series:
      - { series: 'copyset_backup_failed{job="copyset", instance="a", kind="backup"}', values: "1x10 0x50" }
      - { series: 'copyset_backup_failed{job="copyset", instance="a", kind="drill"}', values: "1x60" }
      - { series: 'copyset_backup_failed{job="copyset", instance="b", kind="drill"}', values: "1x60" }
      - { series: 'copyset_backup_overdue{job="copyset", instance="a", kind="backup"}', values: "1x60" }
      - { series: 'copyset_backup_overdue{job="copyset", instance="a", kind="drill"}', values: "0x60" }
      - { series: 'copyset_backup_unreadable_objects{job="copyset", instance="a", kind="drill"}', values: "2x60" }
      - { series: 'copyset_backup_missing_keys{job="copyset", instance="a"}', values: "1x60" }
    promql_expr_test:
      - expr: count by (alertname, kind) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="CopysetBackupFailed", kind="drill"}', value: 1 }
          - { labels: '{alertname="CopysetBackupOverdue", kind="backup"}', value: 1 }
          - { labels: '{alertname="CopysetBackupIncomplete", kind="drill"}', value: 1 }
          - { labels: '{alertname="CopysetBackupKeyMissing"}', value: 1 }

  - name: targets that are down, behind or incomplete
    interval: 1m
    input_series:
      - { series: 'copyset_target_state{job="copyset", instance="a", target="nas", state="full"}', values: "1x30" }
      - { series: 'copyset_target_lag_seconds{job="copyset", instance="a", target="nas"}', values: "0+60x30" }
      - { series: 'copyset_target_uncopied_objects{job="copyset", instance="a", target="nas"}', values: "0x30" }
      - { series: 'copyset_target_state{job="copyset", instance="a", target="s3", state="catching-up"}', values: "1x30" }
      - { series: 'copyset_target_lag_seconds{job="copyset", instance="a", target="s3"}', values: "0+60x30" }
      - { series: 'copyset_target_uncopied_objects{job="copyset", instance="a", target="s3"}', values: "2x30" }
    promql_expr_test:
      - expr: count by (alertname, target) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="CopysetTargetDown", target="nas"}', value: 1 }
          - { labels: '{alertname="CopysetTargetLag", target="s3"}', value: 1 }
          - { labels: '{alertname="CopysetTargetIncomplete", target="s3"}', value: 1 }

  - name: webhooks that are behind or have missed events
    interval: 1m
    input_series:
      - { series: 'copyset_webhook_delay_seconds{job="copyset", instance="a", webhook="dead"}', values: "0+60x20" }
      - { series: 'copyset_webhook_delay_seconds{job="copyset", instance="a", webhook="busy"}', values: "5x20" }
      - { series: 'copyset_webhook_missed{job="copyset", instance="a", webhook="dead"}', values: "0x5 1x15" }
      - { series: 'copyset_webhook_missed{job="copyset", instance="a", webhook="busy"}', values: "0x20" }
    promql_expr_test:
      - expr: count by (alertname, webhook) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CopysetWebhookBehind", webhook="dead"}', value: 1 }
          - { labels: '{alertname="CopysetWebhookMissedEvents", webhook="dead"}', value: 1 }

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

  - name: an edge that is cut off, and one whose pins do not fit
    interval: 1m
    input_series:
      - { series: 'copyset_edge_connected{job="copyset", instance="a", edge="cut"}', values: "0x70" }
      - { series: 'copyset_edge_connected{job="copyset", instance="a", edge="full"}', values: "1x70" }
      - { series: 'copyset_edge_pinned_missing_bytes{job="copyset", instance="a", edge="cut"}', values: "0x70" }
      - { series: 'copyset_edge_pinned_missing_bytes{job="copyset", instance="a", edge="full"}', values: "9x70" }
    promql_expr_test:
      - expr: count by (alertname, edge) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - { labels: '{alertname="CopysetEdgeDisconnected", edge="cut"}', value: 1 }
          - { labels: '{alertname="CopysetEdgePinsIncomplete", edge="full"}', value: 1 }

  - name: a fleet whose members cannot reach each other, one with a failed disk, and one that only shrinks
    interval: 1m
    input_series:
      - { series: 'copyset_edge_members{edge="split", state="skipped"}', values: "2x30" }
      - { series: 'copyset_edge_members{edge="shrinking", state="skipped"}', values: "0x30" }
      - { series: 'copyset_edge_members{edge="shrinking", state="silent"}', values: "5x30" }
      - { series: 'copyset_edge_members{edge="worn", state="disk-failed"}', values: "1x30" }
      - { series: 'copyset_edge_unmet_pins{edge="split"}', values: "1x30" }
      - { series: 'copyset_edge_unmet_pins{edge="shrinking"}', values: "1x10 0x20" }
    promql_expr_test:
      - expr: count by (alertname, edge) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CopysetFleetDegraded", edge="split"}', value: 1 }
          - { labels: '{alertname="CopysetFleetDegraded", edge="worn"}', value: 1 }
          - { labels: '{alertname="CopysetEdgePinsUnmet", edge="split"}', value: 1 }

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
