# Prometheus alert rules. They expect one scrape job per store, whose name starts with "copyset".
# `runbook` says what to do. The file is on each server with the Debian package or the Docker image.
#
# Each node of a site reports its own volumes, and three nodes report the state of the whole site. The rules combine
# these reports, so that one fact causes one alert.
groups:
  - name: copyset
    rules:
      # A node that is cut off reports all others as down. So a node is down only if half of the reports say so.
      - record: copyset:node_down
        expr: avg by (job, node) (copyset_node_up) <= 0.5

      # Such a node causes one problem and stops repair. The alerts for nodes report that already.
      - record: copyset:node_down_with_volumes
        expr: copyset:node_down and on (job, node) copyset_volume_state{state=~"gone|suspect"}

      - alert: CopysetServerDown
        expr: up{job=~"copyset.*"} == 0 unless on (job) copyset:node_down
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetserverdown

      - alert: CopysetStatusUnreadable
        expr: sum by (job) (increase(copyset_scrape_failures_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} cannot read its own status, so other alerts may be missing"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetstatusunreadable

      - alert: CopysetNodeDown
        expr: copyset:node_down unless on (job, node) (copyset_node_in_maintenance == 1 or copyset_node_lost == 1)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} is down, or the other nodes cannot reach it"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnodedown

      - alert: CopysetCatalogMemberDown
        expr: min by (job, member) (copyset_catalog_member_up + copyset_catalog_member_foreign) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Server {{ $labels.member }} of the catalog's database does not answer"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogmemberdown

      - alert: CopysetCatalogDiskSlow
        expr: max by (job) (copyset_catalog_slow_disks) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of a member of etcd is slow or hangs
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogdiskslow

      - alert: CopysetTooFewCatalogMembers
        expr: max by (job) (copyset_catalog_wanted_voters - copyset_catalog_voters) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: etcd has fewer members than the nodes of the site allow
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysettoofewcatalogmembers

      - alert: CopysetCatalogLarge
        expr: max by (job) (copyset_catalog_used_bytes / copyset_catalog_quota_bytes) >= 0.5
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The catalog uses {{ $value | humanizePercentage }} of etcd's quota"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcataloglarge

      - alert: CopysetCatalogFull
        expr: max by (job) (copyset_catalog_full) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Writes are rejected, because the catalog has reached etcd's quota or its disk is full
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogfull

      - alert: CopysetForeignCatalogMember
        expr: max by (job, member) (copyset_catalog_member_foreign) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Another database answers in place of server {{ $labels.member }} of the catalog"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetforeigncatalogmember

      - alert: CopysetNodeLost
        expr: max by (job, node) (copyset_node_lost) == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The site has given up node {{ $labels.node }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnodelost

      - alert: CopysetNodeClockWrong
        expr: max by (job, node) (abs(copyset_node_clock_skew_seconds)) > 300
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.node }} is off by {{ $value | humanizeDuration }}, so it is not ready"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnodeclockwrong

      - alert: CopysetDateUnconfirmed
        expr: max by (job) (copyset_date_unconfirmed) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.job }} is far from the last date that it has recorded"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetdateunconfirmed

      # A site that never had a node to spare does not cause this alert.
      - alert: CopysetNoSpareNode
        expr: >-
          min by (job) (copyset_survivable_node_failures{operation="write"}) < 1
          and max by (job) (max_over_time(copyset_survivable_node_failures{operation="write"}[7d])) >= 1
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "Writes to {{ $labels.job }} can stop if one more node fails"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnosparenode

      - alert: CopysetNoSpareFragment
        expr: min by (job, class) (copyset_class_survivable_disk_failures{redundancy="erasure"}) < 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Data with the code {{ $labels.class }} in {{ $labels.job }} does not survive another disk failure"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnosparefragment

      - alert: CopysetNotServing
        expr: max by (job) (copyset_ready or 0 * up{job=~"copyset.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ $labels.job }} serves clients"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnotserving

      - alert: CopysetProblem
        expr: >-
          max by (job) (copyset_problems)
          > (count by (job) (copyset:node_down_with_volumes) or 0 * max by (job) (copyset_problems))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} reports {{ $value }} problems that did not repair themselves"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetproblem

      - alert: CopysetSettingsDiffer
        expr: max by (job) (copyset_settings_differ) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.job }} differ in options that belong to the site"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetsettingsdiffer

      - alert: CopysetDataLost
        expr: max by (job) (copyset_lost_objects) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} objects cannot be read, because they have no intact copy"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetdatalost

      - alert: CopysetRepairStuck
        expr: >-
          max by (job) (copyset_under_replicated_blocks) > 0
          and min by (job) (delta(copyset_under_replicated_blocks[30m])) >= 0
          unless on (job) copyset:node_down_with_volumes
        for: 45m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} blocks have too few copies, and the number does not fall"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetrepairstuck

      # Both ends report a link. These rules drop the job, so that a Prometheus that watches both sites alerts once.
      - alert: CopysetLinkStopped
        expr: max by (bucket, from, to) (copyset_link_state{state="stopped"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The replication of {{ $labels.bucket }} from site {{ $labels.from }} to {{ $labels.to }} has stopped"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetlinkstopped

      - alert: CopysetSiteUnreachable
        expr: count by (from, to) (max by (bucket, from, to) (copyset_link_state{state="unreachable"}))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Site {{ $labels.from }} and site {{ $labels.to }} have no contact, which holds up {{ $value }} buckets"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetsiteunreachable

      - alert: CopysetReplicationLag
        expr: >-
          max by (from, to) (
            copyset_link_lag_seconds unless on (bucket, from, to) copyset_link_state{state=~"stopped|unreachable"}
          ) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Site {{ $labels.to }} is {{ $value | humanizeDuration }} behind site {{ $labels.from }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetreplicationlag

      - alert: CopysetEdgeDisconnected
        expr: min by (edge) (copyset_edge_connected) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Edge {{ $labels.edge }} has no contact with its upstream"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetedgedisconnected

      - alert: CopysetEdgePinsIncomplete
        expr: max by (edge) (copyset_edge_pinned_missing_bytes) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Edge {{ $labels.edge }} lacks {{ $value | humanize1024 }}B of its pinned objects"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetedgepinsincomplete

      - alert: CopysetEdgePinsUnmet
        expr: max by (edge) (copyset_edge_unmet_pins) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Edge {{ $labels.edge }} cannot meet {{ $value }} of its pins"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetedgepinsunmet

      - alert: CopysetFleetDegraded
        expr: max by (edge, state) (copyset_edge_members{state=~"skipped|duplicate|disk-failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} members of edge {{ $labels.edge }} cannot share their caches ({{ $labels.state }})"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetfleetdegraded

      - alert: CopysetSitesDiffer
        expr: max by (bucket, replica) (copyset_verification_differences) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Bucket {{ $labels.bucket }} in site {{ $labels.replica }} differs from its home"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetsitesdiffer

      - alert: CopysetVerificationOverdue
        expr: count by (replica) (max by (bucket, replica) (copyset_verification_overdue) == 1)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Buckets in site {{ $labels.replica }} have not been verified for two periods"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetverificationoverdue

      - alert: CopysetManyPendingChanges
        expr: sum by (from, to) (max by (bucket, from, to) (copyset_link_pending_changes)) > 500000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The catalog of site {{ $labels.from }} keeps {{ $value | humanize }} changes for site {{ $labels.to }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetmanypendingchanges

      - alert: CopysetReplicationBacklog
        expr: count by (from, to, state) (max by (bucket, from, to, state) (copyset_link_backlog))
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Site {{ $labels.from }} reports a {{ $labels.state }} backlog for site {{ $labels.to }} in {{ $value }} buckets"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetreplicationbacklog

      - alert: CopysetStandbyNotReady
        expr: count by (standby) (min by (bucket, standby) (copyset_standby_ready) == 0)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} buckets are unprotected, because their standby, site {{ $labels.standby }}, is not ready"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetstandbynotready

      - alert: CopysetCopyDropped
        expr: count by (job) (max by (job, bucket) (copyset_bucket_dropped))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} buckets are read-only in {{ $labels.job }}, because they are no longer replicated to it"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcopydropped

      - alert: CopysetHomeRestored
        expr: count by (job) (max by (job, bucket) (copyset_bucket_held{reason="restored"}))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} was restored from an old copy, and does not serve {{ $value }} buckets"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysethomerestored

      - alert: CopysetArbiterUnreachable
        expr: min by (job) (copyset_arbiter_up) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} cannot reach the arbiter, so there may be no automatic failover"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetarbiterunreachable

      - alert: CopysetUnreplicatedWrites
        expr: max by (job, bucket) (copyset_unreplicated_versions) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} writes were set aside in bucket {{ $labels.bucket }} of {{ $labels.job }}; see `copyset unreplicated`"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetunreplicatedwrites

      - alert: CopysetClockSkew
        expr: max by (job, peer) (abs(copyset_site_clock_skew_seconds)) > 5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.job }} and site {{ $labels.peer }} differ by {{ $value | humanizeDuration }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetclockskew

      - alert: CopysetCatalogCopyOverdue
        expr: min by (job, volume) (copyset_catalog_copy_age_seconds) > 600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The copy of the catalog in volume {{ $labels.volume }} is {{ $value | humanizeDuration }} old"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogcopyoverdue

      - alert: CopysetEncryptionKeyUnavailable
        expr: copyset_encryption_key_problems > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} lacks a master key or cannot use the key service"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetencryptionkeyunavailable

      - alert: CopysetCatalogDamaged
        expr: max by (job) (copyset_catalog_damaged) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The catalog is damaged. Some objects may be unreadable, and no blocks are deleted.
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogdamaged

      - alert: CopysetCatalogMemberDamaged
        expr: max by (job, member) (copyset_catalog_member_damaged) > 0
        labels: { severity: warning }
        annotations:
          summary: Member {{ $labels.member }} of etcd is damaged, and is not used
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcatalogmemberdamaged

      - alert: CopysetDuplicateSite
        expr: max by (job) (copyset_site_duplicate) > 0
        labels: { severity: critical }
        annotations:
          summary: A site is running twice, and neither side has the other's writes.
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetduplicatesite

      - alert: CopysetOldCatalog
        expr: max by (job) (copyset_catalog_old) > 0
        labels: { severity: critical }
        annotations:
          summary: The catalog is older than the volumes. No blocks are deleted until you decide.
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetoldcatalog

      - alert: CopysetLeaseLapses
        expr: increase(copyset_lease_lapses_total[1h]) > 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The node {{ $labels.instance }} keeps renewing its lease too late"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetleaselapses

      - alert: CopysetAuditLogUnread
        expr: copyset_audit_log_unread > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The audit log of {{ $labels.instance }} cannot be written, so audited changes will be refused"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetauditlogunread

      - alert: CopysetJobFailing
        expr: max by (job, instance, name) (copyset_jobs_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The background job '{{ $labels.name }}' on {{ $labels.instance }} fails or makes no progress"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetjobfailing

      - alert: CopysetLifecycleBehind
        expr: max by (job, bucket) (copyset_lifecycle_behind) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The lifecycle rules of bucket {{ $labels.bucket }} are not being applied"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetlifecyclebehind

      - alert: CopysetCheckpointsKept
        expr: max by (job, bucket) (copyset_checkpoint_troubled_runs) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Checkpoints in bucket {{ $labels.bucket }} conflict, or cannot be deleted by their rule"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcheckpointskept

      - alert: CopysetObjectLockRefusals
        expr: sum by (job) (increase(copyset_object_lock_refusals_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A client has tried to delete versions that object lock protects, or to shorten their retention"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetobjectlockrefusals

      - alert: CopysetWrongFragments
        expr: sum by (job) (increase(copyset_wrong_fragments[1d])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A fragment of a coded block had wrong bytes with valid checksums, which points to bad memory"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetwrongfragments

      - alert: CopysetMassDeletion
        expr: max by (job, bucket) (copyset_mass_deletion_objects) > 0
        labels: { severity: critical }
        annotations:
          summary: "Bucket {{ $labels.bucket }} has lost {{ $value | humanize }} objects; {{ $labels.job }} can undo that"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetmassdeletion

      - alert: CopysetConflicts
        expr: max by (bucket) (copyset_conflicts) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Concurrent writes hide {{ $value | humanize }} versions in bucket {{ $labels.bucket }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetconflicts

      - alert: CopysetVolumeNearlyFull
        expr: min by (job, volume) (copyset_volume_free_bytes / copyset_volume_capacity_bytes) < 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Volume {{ $labels.volume }} has {{ $value | humanizePercentage }} free space"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetvolumenearlyfull

      - alert: CopysetWorkWaitsForRoom
        expr: max by (job) (copyset_work_waits_for_room) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Repair or other background work of {{ $labels.job }} waits for room"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetworkwaitsforroom

      - alert: CopysetVolumesUnbalanced
        expr: max by (job) (copyset_volumes_unbalanced) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.job }} is not spread in proportion to capacity"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetvolumesunbalanced

      - alert: CopysetSpaceRunsOut
        expr: min by (job) (copyset_space_left_seconds) < 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "At the recent rate of growth, a volume of {{ $labels.job }} is full in {{ $value | humanizeDuration }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetspacerunsout

      - alert: CopysetDiskFailing
        expr: max by (job, volume) (copyset_volume_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The errors of volume {{ $labels.volume }} keep growing"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetdiskfailing

      - alert: CopysetSystemDisk
        expr: copyset_system_disk_low > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The system disk of {{ $labels.instance }} is nearly full or cannot be written"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetsystemdisk

      - alert: CopysetMemoryLow
        expr: max by (job, node) (copyset_memory_low) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The store will soon outgrow the memory of server {{ $labels.node }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetmemorylow

      - alert: CopysetLongSteps
        expr: increase(copyset_long_steps_total[1h]) > 3
        labels: { severity: warning }
        annotations:
          summary: "The main thread of {{ $labels.instance }} is often held for over a second"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetlongsteps

      - alert: CopysetThreadFailed
        expr: increase(copyset_data_thread_failures_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A data thread of {{ $labels.instance }} has ended unexpectedly"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetthreadfailed

      - alert: CopysetSlow
        expr: max by (job, volume, node) (copyset_volume_slow or copyset_node_slow) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.volume $labels.node }} stays much slower than the others"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetslow

      - alert: CopysetJournalBehind
        expr: copyset_journal_ok == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The copy of the metadata on volume {{ $labels.volume }} is behind"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetjournalbehind

      - alert: CopysetScrubOverdue
        expr: time() - max by (job, volume) (copyset_volume_scrubbed_timestamp_seconds) > 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The copies on volume {{ $labels.volume }} were last verified {{ $value | humanizeDuration }} ago"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetscruboverdue

      - alert: CopysetBackupFailed
        expr: max by (job, kind) (copyset_backup_failed) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last {{ $labels.kind }} of {{ $labels.job }} has failed"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetbackupfailed

      - alert: CopysetBackupOverdue
        expr: max by (job, kind) (copyset_backup_overdue) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.kind }} of {{ $labels.job }} is overdue"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetbackupoverdue

      - alert: CopysetBackupIncomplete
        expr: max by (job, kind) (copyset_backup_unreadable_objects) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last {{ $labels.kind }} could not read {{ $value }} objects"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetbackupincomplete

      - alert: CopysetBackupKeyMissing
        expr: max by (job) (copyset_backup_missing_keys) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Some backups of {{ $labels.job }} need a master key that is missing"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetbackupkeymissing

      - alert: CopysetTargetDown
        expr: max by (job, target) (copyset_target_state{state=~"unreachable|full|read-only|paused"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The target {{ $labels.target }} is unreachable, full, read-only or paused"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysettargetdown

      - alert: CopysetTargetLag
        expr: >-
          max by (job, target) (copyset_target_lag_seconds) > 900
          unless on (job, target) copyset_target_state{state=~"unreachable|full|read-only|paused"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The target {{ $labels.target }} is {{ $value | humanizeDuration }} behind"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysettargetlag

      - alert: CopysetTargetIncomplete
        expr: max by (job, target) (copyset_target_uncopied_objects) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} objects cannot be copied to the target {{ $labels.target }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysettargetincomplete

      - alert: CopysetWebhookBehind
        expr: max by (job, webhook) (copyset_webhook_delay_seconds) > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Events have waited {{ $value | humanizeDuration }} for the webhook {{ $labels.webhook }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetwebhookbehind

      - alert: CopysetWebhookMissedEvents
        expr: max by (job, webhook) (copyset_webhook_missed) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Events for the webhook {{ $labels.webhook }} were dropped"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetwebhookmissedevents

      - alert: CopysetHubUpstream
        expr: >-
          sum by (job) (increase(copyset_hub_upstream_requests_total{result=~"failed|throttled"}[10m]))
          > sum by (job) (increase(copyset_hub_upstream_requests_total{result=~"ok|refused"}[10m]))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Most requests of the mirror to its upstream hub fail"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysethubupstream

      - alert: CopysetHubWrongHash
        expr: sum by (job) (increase(copyset_hub_hash_mismatches_total[1h])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The upstream hub has sent a file with a wrong hash"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysethubwronghash

      - alert: CopysetHubCleanup
        expr: >
          sum by (job) (increase(copyset_hub_cleanups_total{result="failed"}[13h])) > 1.5
          unless sum by (job) (increase(copyset_hub_cleanups_total{result="ok"}[13h])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The leftovers of uploads to a hub are not being removed"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysethubcleanup

      - alert: CopysetOpenIdProvider
        expr: sum by (job, way) (increase(copyset_role_sessions_total{result="failed"}[10m])) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "People or pods cannot assume roles, probably because an OpenID provider does not answer"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetopenidprovider

      - alert: CopysetCacheServer
        expr: max by (job, tier) (copyset_cache_tier_offline_servers + copyset_cache_tier_read_only_servers) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} servers of the cache tier {{ $labels.tier }} do not answer or accept no data"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetcacheserver

      - alert: CopysetOpenFiles
        expr: process_open_fds{job=~"copyset.*"} / process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open files"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetopenfiles

      - alert: CopysetTeamRefused
        expr: sum by (job, team) (rate(copyset_team_refused_total{team!="anonymous"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} keeps refusing requests of team {{ $labels.team }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetteamrefused

      - alert: CopysetServerErrors
        expr: |
          sum by (job) (rate(copyset_s3_requests_total{code=~"5.."}[5m]))
            / sum by (job) (rate(copyset_s3_requests_total[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetservererrors
