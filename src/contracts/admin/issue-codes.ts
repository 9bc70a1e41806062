/**
 * The codes of the problems and warnings in `status`. There is one code for each remedy. Scripts depend on the codes,
 * so a code is never renamed or given another meaning. `npm run docs` generates an alert rule and a runbook for each
 * row, and test/api/admin/issue-codes.test.ts demands a test of each remedy.
 */

/** A problem makes `copyset status` fail. A warning needs attention soon, but is not a failure. */
export type Severity = 'problem' | 'warning';

/** The labels of the gauge `copyset_issue` that say what an issue is about. */
export type SubjectLabel =
  'node' | 'volume' | 'member' | 'site' | 'target' | 'webhook' | 'edge' | 'background_job' | 'bucket';

type Alerting = {
  /** The severity of the alert. */
  readonly alert: 'critical' | 'warning' | 'info';
  /** How long the issue must last before the alert fires. */
  readonly after: `${number}${'m' | 'h'}`;
  /**
   * Each value of these labels has an alert of its own. Leave a label out if one cause affects many subjects, or if
   * the subject is only an example, because an alert starts over when a label changes.
   */
  readonly per: readonly SubjectLabel[];
  /** The alert stays silent while one of these codes is reported about the same subject. */
  readonly unless?: readonly string[];
  /** The page in docs/operating that says more. */
  readonly see?: string;
};

const usually: Alerting = {
  alert: 'warning',
  after: '15m',
  per: ['node', 'volume', 'member', 'site', 'target', 'webhook', 'edge'],
};

const row = (severity: Severity) => (meaning: string, remedy: string, alerting?: Partial<Alerting>) => ({
  severity,
  meaning,
  remedy,
  ...usually,
  ...alerting,
});
const problem = row('problem');
const warning = row('warning');

/** A node that does not read the whole status knows that a site is silent, but not which roles that site has. */
const outagesOfRoles = [
  'replication.home_unreachable',
  'replication.standby_unreachable',
  'replication.standby_not_ready',
];

export const issueCodes = {
  'data.lost': problem(
    'Some objects have no intact copy.',
    'Bring back a volume that has a copy, restore them from a backup, or run `copyset sync --force`.',
    { alert: 'critical', after: '1m', see: 'replace-a-disk.md' },
  ),
  'data.searching': problem('The store is searching for blocks that have lost copies.', 'Wait for the result.', {
    per: [],
  }),
  'data.not_collected': problem('Deleted data still occupies space.', 'Fix the cause that the message names.'),
  'data.mass_deletion': problem('A bucket has lost many of its objects.', 'Run `copyset undo`.', {
    alert: 'critical',
    after: '0m',
    per: ['bucket'],
    see: 'undo.md',
  }),
  'data.undo_incomplete': warning(
    'Some deletes cannot be undone.',
    'Wait until these deletes are too old for an undo.',
    { alert: 'info', per: ['bucket'], see: 'undo.md' },
  ),
  'data.checkpoints_kept': warning(
    'A rule cannot delete the old checkpoints of a run.',
    'Remove the cause in the message.',
    { after: '30m', per: ['bucket'], see: '../checkpoints.md' },
  ),
  'data.checkpoints_resume': warning(
    'A job of a run could not resume, or would lose more than its last save.',
    'Commit the checkpoint from which it should resume, and let the job commit each save.',
    { after: '30m', per: ['bucket'], see: '../checkpoints.md' },
  ),
  'data.lifecycle_behind': warning('Lifecycle rules are not applied in time.', 'Remove the cause in the message.', {
    after: '30m',
    per: ['bucket'],
    see: 'lifecycle.md',
  }),

  'bucket.few_copies': warning(
    'Buckets have fewer copies than the failure domains allow, and nobody has chosen that.',
    'Run `copyset bucket placement`, or set the option `replicas`.',
    { after: '1h', per: [], see: 'replace-a-disk.md#more-disks-more-copies' },
  ),
  'bucket.public_acls': warning(
    'Buckets have no public access block, so an upload with a public ACL publishes its object.',
    'Give each a public access block, with IgnorePublicAcls set to true or false.',
    { alert: 'info', after: '1h', per: [], see: 'access-keys.md#public-objects' },
  ),
  'volume.offline': problem(
    'A volume is missing, does not answer, or takes no writes.',
    'Reconnect it. If its node has new disks, run `copyset node replace`.',
    { after: '5m', see: 'replace-a-disk.md' },
  ),
  'volume.full': problem('A volume accepts no more data.', 'Free space on its disk, or add volumes.', {
    after: '5m',
    see: 'replace-a-disk.md#add-a-disk',
  }),
  'volume.lost': problem('The store has given up a volume.', 'Run `copyset volume replace` or `volume forget`.', {
    after: '1m',
    see: 'replace-a-disk.md',
  }),
  'volume.withheld': problem(
    'A volume was used with another copy of the catalog, and is not opened.',
    'Stop this store. Only if the other site is gone, run `copyset catalog take-volumes --other-site-is-gone`.',
    { alert: 'critical', after: '0m', per: [], see: 'recover-the-catalog.md#volumes-in-s3-or-hdfs' },
  ),
  'volume.unlisted': problem(
    'The catalog was restored from before a volume was added or replaced.',
    'Run the `copyset volume replace` or `copyset volume add` that the message names.',
  ),
  'volume.too_few': problem('There are fewer failure domains than copies or fragments.', 'Run `copyset volume add`.'),
  'volume.crowded': warning('One node has too many fragments of a block.', 'Add a node, or run `copyset volume add`.'),
  'volume.kind_missing': problem(
    'There are too few volumes of the kind that a bucket asks for.',
    'Run `copyset volume add`, or change the placement of the bucket.',
  ),
  'volume.failing': warning('The errors of a disk keep growing.', 'Run `copyset volume replace`.', {
    after: '5m',
    see: 'monitor.md#a-disk-whose-errors-grow',
  }),
  'volume.slow': warning('A disk is much slower than the others.', 'Check it, or run `copyset volume drain`.', {
    see: 'monitor.md#a-slow-disk-or-node',
  }),
  'volume.unbalanced': warning('Data is not spread in proportion to capacity.', 'Run `copyset volume reweight`.', {
    after: '1h',
    see: 'unequal-disks.md',
  }),
  'volume.no_room': warning(
    'Repair or other background work waits for space on a volume.',
    'Add volumes, or delete data.',
    { after: '30m', per: [], see: 'unequal-disks.md#when-space-is-short' },
  ),
  'volume.filling': warning('A volume will be full within two weeks.', 'Add volumes, or delete data.', {
    after: '1h',
    per: [],
    see: 'monitor.md#space',
  }),

  'node.down': problem('A node with disks is down, or is still starting.', 'Start it, and wait until it is ready.', {
    after: '5m',
    see: 'change-nodes.md#when-a-node-is-down',
  }),
  'node.unreachable': problem('A running node does not answer other nodes.', 'Repair the network.', {
    after: '5m',
    per: [],
  }),
  'node.lost': problem(
    'The site has given up a node, or all its volumes are retired.',
    'Start it, or run `copyset node forget`. If it is running, add or forget its volumes.',
    { after: '1m', see: 'change-nodes.md#when-a-node-is-down' },
  ),
  'node.left_out': problem(
    'A node has been missing since the catalog was recovered.',
    'Let it join again with a new invitation and `--force`, or run `copyset node replace`.',
    { see: 'recover-the-catalog.md#recover-a-site' },
  ),
  'node.not_started': warning(
    "A machine has joined and has the site's keys, but has not started.",
    'Start it, or run `copyset node forget`.',
    { after: '1h' },
  ),
  'node.labels': problem('The configured zones or racks are not in force.', 'Correct the options zone and rack.'),
  'node.clock': problem("A node's clock is far from those of the others, so it is not ready.", 'Correct its clock.', {
    after: '2m',
    see: 'clocks.md#one-node-differs-from-the-others',
  }),
  'node.cloned': problem('A node has a copy of the volumes of another node.', 'Stop the clone, and empty its disks.'),
  'node.memory_low': warning(
    'The indexes and etcd will soon outgrow the memory of a server.',
    'Add memory or nodes, or move the catalog to PostgreSQL.',
    { see: 'limits.md#memory' },
  ),
  'node.system_disk_low': warning('The disk of a data directory is nearly full.', 'Free space or inodes on it.', {
    after: '5m',
    see: 'monitor.md#the-system-disk',
  }),
  'node.system_disk_full': problem(
    'The disk of a data directory is full or read-only.',
    'Free space on it, or mount it writable.',
    { after: '5m', see: 'monitor.md#the-system-disk' },
  ),
  'node.settings_differ': warning(
    'Nodes differ in options that belong to the site.',
    'Give them the same values, and restart the nodes that you have changed.',
    { after: '1h', see: 'change-nodes.md#settings-of-the-site' },
  ),
  'node.unencrypted': warning(
    'A site sends objects over the network readable, and nobody has chosen that.',
    'Set the options that the message names on every node, and restart the nodes one at a time.',
    { alert: 'info', per: [], see: 'configure.md#certificates-from-the-site' },
  ),
  'node.slow': warning('A node is much slower than the others.', 'Check its network, its CPU load and its disks.', {
    see: 'monitor.md#a-slow-disk-or-node',
  }),

  'clock.ahead': warning(
    'The clock is far past the last recorded date, so only running time counts towards expiry and retention.',
    'Correct the clock, or run `copyset clock confirm`.',
    { see: 'clocks.md#the-date-has-jumped-ahead' },
  ),
  'clock.behind': warning(
    'The clock is far before the last recorded date, so new objects get the later date.',
    'Correct the clock, or run `copyset clock confirm`.',
    { see: 'clocks.md' },
  ),

  'catalog.read_only': problem(
    'Too few journals work, so writes are rejected.',
    'Bring back their disks, or run `copyset catalog accept-loss --yes`.',
    { alert: 'critical', after: '1m' },
  ),
  'catalog.disk_full': problem(
    'The disk of the catalog, of its journals or of PostgreSQL is full.',
    'Free space on that disk.',
    { alert: 'critical', after: '1m' },
  ),
  'catalog.quota': problem(
    'etcd is close to its quota.',
    'Run `copyset catalog migrate`. For an external etcd, you can also run `etcdctl defrag` or raise the quota.',
    { alert: 'critical', after: '5m', see: 'databases.md#when-etcd-gets-full' },
  ),
  'catalog.large': warning('The etcd that Copyset runs is a third full.', 'Run `copyset catalog migrate`.', {
    after: '30m',
    see: 'setups.md#move-to-postgresql',
  }),
  'catalog.member_down': problem("A server of the catalog's database does not answer.", 'Start it.', { after: '5m' }),
  'catalog.damaged': problem(
    'A record of the catalog is damaged, or the members of etcd differ and no majority agrees. No blocks are deleted.',
    'Start all members, or restore the record. Then run `copyset catalog verify`.',
    { alert: 'critical', after: '2m', see: 'damaged-catalog.md' },
  ),
  'catalog.member_damaged': problem(
    'A member of etcd has damaged records, and is not used.',
    'Replace the member. A site that runs its own etcd does that by itself.',
    { after: '0m', see: 'damaged-catalog.md#a-damaged-member-of-etcd' },
  ),
  'catalog.slow_disk': problem(
    'The disk of a member of etcd is slow or hangs.',
    'Take other load off it, or replace it.',
    { after: '5m', see: 'catalog-members.md#a-slow-disk' },
  ),
  'catalog.foreign_member': problem(
    "Another database, such as a restored copy, answers at an address of the catalog's database.",
    'Stop it, and let that server join the real database again.',
    { alert: 'critical', after: '1m', see: 'databases.md#an-external-etcd' },
  ),
  'catalog.no_redundancy': warning(
    "The failure of one server of the catalog's database stops the site.",
    'Add nodes, members to an external etcd, or a synchronous standby to PostgreSQL.',
    { after: '30m', see: 'catalog-members.md' },
  ),
  'catalog.short_url': warning(
    "The option `catalog` of a node leaves out servers of the catalog's database.",
    'Name all servers in the URL, and restart the node.',
    { per: [] },
  ),
  'catalog.one_journal': problem('The catalog has one journal, and data is in engines.', 'Run `copyset volume add`.'),
  'catalog.few_journals': warning(
    'The catalog survives fewer lost disks than an erasure code does.',
    'Run `copyset volume add`.',
  ),
  'catalog.journal_failed': problem(
    'A journal is missing, behind or damaged.',
    'Make its disk work and give it space. The store then repairs the journal.',
  ),
  'catalog.old': problem(
    'The catalog is older than the volumes.',
    'Start the store on the current catalog, or run `copyset catalog accept-old --yes`.',
    { alert: 'critical', after: '0m', see: 'recover-the-catalog.md#an-old-catalog' },
  ),
  'catalog.copy_failed': problem(
    'The copy of the catalog in a volume is outdated.',
    'Repair that volume, or free space on it. If the copy is being written anew, wait.',
    { after: '5m', see: 'recover-the-catalog.md#from-a-storage-engine' },
  ),

  'site_key.not_replaced': problem(
    'The site key is being replaced, and the old one still opens this node.',
    'Enter the new key on every node, stop all nodes, and then start them.',
    { per: [], see: 'replace-secrets.md' },
  ),
  'root_key.not_replaced': problem(
    'The root key is being replaced, and the old one still opens the site.',
    'Stop all servers of the site, and then start them with the new root key.',
    { see: 'replace-secrets.md' },
  ),
  'root_key.few_disks': warning(
    'A machine has only two disks, so one of them alone can lose or reveal the root key.',
    'Add a volume on a third disk. Or configure the root key of a single server, or add a node to a site.',
    { see: 'access-keys.md#the-root-key' },
  ),
  'root_key.well_known': warning(
    'The secret of the root key is well known, and other machines can reach the server.',
    'Replace the root key.',
    { see: 'replace-secrets.md' },
  ),
  'root_key.unknown': problem(
    'The root key was changed without being announced, so other access keys are refused.',
    'Start the site with the previous root key. If that is lost, remove the refused keys and create them again.',
    { see: 'replace-secrets.md' },
  ),

  'encryption.key_missing': problem('A server lacks a master key.', 'Give it the complete master key file.', {
    alert: 'critical',
    after: '2m',
    per: [],
    see: 'encryption.md',
  }),
  'encryption.keys_failed': problem('The master key file or the key service cannot be used.', 'Repair it.', {
    alert: 'critical',
    after: '2m',
    per: [],
    see: 'encryption.md',
  }),

  'backup.failed': problem(
    'The last backup failed, or a backup is overdue.',
    'Remove the cause that the message names, and run `copyset backup create`.',
    { see: 'back-up.md' },
  ),
  'backup.incomplete': problem(
    'The last backup lacks objects that the store could not read.',
    'Restore or delete them, and run `copyset backup create`.',
    { after: '1m', see: 'back-up.md' },
  ),
  'backup.partial_replica': warning(
    "The last backup was made while the site's copy of a replicated bucket may have lacked objects.",
    'Run `copyset backup create` when the copy has caught up.',
  ),
  'backup.drill_failed': problem(
    'The last drill failed, or a drill is overdue.',
    'Run `copyset backup verify`. If the backup is damaged, first run `copyset backup create`.',
    { see: 'back-up.md' },
  ),
  'backup.key_missing': problem(
    'Some backups need a master key that the server lacks.',
    'Put the key back into the master key file, or remove these snapshots.',
    { after: '2m', see: 'back-up.md#keys-of-encrypted-objects' },
  ),
  'backup.prune_failed': problem(
    'Old backups could not be removed.',
    'Run `copyset backup prune`. If snapshots are damaged, first give them up with `copyset backup rm`.',
    { see: 'back-up.md' },
  ),
  'backup.other_series': warning(
    'The schedule does not prune, because another store has recently made a backup in the same repository.',
    'Give the other store a backup-url of its own. If this store has replaced it, wait for a day.',
    { see: 'back-up.md#several-stores' },
  ),
  'backup.old_series': warning(
    "Another store's backups in the same repository are older than the whole retention.",
    'If nobody needs them, run `copyset backup rm --series` and `copyset backup prune`.',
    { alert: 'info', see: 'back-up.md#several-stores' },
  ),
  'backup.restore_unfinished': problem(
    'A restore is running or was interrupted.',
    'Repeat `copyset backup restore`, or delete the unfinished bucket.',
    {
      after: '1h',
    },
  ),
  'backup.restore_incomplete': warning(
    'A restore has left objects out of a bucket.',
    'Restore them from another snapshot. Then delete the bucket, or run `copyset bucket set --accept-missing`.',
    { per: ['bucket'], see: 'back-up.md' },
  ),

  'site.unreachable': problem(
    'Another site does not answer.',
    'Bring it back. If its data is lost, run `copyset site invite --replace`.',
    { after: '5m', per: ['site'], unless: outagesOfRoles, see: 'failover.md#a-site-is-down' },
  ),
  'site.home_unreachable': problem(
    'The home of the group does not answer.',
    'Bring it back, or run `copyset failover --from`.',
    { after: '5m', per: ['site'], unless: outagesOfRoles, see: 'failover.md#a-site-is-down' },
  ),
  'site.failed_over': warning(
    'A site is running, but other sites still have what they took over from it.',
    'Run `copyset failback` there.',
    { see: 'failover.md#the-return' },
  ),
  'site.duplicate': problem(
    'A site is running twice, with separate catalogs.',
    'Send all clients to one side, run `copyset import` there, and then stop the other side.',
    { alert: 'critical', after: '0m', see: 'second-site.md#keep-one-side' },
  ),
  'site.removed': problem('This site was removed from its group.', 'Run `copyset site leave`.'),
  'site.failed': problem(
    'This node cannot listen for other sites, or cannot copy the access keys.',
    'Remove the cause in the message.',
  ),
  'site.clock': problem('The clocks of two sites differ.', 'Synchronize both with NTP.', { after: '10m' }),

  'replication.stopped': problem(
    'A link between two sites has stopped.',
    'Follow the message. The usual remedy is `copyset failback` or `copyset bucket rejoin`.',
    { alert: 'critical', after: '1m', see: 'sites.md#rejoin-a-bucket' },
  ),
  'replication.behind': problem(
    'A site or a target is more than 15 minutes behind.',
    'Check the network and the bandwidth limit.',
    { after: '5m', see: 'sites.md#limit-the-bandwidth' },
  ),
  'replication.cold_failed': problem(
    'Another site may be unable to read its copies of cold objects.',
    'Reconnect or replace the cold volumes of that site.',
    { after: '5m', see: 'cold-placement.md#sites-backups-and-forks' },
  ),
  'replication.backlog_large': warning(
    'The log or the tombstones that another site lacks are close to a limit.',
    'Let that site catch up, remove it from the bucket, or raise the limit in the message.',
    { after: '2m', see: 'sites.md#space-in-the-catalog' },
  ),
  'replication.backlog_dropped': warning(
    'The log or the tombstones that another site lacks were dropped.',
    'Bring that site back. It scans the bucket, and its link says whether it must rejoin.',
    { after: '2m', see: 'sites.md#space-in-the-catalog' },
  ),
  'replication.home_unreachable': problem(
    'The home of a bucket does not answer.',
    'Bring it back, or run `copyset failover --from`.',
    { alert: 'critical', after: '5m', see: 'failover.md#a-site-is-down' },
  ),
  'replication.home_restored': problem(
    'This site was restored from an old copy, and serves no requests for a bucket.',
    'Run `copyset failover --force` in the site whose copy should win.',
    { alert: 'critical', after: '1m', see: 'failover.md#a-home-that-was-restored-from-an-old-copy' },
  ),
  'replication.standby_unreachable': problem(
    'Writes fail, because the standby does not confirm them.',
    'Bring it back, or run the command in the message, which accepts writes without it.',
    { alert: 'critical', after: '2m', see: 'failover.md#a-site-is-down' },
  ),
  'replication.standby_not_ready': problem(
    'The standby may lack acknowledged writes.',
    'If its site is down, do what `copyset status` advises. Otherwise let it catch up, or choose another standby.',
    { alert: 'critical', after: '2m', see: 'protect-a-pair.md#what-happens-by-itself' },
  ),
  'replication.keys_differ': problem(
    'A site lacks encryption keys of the site whose standby it is.',
    'Give both sites the same master key file and the same key service.',
    { alert: 'critical', after: '2m', see: 'encryption.md#nodes-sites-and-restores' },
  ),
  'replication.unprotected': problem(
    'A bucket in a protected pair of sites has no standby.',
    'Fix the cause that the message names, or let the bucket opt out.',
    { alert: 'critical', after: '5m', see: 'protect-a-pair.md#new-and-deleted-buckets' },
  ),
  'replication.dropped': problem(
    'A copy is read-only, because the other sites of its bucket go on without it.',
    'Add the site to the bucket again, or run `copyset bucket replicate --stop` in it.',
    { after: '5m', see: 'sites.md#end-the-replication-of-a-bucket' },
  ),
  'replication.differs': problem('A verification has found differences.', 'Run `copyset site verify --repair`.', {
    alert: 'critical',
    after: '5m',
    see: 'verify-sites.md',
  }),
  'replication.unverified': warning('A verification between sites is overdue.', 'Run `copyset site verify`.', {
    after: '30m',
    see: 'verify-sites.md#the-schedule',
  }),
  'replication.set_aside': warning(
    'A rejoin has set writes aside.',
    'Copy the objects to an empty prefix with `copyset unreplicated --copy-to`, and then discard the writes.',
    { after: '5m', see: 'sites.md#writes-that-were-set-aside' },
  ),
  'replication.conflicts': warning(
    'Writes in different sites conflict.',
    'Delete the version that you do not need, as the list of conflicts shows it.',
    { after: '10m', per: ['bucket'], see: 'multi-primary.md#conflicts' },
  ),

  'arbiter.failed': problem('The arbiter cannot be used.', 'Check its database, its address and its password.', {
    after: '5m',
    see: 'protect-a-pair.md#the-arbiter',
  }),
  'arbiter.disagrees': problem(
    'The arbiter has other roles for a bucket than this site.',
    'Use one arbiter in all sites, and restore the contact between them.',
  ),

  'target.stopped': problem('A target accepts no copies, or is paused.', 'Remove the cause in the message.', {
    after: '5m',
    see: 'targets.md',
  }),
  'target.uncopied': problem(
    'Some objects cannot be copied to a target.',
    'Remove the reasons or these objects, or let the target overwrite what is in their way.',
    { see: 'targets.md#how-far-it-has-come' },
  ),
  'target.plain_text': warning(
    'A target stores plain text from an encrypted bucket.',
    'Add it again, so that it encrypts the copies, or with `--plain-text` to accept that.',
    { see: 'targets.md#encrypted-objects' },
  ),
  'webhook.behind': problem('Events wait for a webhook.', 'Repair its receiver.', { after: '5m', see: 'events.md' }),
  'webhook.missed_events': problem(
    'Events were dropped before a webhook received them.',
    'Let its receiver list the buckets. The problem ends after a day.',
    { after: '1m', see: 'events.md' },
  ),
  'audit.unread': warning(
    'The audit log cannot be written, so audited changes will be refused.',
    "Repair the program or the disk that takes the server's stderr.",
    { after: '1m', see: 'audit-log.md#if-the-log-is-not-read' },
  ),
  'job.failing': warning(
    'A background job keeps failing, or makes no progress.',
    'Remove the cause in the message. If the job hangs without one, restart its process.',
    { per: ['background_job'], see: 'monitor.md#background-jobs' },
  ),
  'cache.failed': warning('A server of a cache tier does not answer, or accepts no data.', 'Repair that server.', {
    see: 'cache.md',
  }),
  'mirror.no_bucket': warning('The bucket for the mirror of a hub does not exist.', 'Run `copyset mb`.'),
  'mirror.mixed_namespace': warning(
    'A namespace has uploaded repositories, but its missing names are fetched from the upstream hub.',
    'Decide with `copyset hub namespaces`.',
  ),
  'mirror.token_rejected': warning(
    "The upstream hub does not accept the mirror's token, so only public repositories are fetched.",
    'Write a new token into the file that hub-token-file names.',
    { see: 'hub.md#mirror-huggingfaceco' },
  ),
  'mirror.token_unused': warning(
    'The mirror has a token, but no namespace for which to use it.',
    'List the namespaces in the option hub-token-namespaces.',
  ),
  'mirror.upstream_failed': warning('The last request to the upstream hub failed.', 'Restore the access to that hub.', {
    alert: 'info',
    see: 'hub.md#mirror-huggingfaceco',
  }),

  'edge.bucket_deleted': warning(
    'A bucket that an edge could read was deleted.',
    'Change its buckets with `copyset edge set`.',
  ),
  'edge.disconnected': warning('An edge does not call this site.', 'Bring it back, or run `copyset edge rm`.', {
    see: 'edges.md',
  }),
  'edge.warmup_unmet': warning(
    'An edge cannot load all objects of a pin.',
    'Remove the cause that the warning names, or run `copyset warmup --edge NAME --evict`.',
  ),
  'edge.cache_failed': warning('A machine of an edge cannot write to its disk.', 'Repair it, or lower the budget.'),
  'edge.member_silent': warning('A member of a fleet does not call this site.', 'Bring it back, or wait ten minutes.', {
    alert: 'info',
    see: 'fleets.md',
  }),
  'edge.member_skipped': warning(
    'A member of a fleet cannot reach another one, or got wrong bytes from it.',
    'Check that machine, and the network between them.',
    { see: 'fleets.md' },
  ),
  'edge.member_duplicate': warning('Several machines of a fleet have one name.', 'Restart each under its own name.'),
  'edge.fleet_full': warning('A fleet has 512 members, and lists no further ones.', 'Move some to a second edge.'),
  'edge.removed': problem('At an edge: its upstream has removed it.', 'Start it with a new token.'),
  'edge.upstream_failed': problem('At an edge: it gets no current data from its upstream.', 'Restore the link.'),
  'edge.disk_failed': problem('At an edge: it cannot write to its disk.', 'Repair the disk, or lower the budget.'),
  'edge.pin_unmet': problem(
    'At an edge: pinned objects do not fit, or are encrypted.',
    'Run `copyset warmup --evict`, or raise the budget.',
  ),
} as const;

export type IssueCode = keyof typeof issueCodes;
