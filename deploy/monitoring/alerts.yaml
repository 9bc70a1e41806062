# Prometheus alert rules. They expect one scrape job per store, whose name starts with "copyset".
# `runbook` says what to do. The file is on each server with the Debian package or the Docker image.
#
# Each node of a site reports what only it can see, and three nodes report the state of the whole site. The rules
# combine these reports, so that one fact causes one alert.
groups:
  # These rules cover what `copyset status` has no code for: silent servers, shrinking reserves, rates and trends.
  - name: copyset
    rules:
      # A node that the site reports as missing has an alert of its own, and explains one silent server.
      - alert: CopysetServerDown
        expr: >-
          up{job=~"copyset.*"} == 0
          unless on (job) (
            count by (job) (max by (job, node) (copyset_issue{code=~"node.(down|lost|left_out)"}))
            >= count by (job) (up == 0)
          )
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetserverdown

      # In a crash loop, the codes of a node change too often for their alerts. A node without disks has no code.
      - alert: CopysetNodeNotStarting
        expr: >-
          avg by (job, node) (copyset_node_up) <= 0.5
          unless on (job, node) copyset_issue{code="node.down"} == 0
          unless on (job, node) ALERTS{alertname=~"CopysetNode(Down|Lost|LeftOut)", alertstate="firing"}
          unless on (job) ALERTS{alertname=~"Copyset(NodeUnreachable|ServerDown)", alertstate="firing"}
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} keeps crashing, or does not finish its start"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnodenotstarting

      - alert: CopysetStatusUnreadable
        expr: sum by (job) (increase(copyset_scrape_failures_total[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} cannot read its own status, so other alerts may be missing"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetstatusunreadable

      - alert: CopysetNotServing
        expr: max by (job) (copyset_ready or 0 * up{job=~"copyset.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ $labels.job }} serves clients"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetnotserving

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

      - alert: CopysetRepairStuck
        expr: >-
          max by (job) (copyset_under_replicated_blocks) > 0
          and min by (job) (delta(copyset_under_replicated_blocks[30m])) >= 0
          unless on (job) copyset_issue{code=~"node.(down|left_out)"}
        for: 45m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} blocks have too few copies, and the number does not fall"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetrepairstuck

      - alert: CopysetTooFewCatalogMembers
        expr: max by (job) (copyset_catalog_missing_voters) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The etcd of {{ $labels.job }} has fewer members than its nodes allow"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysettoofewcatalogmembers

      - alert: CopysetEdgePinsIncomplete
        expr: max by (edge) (copyset_edge_pinned_missing_bytes) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Edge {{ $labels.edge }} lacks {{ $value | humanize1024 }}B of its pinned objects"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetedgepinsincomplete

      - alert: CopysetVolumeNearlyFull
        expr: min by (job, volume) (copyset_volume_free_bytes / copyset_volume_capacity_bytes) < 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Volume {{ $labels.volume }} has {{ $value | humanizePercentage }} free space"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetvolumenearlyfull

      - alert: CopysetScrubOverdue
        expr: time() - max by (job, volume) (copyset_volume_scrubbed_timestamp_seconds) > 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The copies on volume {{ $labels.volume }} were last verified {{ $value | humanizeDuration }} ago"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetscruboverdue

      - alert: CopysetWrongFragments
        expr: sum by (job) (increase(copyset_wrong_fragments[1d])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A fragment of a coded block had wrong bytes with valid checksums, which points to bad memory"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetwrongfragments

      - alert: CopysetLeaseLapses
        expr: increase(copyset_lease_lapses_total[1h]) > 3
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The node {{ $labels.instance }} keeps renewing its lease too late"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetleaselapses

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

      - alert: CopysetOpenFiles
        expr: process_open_fds{job=~"copyset.*"} / process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open files"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetopenfiles

      - alert: CopysetServerErrors
        expr: |
          sum by (job) (rate(copyset_s3_requests_total{code=~"5.."}[5m]))
            / sum by (job) (rate(copyset_s3_requests_total[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetservererrors

      - alert: CopysetTeamRefused
        expr: sum by (job, team) (rate(copyset_team_refused_total{team!="anonymous"}[5m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} keeps refusing requests of team {{ $labels.team }}"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetteamrefused

      - alert: CopysetObjectLockRefusals
        expr: sum by (job) (increase(copyset_object_lock_refusals_total[1h])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A client has tried to delete versions that object lock protects, or to shorten their retention"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetobjectlockrefusals

      - alert: CopysetOpenIdProvider
        expr: sum by (job, way) (increase(copyset_role_sessions_total{result="failed"}[10m])) > 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "People or pods cannot assume roles, probably because an OpenID provider does not answer"
          runbook: /usr/share/doc/copyset/docs/operating/alerts.md#copysetopenidprovider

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

  # `npm run docs` generates these rules from src/contracts/admin/issue-codes.ts.
  - name: copyset-status
    rules:
# <!-- printed: rules -->
      - alert: CopysetDataLost
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="data.lost"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some objects have no intact copy."
          description: "Bring back a volume that has a copy, restore them from a backup, or run `copyset sync --force`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datalost

      - alert: CopysetDataSearching
        expr: max by (code, job) (copyset_issue{code="data.searching"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The store is searching for blocks that have lost copies."
          description: "Wait for the result."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datasearching

      - alert: CopysetDataNotCollected
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="data.not_collected"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Deleted data still occupies space."
          description: "Fix the cause that the message names."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datanot_collected

      - alert: CopysetDataMassDeletion
        expr: max by (code, job, bucket) (copyset_issue{code="data.mass_deletion"}) > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "A bucket has lost many of its objects."
          description: "Run `copyset undo`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datamass_deletion

      - alert: CopysetDataUndoIncomplete
        expr: max by (code, job, bucket) (copyset_issue{code="data.undo_incomplete"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "Some deletes cannot be undone."
          description: "Wait until these deletes are too old for an undo."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#dataundo_incomplete

      - alert: CopysetDataCheckpointsKept
        expr: max by (code, job, bucket) (copyset_issue{code="data.checkpoints_kept"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A rule cannot delete the old checkpoints of a run."
          description: "Remove the cause in the message."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datacheckpoints_kept

      - alert: CopysetDataCheckpointsResume
        expr: max by (code, job, bucket) (copyset_issue{code="data.checkpoints_resume"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A job of a run could not resume, or would lose more than its last save."
          description: "Commit the checkpoint from which it should resume, and let the job commit each save."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datacheckpoints_resume

      - alert: CopysetDataLifecycleBehind
        expr: max by (code, job, bucket) (copyset_issue{code="data.lifecycle_behind"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Lifecycle rules are not applied in time."
          description: "Remove the cause in the message."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#datalifecycle_behind

      - alert: CopysetBucketFewCopies
        expr: max by (code, job) (copyset_issue{code="bucket.few_copies"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Buckets have fewer copies than the failure domains allow, and nobody has chosen that."
          description: "Run `copyset bucket placement`, or set the option `replicas`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#bucketfew_copies

      - alert: CopysetBucketPublicAcls
        expr: max by (code, job) (copyset_issue{code="bucket.public_acls"}) > 0
        for: 1h
        labels: { severity: info }
        annotations:
          summary: "Buckets have no public access block, so an upload with a public ACL publishes its object."
          description: "Give each a public access block, with IgnorePublicAcls set to true or false."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#bucketpublic_acls

      - alert: CopysetVolumeOffline
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.offline"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A volume is missing, does not answer, or takes no writes."
          description: "Reconnect it. If its node has new disks, run `copyset node replace`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumeoffline

      - alert: CopysetVolumeFull
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.full"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A volume accepts no more data."
          description: "Free space on its disk, or add volumes."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumefull

      - alert: CopysetVolumeLost
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.lost"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The store has given up a volume."
          description: "Run `copyset volume replace` or `volume forget`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumelost

      - alert: CopysetVolumeWithheld
        expr: max by (code, job) (copyset_issue{code="volume.withheld"}) > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "A volume was used with another copy of the catalog, and is not opened."
          description: "Stop this store. Only if the other site is gone, run `copyset catalog take-volumes --other-site-is-gone`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumewithheld

      - alert: CopysetVolumeUnlisted
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.unlisted"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The catalog was restored from before a volume was added or replaced."
          description: "Run the `copyset volume replace` or `copyset volume add` that the message names."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumeunlisted

      - alert: CopysetVolumeTooFew
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.too_few"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "There are fewer failure domains than copies or fragments."
          description: "Run `copyset volume add`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumetoo_few

      - alert: CopysetVolumeCrowded
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.crowded"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "One node has too many fragments of a block."
          description: "Add a node, or run `copyset volume add`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumecrowded

      - alert: CopysetVolumeKindMissing
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.kind_missing"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "There are too few volumes of the kind that a bucket asks for."
          description: "Run `copyset volume add`, or change the placement of the bucket."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumekind_missing

      - alert: CopysetVolumeFailing
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.failing"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The errors of a disk keep growing."
          description: "Run `copyset volume replace`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumefailing

      - alert: CopysetVolumeSlow
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.slow"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A disk is much slower than the others."
          description: "Check it, or run `copyset volume drain`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumeslow

      - alert: CopysetVolumeUnbalanced
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="volume.unbalanced"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Data is not spread in proportion to capacity."
          description: "Run `copyset volume reweight`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumeunbalanced

      - alert: CopysetVolumeNoRoom
        expr: max by (code, job) (copyset_issue{code="volume.no_room"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Repair or other background work waits for space on a volume."
          description: "Add volumes, or delete data."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumeno_room

      - alert: CopysetVolumeFilling
        expr: max by (code, job) (copyset_issue{code="volume.filling"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A volume will be full within two weeks."
          description: "Add volumes, or delete data."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#volumefilling

      - alert: CopysetNodeDown
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.down"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A node with disks is down, or is still starting."
          description: "Start it, and wait until it is ready."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodedown

      - alert: CopysetNodeUnreachable
        expr: max by (code, job) (copyset_issue{code="node.unreachable"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A running node does not answer other nodes."
          description: "Repair the network."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodeunreachable

      - alert: CopysetNodeLost
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.lost"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The site has given up a node, or all its volumes are retired."
          description: "Start it, or run `copyset node forget`. If it is running, add or forget its volumes."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodelost

      - alert: CopysetNodeLeftOut
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.left_out"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node has been missing since the catalog was recovered."
          description: "Let it join again with a new invitation and `--force`, or run `copyset node replace`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodeleft_out

      - alert: CopysetNodeNotStarted
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.not_started"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A machine has joined and has the site's keys, but has not started."
          description: "Start it, or run `copyset node forget`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodenot_started

      - alert: CopysetNodeLabels
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.labels"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The configured zones or racks are not in force."
          description: "Correct the options zone and rack."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodelabels

      - alert: CopysetNodeClock
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.clock"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A node's clock is far from those of the others, so it is not ready."
          description: "Correct its clock."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodeclock

      - alert: CopysetNodeCloned
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.cloned"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node has a copy of the volumes of another node."
          description: "Stop the clone, and empty its disks."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodecloned

      - alert: CopysetNodeMemoryLow
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.memory_low"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The indexes and etcd will soon outgrow the memory of a server."
          description: "Add memory or nodes, or move the catalog to PostgreSQL."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodememory_low

      - alert: CopysetNodeSystemDiskLow
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.system_disk_low"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of a data directory is nearly full."
          description: "Free space or inodes on it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodesystem_disk_low

      - alert: CopysetNodeSystemDiskFull
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.system_disk_full"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of a data directory is full or read-only."
          description: "Free space on it, or mount it writable."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodesystem_disk_full

      - alert: CopysetNodeSettingsDiffer
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.settings_differ"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Nodes differ in options that belong to the site."
          description: "Give them the same values, and restart the nodes that you have changed."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodesettings_differ

      - alert: CopysetNodeUnencrypted
        expr: max by (code, job) (copyset_issue{code="node.unencrypted"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "A site sends objects over the network readable, and nobody has chosen that."
          description: "Set the options that the message names on every node, and restart the nodes one at a time."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodeunencrypted

      - alert: CopysetNodeSlow
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="node.slow"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node is much slower than the others."
          description: "Check its network, its CPU load and its disks."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#nodeslow

      - alert: CopysetClockAhead
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="clock.ahead"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The clock is far past the last recorded date, so only running time counts towards expiry and retention."
          description: "Correct the clock, or run `copyset clock confirm`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#clockahead

      - alert: CopysetClockBehind
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="clock.behind"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The clock is far before the last recorded date, so new objects get the later date."
          description: "Correct the clock, or run `copyset clock confirm`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#clockbehind

      - alert: CopysetCatalogReadOnly
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.read_only"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Too few journals work, so writes are rejected."
          description: "Bring back their disks, or run `copyset catalog accept-loss --yes`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogread_only

      - alert: CopysetCatalogDiskFull
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.disk_full"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk of the catalog, of its journals or of PostgreSQL is full."
          description: "Free space on that disk."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogdisk_full

      - alert: CopysetCatalogQuota
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.quota"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "etcd is close to its quota."
          description: "Run `copyset catalog migrate`. For an external etcd, you can also run `etcdctl defrag` or raise the quota."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogquota

      - alert: CopysetCatalogLarge
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.large"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The etcd that Copyset runs is a third full."
          description: "Run `copyset catalog migrate`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#cataloglarge

      - alert: CopysetCatalogMemberDown
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.member_down"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A server of the catalog's database does not answer."
          description: "Start it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogmember_down

      - alert: CopysetCatalogDamaged
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.damaged"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A record of the catalog is damaged, or the members of etcd differ and no majority agrees. No blocks are deleted."
          description: "Start all members, or restore the record. Then run `copyset catalog verify`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogdamaged

      - alert: CopysetCatalogMemberDamaged
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.member_damaged"}) > 0
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "A member of etcd has damaged records, and is not used."
          description: "Replace the member. A site that runs its own etcd does that by itself."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogmember_damaged

      - alert: CopysetCatalogSlowDisk
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.slow_disk"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of a member of etcd is slow or hangs."
          description: "Take other load off it, or replace it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogslow_disk

      - alert: CopysetCatalogForeignMember
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.foreign_member"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Another database, such as a restored copy, answers at an address of the catalog's database."
          description: "Stop it, and let that server join the real database again."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogforeign_member

      - alert: CopysetCatalogNoRedundancy
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.no_redundancy"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The failure of one server of the catalog's database stops the site."
          description: "Add nodes, members to an external etcd, or a synchronous standby to PostgreSQL."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogno_redundancy

      - alert: CopysetCatalogShortUrl
        expr: max by (code, job) (copyset_issue{code="catalog.short_url"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The option `catalog` of a node leaves out servers of the catalog's database."
          description: "Name all servers in the URL, and restart the node."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogshort_url

      - alert: CopysetCatalogOneJournal
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.one_journal"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The catalog has one journal, and data is in engines."
          description: "Run `copyset volume add`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogone_journal

      - alert: CopysetCatalogFewJournals
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.few_journals"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The catalog survives fewer lost disks than an erasure code does."
          description: "Run `copyset volume add`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogfew_journals

      - alert: CopysetCatalogJournalFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.journal_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A journal is missing, behind or damaged."
          description: "Make its disk work and give it space. The store then repairs the journal."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogjournal_failed

      - alert: CopysetCatalogOld
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.old"}) > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "The catalog is older than the volumes."
          description: "Start the store on the current catalog, or run `copyset catalog accept-old --yes`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogold

      - alert: CopysetCatalogCopyFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="catalog.copy_failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The copy of the catalog in a volume is outdated."
          description: "Repair that volume, or free space on it. If the copy is being written anew, wait."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#catalogcopy_failed

      - alert: CopysetSiteKeyNotReplaced
        expr: max by (code, job) (copyset_issue{code="site_key.not_replaced"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The site key is being replaced, and the old one still opens this node."
          description: "Enter the new key on every node, stop all nodes, and then start them."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#site_keynot_replaced

      - alert: CopysetRootKeyNotReplaced
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="root_key.not_replaced"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The root key is being replaced, and the old one still opens the site."
          description: "Stop all servers of the site, and then start them with the new root key."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#root_keynot_replaced

      - alert: CopysetRootKeyFewDisks
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="root_key.few_disks"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A machine has only two disks, so one of them alone can lose or reveal the root key."
          description: "Add a volume on a third disk. Or configure the root key of a single server, or add a node to a site."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#root_keyfew_disks

      - alert: CopysetRootKeyWellKnown
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="root_key.well_known"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The secret of the root key is well known, and other machines can reach the server."
          description: "Replace the root key."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#root_keywell_known

      - alert: CopysetRootKeyUnknown
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="root_key.unknown"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The root key was changed without being announced, so other access keys are refused."
          description: "Start the site with the previous root key. If that is lost, remove the refused keys and create them again."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#root_keyunknown

      - alert: CopysetEncryptionKeyMissing
        expr: max by (code, job) (copyset_issue{code="encryption.key_missing"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A server lacks a master key."
          description: "Give it the complete master key file."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#encryptionkey_missing

      - alert: CopysetEncryptionKeysFailed
        expr: max by (code, job) (copyset_issue{code="encryption.keys_failed"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The master key file or the key service cannot be used."
          description: "Repair it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#encryptionkeys_failed

      - alert: CopysetBackupFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last backup failed, or a backup is overdue."
          description: "Remove the cause that the message names, and run `copyset backup create`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupfailed

      - alert: CopysetBackupIncomplete
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.incomplete"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The last backup lacks objects that the store could not read."
          description: "Restore or delete them, and run `copyset backup create`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupincomplete

      - alert: CopysetBackupPartialReplica
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.partial_replica"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last backup was made while the site's copy of a replicated bucket may have lacked objects."
          description: "Run `copyset backup create` when the copy has caught up."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backuppartial_replica

      - alert: CopysetBackupDrillFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.drill_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last drill failed, or a drill is overdue."
          description: "Run `copyset backup verify`. If the backup is damaged, first run `copyset backup create`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupdrill_failed

      - alert: CopysetBackupKeyMissing
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.key_missing"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Some backups need a master key that the server lacks."
          description: "Put the key back into the master key file, or remove these snapshots."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupkey_missing

      - alert: CopysetBackupPruneFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.prune_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Old backups could not be removed."
          description: "Run `copyset backup prune`. If snapshots are damaged, first give them up with `copyset backup rm`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupprune_failed

      - alert: CopysetBackupOtherSeries
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.other_series"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The schedule does not prune, because another store has recently made a backup in the same repository."
          description: "Give the other store a backup-url of its own. If this store has replaced it, wait for a day."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupother_series

      - alert: CopysetBackupOldSeries
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.old_series"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "Another store's backups in the same repository are older than the whole retention."
          description: "If nobody needs them, run `copyset backup rm --series` and `copyset backup prune`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backupold_series

      - alert: CopysetBackupRestoreUnfinished
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="backup.restore_unfinished"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A restore is running or was interrupted."
          description: "Repeat `copyset backup restore`, or delete the unfinished bucket."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backuprestore_unfinished

      - alert: CopysetBackupRestoreIncomplete
        expr: max by (code, job, bucket) (copyset_issue{code="backup.restore_incomplete"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A restore has left objects out of a bucket."
          description: "Restore them from another snapshot. Then delete the bucket, or run `copyset bucket set --accept-missing`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#backuprestore_incomplete

      - alert: CopysetSiteUnreachable
        expr: max by (code, job, site) (copyset_issue{code="site.unreachable"}) > 0 unless on (job, site) copyset_issue{code=~"replication.home_unreachable|replication.standby_unreachable|replication.standby_not_ready"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Another site does not answer."
          description: "Bring it back. If its data is lost, run `copyset site invite --replace`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#siteunreachable

      - alert: CopysetSiteHomeUnreachable
        expr: max by (code, job, site) (copyset_issue{code="site.home_unreachable"}) > 0 unless on (job, site) copyset_issue{code=~"replication.home_unreachable|replication.standby_unreachable|replication.standby_not_ready"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The home of the group does not answer."
          description: "Bring it back, or run `copyset failover --from`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#sitehome_unreachable

      - alert: CopysetSiteFailedOver
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="site.failed_over"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A site is running, but other sites still have what they took over from it."
          description: "Run `copyset failback` there."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#sitefailed_over

      - alert: CopysetSiteDuplicate
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="site.duplicate"}) > 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "A site is running twice, with separate catalogs."
          description: "Send all clients to one side, run `copyset import` there, and then stop the other side."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#siteduplicate

      - alert: CopysetSiteRemoved
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="site.removed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "This site was removed from its group."
          description: "Run `copyset site leave`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#siteremoved

      - alert: CopysetSiteFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="site.failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "This node cannot listen for other sites, or cannot copy the access keys."
          description: "Remove the cause in the message."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#sitefailed

      - alert: CopysetSiteClock
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="site.clock"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of two sites differ."
          description: "Synchronize both with NTP."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#siteclock

      - alert: CopysetReplicationStopped
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.stopped"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A link between two sites has stopped."
          description: "Follow the message. The usual remedy is `copyset failback` or `copyset bucket rejoin`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationstopped

      - alert: CopysetReplicationBehind
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.behind"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A site or a target is more than 15 minutes behind."
          description: "Check the network and the bandwidth limit."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationbehind

      - alert: CopysetReplicationColdFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.cold_failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Another site may be unable to read its copies of cold objects."
          description: "Reconnect or replace the cold volumes of that site."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationcold_failed

      - alert: CopysetReplicationBacklogLarge
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.backlog_large"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The log or the tombstones that another site lacks are close to a limit."
          description: "Let that site catch up, remove it from the bucket, or raise the limit in the message."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationbacklog_large

      - alert: CopysetReplicationBacklogDropped
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.backlog_dropped"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The log or the tombstones that another site lacks were dropped."
          description: "Bring that site back. It scans the bucket, and its link says whether it must rejoin."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationbacklog_dropped

      - alert: CopysetReplicationHomeUnreachable
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.home_unreachable"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The home of a bucket does not answer."
          description: "Bring it back, or run `copyset failover --from`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationhome_unreachable

      - alert: CopysetReplicationHomeRestored
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.home_restored"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "This site was restored from an old copy, and serves no requests for a bucket."
          description: "Run `copyset failover --force` in the site whose copy should win."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationhome_restored

      - alert: CopysetReplicationStandbyUnreachable
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.standby_unreachable"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Writes fail, because the standby does not confirm them."
          description: "Bring it back, or run the command in the message, which accepts writes without it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationstandby_unreachable

      - alert: CopysetReplicationStandbyNotReady
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.standby_not_ready"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The standby may lack acknowledged writes."
          description: "If its site is down, do what `copyset status` advises. Otherwise let it catch up, or choose another standby."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationstandby_not_ready

      - alert: CopysetReplicationKeysDiffer
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.keys_differ"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "A site lacks encryption keys of the site whose standby it is."
          description: "Give both sites the same master key file and the same key service."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationkeys_differ

      - alert: CopysetReplicationUnprotected
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.unprotected"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A bucket in a protected pair of sites has no standby."
          description: "Fix the cause that the message names, or let the bucket opt out."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationunprotected

      - alert: CopysetReplicationDropped
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.dropped"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A copy is read-only, because the other sites of its bucket go on without it."
          description: "Add the site to the bucket again, or run `copyset bucket replicate --stop` in it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationdropped

      - alert: CopysetReplicationDiffers
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.differs"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A verification has found differences."
          description: "Run `copyset site verify --repair`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationdiffers

      - alert: CopysetReplicationUnverified
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.unverified"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "A verification between sites is overdue."
          description: "Run `copyset site verify`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationunverified

      - alert: CopysetReplicationSetAside
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="replication.set_aside"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A rejoin has set writes aside."
          description: "Copy the objects to an empty prefix with `copyset unreplicated --copy-to`, and then discard the writes."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationset_aside

      - alert: CopysetReplicationConflicts
        expr: max by (code, job, bucket) (copyset_issue{code="replication.conflicts"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Writes in different sites conflict."
          description: "Delete the version that you do not need, as the list of conflicts shows it."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#replicationconflicts

      - alert: CopysetArbiterFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="arbiter.failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The arbiter cannot be used."
          description: "Check its database, its address and its password."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#arbiterfailed

      - alert: CopysetArbiterDisagrees
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="arbiter.disagrees"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The arbiter has other roles for a bucket than this site."
          description: "Use one arbiter in all sites, and restore the contact between them."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#arbiterdisagrees

      - alert: CopysetTargetStopped
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="target.stopped"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A target accepts no copies, or is paused."
          description: "Remove the cause in the message."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#targetstopped

      - alert: CopysetTargetUncopied
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="target.uncopied"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Some objects cannot be copied to a target."
          description: "Remove the reasons or these objects, or let the target overwrite what is in their way."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#targetuncopied

      - alert: CopysetTargetPlainText
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="target.plain_text"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A target stores plain text from an encrypted bucket."
          description: "Add it again, so that it encrypts the copies, or with `--plain-text` to accept that."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#targetplain_text

      - alert: CopysetWebhookBehind
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="webhook.behind"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Events wait for a webhook."
          description: "Repair its receiver."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#webhookbehind

      - alert: CopysetWebhookMissedEvents
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="webhook.missed_events"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Events were dropped before a webhook received them."
          description: "Let its receiver list the buckets. The problem ends after a day."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#webhookmissed_events

      - alert: CopysetAuditUnread
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="audit.unread"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The audit log cannot be written, so audited changes will be refused."
          description: "Repair the program or the disk that takes the server's stderr."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#auditunread

      - alert: CopysetJobFailing
        expr: max by (code, job, background_job) (copyset_issue{code="job.failing"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A background job keeps failing, or makes no progress."
          description: "Remove the cause in the message. If the job hangs without one, restart its process."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#jobfailing

      - alert: CopysetCacheFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="cache.failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A server of a cache tier does not answer, or accepts no data."
          description: "Repair that server."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#cachefailed

      - alert: CopysetMirrorNoBucket
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="mirror.no_bucket"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The bucket for the mirror of a hub does not exist."
          description: "Run `copyset mb`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#mirrorno_bucket

      - alert: CopysetMirrorMixedNamespace
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="mirror.mixed_namespace"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A namespace has uploaded repositories, but its missing names are fetched from the upstream hub."
          description: "Decide with `copyset hub namespaces`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#mirrormixed_namespace

      - alert: CopysetMirrorTokenRejected
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="mirror.token_rejected"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The upstream hub does not accept the mirror's token, so only public repositories are fetched."
          description: "Write a new token into the file that hub-token-file names."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#mirrortoken_rejected

      - alert: CopysetMirrorTokenUnused
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="mirror.token_unused"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The mirror has a token, but no namespace for which to use it."
          description: "List the namespaces in the option hub-token-namespaces."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#mirrortoken_unused

      - alert: CopysetMirrorUpstreamFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="mirror.upstream_failed"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "The last request to the upstream hub failed."
          description: "Restore the access to that hub."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#mirrorupstream_failed

      - alert: CopysetEdgeBucketDeleted
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.bucket_deleted"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A bucket that an edge could read was deleted."
          description: "Change its buckets with `copyset edge set`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgebucket_deleted

      - alert: CopysetEdgeDisconnected
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.disconnected"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "An edge does not call this site."
          description: "Bring it back, or run `copyset edge rm`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgedisconnected

      - alert: CopysetEdgeWarmupUnmet
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.warmup_unmet"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "An edge cannot load all objects of a pin."
          description: "Remove the cause that the warning names, or run `copyset warmup --edge NAME --evict`."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgewarmup_unmet

      - alert: CopysetEdgeCacheFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.cache_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A machine of an edge cannot write to its disk."
          description: "Repair it, or lower the budget."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgecache_failed

      - alert: CopysetEdgeMemberSilent
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.member_silent"}) > 0
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "A member of a fleet does not call this site."
          description: "Bring it back, or wait ten minutes."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgemember_silent

      - alert: CopysetEdgeMemberSkipped
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.member_skipped"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A member of a fleet cannot reach another one, or got wrong bytes from it."
          description: "Check that machine, and the network between them."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgemember_skipped

      - alert: CopysetEdgeMemberDuplicate
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.member_duplicate"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Several machines of a fleet have one name."
          description: "Restart each under its own name."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgemember_duplicate

      - alert: CopysetEdgeFleetFull
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.fleet_full"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A fleet has 512 members, and lists no further ones."
          description: "Move some to a second edge."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgefleet_full

      - alert: CopysetEdgeRemoved
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.removed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "At an edge: its upstream has removed it."
          description: "Start it with a new token."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgeremoved

      - alert: CopysetEdgeUpstreamFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.upstream_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "At an edge: it gets no current data from its upstream."
          description: "Restore the link."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgeupstream_failed

      - alert: CopysetEdgeDiskFailed
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.disk_failed"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "At an edge: it cannot write to its disk."
          description: "Repair the disk, or lower the budget."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgedisk_failed

      - alert: CopysetEdgePinUnmet
        expr: max by (code, job, node, volume, member, site, target, webhook, edge) (copyset_issue{code="edge.pin_unmet"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "At an edge: pinned objects do not fit, or are encrypted."
          description: "Run `copyset warmup --evict`, or raise the budget."
          runbook: /usr/share/doc/copyset/docs/reference/status-codes.md#edgepin_unmet
# <!-- end -->
