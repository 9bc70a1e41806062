/** Says for each code of an issue where the console solves it. A new code does not compile without a row. */
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { IssueCode } from '../../../src/contracts/admin/issue-codes.ts';
import type { Issue, Subject } from '../../../src/contracts/admin/issues.ts';
import type { OperationName } from '../../../src/contracts/admin/operations.ts';
import { isUrl } from '../../../src/contracts/storage/volume-location.ts';

/** The link is shown only to a user who may call the operation that it `needs`. */
export type RemedyLink = { readonly label: string; readonly href: string; readonly needs: OperationName };

type Store = Pick<StoreStatus, 'group' | 'node' | 'nodes' | 'volumes'>;
type Remedy = (about: Subject, store: Store) => readonly RemedyLink[];

/** An issue can be about thousands of buckets. */
const maxBuckets = 3;

function link(label: string, needs: OperationName, path: string, query: Record<string, string> = {}): RemedyLink {
  const search = String(new URLSearchParams(query));
  return { label, needs, href: search === '' ? path : `${path}?${search}` };
}

function always(...links: readonly RemedyLink[]): Remedy {
  return () => links;
}

function perBucket(linkOf: (bucket: string) => RemedyLink): Remedy {
  return ({ buckets = [] }) => buckets.slice(0, maxBuckets).map(linkOf);
}

/** A large site shows only some of its nodes, so the link also searches for the node. */
function onStorage(label: string, needs: OperationName, node: string | undefined, query: Record<string, string>) {
  return link(label, needs, '/storage', { ...query, ...(node !== undefined && { search: node }) });
}

/** Any node can let another one use the new disks at the paths of its former ones. */
export function newDisksOf(node: string): RemedyLink {
  return onStorage(`Use the new disk of node ${node}`, 'replaceNode', node, {
    action: `replace-node:${node}`,
    by: node,
  });
}

const volumeVerbs = { drain: 'Drain', retire: 'Retire', replace: 'Replace', forget: 'Forget' } as const;

function onVolume(...verbs: readonly (keyof typeof volumeVerbs)[]): Remedy {
  return (about, store) => {
    const volume = store.volumes.find(({ id }) => id === about.volume);
    if (volume === undefined) return [];
    const { id, name, node, path, state } = volume;
    const isElsewhere = node !== undefined && node !== store.node && !isUrl(path);
    const isNodeUp = store.nodes?.some((each) => each.name === node && each.state === 'up');
    return verbs.flatMap((verb) => {
      if (verb === 'replace' && isElsewhere) return isNodeUp && state !== 'active' ? newDisksOf(node) : [];
      return onStorage(`${volumeVerbs[verb]} volume ${name}`, `${verb}Volume`, node, { action: `${verb}:${id}` });
    });
  };
}

const replaceNode: Remedy = ({ node }) =>
  node === undefined
    ? []
    : [onStorage(`Replace node ${node}`, 'replaceNode', node, { action: `replace-node:${node}` })];

const forgetNode: Remedy = ({ node }, { nodes }) =>
  nodes?.some(({ name, state }) => name === node && state === 'down')
    ? [onStorage(`Forget node ${node}`, 'forgetNode', node, { action: `forget-node:${node}` })]
    : [];

const giveUpNode: Remedy = (about, store) => [...replaceNode(about, store), ...forgetNode(about, store)];

const addVolume = always(link('Add a volume', 'addVolume', '/storage', { action: 'add' }));
const reweight: Remedy = (_, { volumes }) =>
  volumes
    .filter(({ state, isWeightChosen }) => state === 'active' && !isWeightChosen)
    .slice(0, 1)
    .map(({ id, node }) => onStorage('Change the weights', 'reweightVolumes', node, { action: `weight:${id}` }));

const backUp = link('Back up now', 'createBackup', '/backups', { action: 'create' });
const snapshots = link('Show the snapshots', 'listBackups', '/backups');
const acceptMissing = perBucket((name) =>
  link(`Keep ${name} as it is`, 'setBucket', '/backups', { action: `accept-missing:${name}` }),
);
const settings = perBucket((name) => link(`Open the settings of ${name}`, 'listBuckets', `/buckets/${name}/settings`));
const objects = perBucket((name) => link(`Open bucket ${name}`, 'listBuckets', `/objects/${name}`));

/** Which of its actions is right depends on the roles, and the page offers only those. */
const sites = always(link('Show the sites and their actions', 'status', '/sites'));
const verifySites = always(link('Verify the sites', 'verifySites', '/sites', { action: 'verify' }));
const takeOver: Remedy = ({ site }) =>
  site === undefined
    ? []
    : [link(`Take over from site ${site}`, 'failOver', '/sites', { action: `take-over:${site}` })];

/** The remedy is to wait, to change a machine or its configuration, or a command that the console does not have. */
const outside: Remedy = () => [];

const remedies: Readonly<Record<IssueCode, Remedy>> = {
  'data.lost': always(snapshots),
  'data.searching': outside,
  'data.not_collected': outside,
  'data.mass_deletion': perBucket((name) =>
    link(`Undo the deletes in ${name}`, 'undoDeletes', '/sites', { action: `undo:${name}` }),
  ),
  'data.undo_incomplete': outside,
  'data.checkpoints_kept': objects,
  'data.checkpoints_resume': objects,
  'data.lifecycle_behind': settings,
  'bucket.few_copies': settings,
  'bucket.public_acls': settings,
  'volume.offline': onVolume('replace', 'retire'),
  'volume.full': addVolume,
  'volume.lost': onVolume('replace', 'forget'),
  'volume.withheld': outside,
  'volume.unlisted': outside,
  'volume.too_few': addVolume,
  'volume.crowded': addVolume,
  'volume.kind_missing': addVolume,
  'volume.failing': onVolume('replace', 'drain'),
  'volume.slow': onVolume('drain'),
  'volume.unbalanced': reweight,
  'volume.no_room': addVolume,
  'volume.filling': addVolume,
  'node.down': giveUpNode,
  'node.unreachable': outside,
  'node.lost': giveUpNode,
  'node.left_out': replaceNode,
  'node.not_started': forgetNode,
  'node.labels': outside,
  'node.clock': outside,
  'node.cloned': outside,
  'node.memory_low': outside,
  'node.system_disk_low': outside,
  'node.system_disk_full': outside,
  'node.settings_differ': outside,
  'node.unencrypted': outside,
  'node.slow': outside,
  'clock.ahead': outside,
  'clock.behind': outside,
  'catalog.read_only': outside,
  'catalog.disk_full': outside,
  'catalog.quota': outside,
  'catalog.large': outside,
  'catalog.member_down': outside,
  'catalog.damaged': outside,
  'catalog.member_damaged': outside,
  'catalog.slow_disk': outside,
  'catalog.foreign_member': outside,
  'catalog.no_redundancy': outside,
  'catalog.short_url': outside,
  'catalog.one_journal': addVolume,
  'catalog.few_journals': addVolume,
  'catalog.journal_failed': onVolume('replace'),
  'catalog.old': outside,
  'catalog.copy_failed': outside,
  'site_key.not_replaced': outside,
  'root_key.not_replaced': outside,
  'root_key.few_disks': addVolume,
  'root_key.well_known': outside,
  'root_key.unknown': always(link('Show the access keys', 'listKeys', '/access')),
  'encryption.key_missing': outside,
  'encryption.keys_failed': outside,
  'backup.failed': always(backUp),
  'backup.incomplete': always(snapshots, backUp),
  'backup.partial_replica': always(backUp),
  'backup.drill_failed': always(backUp, snapshots),
  'backup.key_missing': always(snapshots),
  'backup.prune_failed': always(link('Prune the snapshots', 'pruneBackups', '/backups', { action: 'prune' })),
  'backup.other_series': outside,
  'backup.old_series': outside,
  'backup.restore_unfinished': always(snapshots),
  'backup.restore_incomplete': (about, store) => [snapshots, ...acceptMissing(about, store)],
  'site.unreachable': sites,
  'site.home_unreachable': takeOver,
  'site.failed_over': ({ site }, { group }) =>
    site === group?.self ? [link('Fail back', 'failBack', '/sites', { action: 'failback' })] : [],
  'site.duplicate': outside,
  'site.removed': sites,
  'site.failed': outside,
  'site.clock': outside,
  'replication.stopped': sites,
  'replication.behind': sites,
  'replication.cold_failed': outside,
  'replication.backlog_large': sites,
  'replication.backlog_dropped': outside,
  'replication.home_unreachable': takeOver,
  // The remedy is in another site. A failover in this one would give up the newer changes.
  'replication.home_restored': outside,
  'replication.standby_unreachable': sites,
  'replication.standby_not_ready': sites,
  'replication.keys_differ': outside,
  'replication.unprotected': sites,
  'replication.dropped': perBucket((name) =>
    link(`Make ${name} independent`, 'stopReplicating', '/sites', { action: `independent:${name}` }),
  ),
  'replication.differs': verifySites,
  'replication.unverified': verifySites,
  'replication.set_aside': sites,
  'replication.conflicts': sites,
  'arbiter.failed': outside,
  'arbiter.disagrees': outside,
  'target.stopped': sites,
  'target.uncopied': outside,
  'target.plain_text': outside,
  'webhook.behind': outside,
  'webhook.missed_events': outside,
  'audit.unread': outside,
  'job.failing': outside,
  'cache.failed': outside,
  'mirror.no_bucket': always(link('Create the bucket', 'createBucket', '/objects')),
  'mirror.mixed_namespace': outside,
  'mirror.token_rejected': outside,
  'mirror.token_unused': outside,
  'mirror.upstream_failed': outside,
  'edge.bucket_deleted': outside,
  'edge.disconnected': ({ edge }) => [
    link(`Remove edge ${edge}`, 'removeEdge', '/sites', { action: `remove-edge:${edge}` }),
  ],
  'edge.warmup_unmet': sites,
  'edge.cache_failed': outside,
  'edge.member_silent': outside,
  'edge.member_skipped': outside,
  'edge.member_duplicate': outside,
  'edge.fleet_full': outside,
  'edge.removed': outside,
  'edge.upstream_failed': outside,
  'edge.disk_failed': outside,
  'edge.pin_unmet': outside,
};

/** A node of a newer version may report a code that this one does not know. */
export function remediesOf({ code, about }: Issue, store: Store): readonly RemedyLink[] {
  return Object.hasOwn(remedies, code) ? remedies[code](about, store) : [];
}
