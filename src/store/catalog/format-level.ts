/**
 * During a rolling upgrade, two releases share one store, and the operator may still go back. A release therefore
 * writes a format that its predecessor cannot read only if the store's *format level* allows it.
 *
 * 1. Every node reports the highest level that it supports in its heartbeat.
 * 2. The operator raises the level. That succeeds only if all nodes support it, including those that are down. Only
 *    the replacement of the root key does not wait for those, because they may have been stolen.
 * 3. From then on, programs that do not support the level refuse to open the store.
 *
 * The sites of a group agree in the same way. Each reports what all its nodes support, and the level rises only if all
 * sites support it. The other sites then follow, and an older site cannot join. So a new format needs only a call of
 * `raiseFormatLevel` before its first use, whether it is stored or sent to another site.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { readSiteState } from './nodes.ts';
import { groupCodec, groupKey, type SiteEntry } from './records/group.ts';
import { leaseCodec, lockKeys } from './records/lease.ts';
import { type StoreEntry, storeCodec, storeKey } from './records/store-entry.ts';
import { absent, asRead, readRecord, type Stored, unchanged } from './stored.ts';

/** The highest level that this program can read and write. docs/formats/catalog.md says what each level allows. */
export const supportedFormatLevel = 6;

/** The level that groups of sites and replicated buckets need. */
export const groupFormatLevel = 2;

/** The level that object lock, encryption and event notifications need. */
export const featureFormatLevel = 3;

/** The level of safeguards that older programs would ignore, such as a replaced root key. */
export const safeguardFormatLevel = 4;

/** The level that erasure coding needs. Older programs would take fragments for damaged blocks. */
export const erasureFormatLevel = 5;

/** The level that checkpoint rules need. Older programs would let their bucket become multi-primary. */
export const checkpointFormatLevel = 5;

/** The level at which a quota may have several pages. Older programs would take their free space for used. */
export const quotaPagesFormatLevel = 6;

/** Call this before the first use of a feature that older programs would ignore. Rejects like `raiseFormatLevel`. */
export function allowFeatures(kv: Kv, options: RaiseOptions = {}): Promise<void> {
  return allowFormatLevel(kv, featureFormatLevel, options);
}

/** Works like `raiseFormatLevel`, but also accepts a catalog that has no record of a store. */
export async function allowFormatLevel(kv: Kv, formatLevel: number, options: RaiseOptions = {}): Promise<void> {
  // No program can open a catalog without this record, so it needs no protection from older ones.
  if ((await kv.get(storeKey, options)) !== undefined) await raiseFormatLevel(kv, formatLevel, options);
}

export async function readFormatLevel(kv: Kv, options: CallOptions = {}): Promise<number> {
  return (await readStore(kv, options)).record.formatLevel ?? 1;
}

/** Returns the highest level that all nodes of this site support, including those that are down. */
export async function readSiteSupport(kv: Kv, options: CallOptions = {}): Promise<number> {
  const { nodes } = await readSiteState(kv, options);
  return Math.min(supportedFormatLevel, ...nodes.map(({ heartbeat }) => heartbeat.formatLevel ?? 1));
}

/** Returns the highest level that all nodes support, in this site and in the other sites of its group. */
export async function readAvailableLevel(kv: Kv, options: CallOptions = {}): Promise<number> {
  const { others } = await readOtherSites(kv, options);
  return Math.min(await readSiteSupport(kv, options), ...others.map(supportOf));
}

/** A site that reports no level is known to support only what every member of a group does. */
function supportOf({ formatLevel = groupFormatLevel }: SiteEntry): number {
  return formatLevel;
}

async function readOtherSites(kv: Kv, options: CallOptions) {
  const stored = await readRecord(kv, groupCodec, groupKey, options);
  const members = stored?.record.sites.filter(({ isRemoved }) => isRemoved !== true) ?? [];
  const others = members.filter(({ id }) => id !== stored?.record.self);
  const isMember = others.length < members.length;
  return { others: isMember ? others : [], expectation: asRead(groupKey, stored) };
}

/** Throws `precondition_failed` unless all of these sites that have not been removed support the level. */
export function requireSiteSupport(sites: readonly SiteEntry[], formatLevel: number): void {
  const older = sites
    .filter((site) => site.isRemoved !== true && supportOf(site) < formatLevel)
    .map(({ name }) => name);
  if (older.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `These sites do not support format level ${formatLevel}: ${older.join(', ')}. Upgrade all their nodes, or remove ` +
      'them with `copyset site rm`.',
    { details: { what: 'format_level' } },
  );
}

export function refuseNewerLevel({ formatLevel = 1 }: StoreEntry): void {
  if (formatLevel <= supportedFormatLevel) return;
  const problem = `the store has format level ${formatLevel}; this program supports levels up to`;
  throw new CopysetError('format.unknown_version', `${problem} ${supportedFormatLevel}`);
}

export type RaiseOptions = CallOptions & {
  /** A node that is down and does not support the level cannot start again until it is upgraded. */
  readonly ignoresDownNodes?: boolean;
  /** Set this if another site has the level already, or if the change must not wait for other sites. */
  readonly ignoresSites?: boolean;
};

/**
 * Does nothing if the store has this level already. Rejects with `precondition_failed` if a node or a site does not
 * support the level, and with `conflict` if one is joining.
 */
export async function raiseFormatLevel(
  kv: Kv,
  formatLevel: number,
  { ignoresDownNodes = false, ignoresSites = false, ...options }: RaiseOptions = {},
): Promise<void> {
  const store = await readStore(kv, options);
  if ((store.record.formatLevel ?? 1) >= formatLevel) return;
  // A node checks the level and takes its lease while it holds this lock.
  const lock = await kv.get(lockKeys.lease, options);
  const { nodes } = await readSiteState(kv, options);
  const older = nodes
    .filter(({ isLive, heartbeat }) => (isLive || !ignoresDownNodes) && (heartbeat.formatLevel ?? 1) < formatLevel)
    .map(({ name }) => name);
  const otherwise = ignoresDownNodes
    ? 'stop them and wait until `copyset node ls` shows them as down'
    : 'remove them with `copyset node forget`';
  if (older.length > 0)
    throw new CopysetError(
      'precondition_failed',
      `These nodes do not support format level ${formatLevel}: ${older.join(', ')}. Upgrade them, or ${otherwise}.`,
      { details: { what: 'format_level' } },
    );
  const group = ignoresSites ? undefined : await readOtherSites(kv, options);
  requireSiteSupport(group?.others ?? [], formatLevel);
  const sameLock: Expectation = lock === undefined ? absent(lockKeys.lease) : { kind: 'value', ...lock };
  const put = [{ key: storeKey, value: storeCodec.encode({ ...store.record, formatLevel }) }];
  const isFree = lock === undefined || leaseCodec.decode(lock.value).isReleased === true;
  const expect = [unchanged(store), sameLock, ...(group === undefined ? [] : [group.expectation])];
  if (isFree && (await kv.commit({ expect, put }, options)).committed) return;
  // Another request may have raised the level at the same time.
  if ((await readFormatLevel(kv, options)) >= formatLevel) return;
  throw new CopysetError('conflict', 'A node or a site is joining. Try again when it is up.');
}

export async function readStore(kv: Kv, options: CallOptions): Promise<Stored<StoreEntry>> {
  const store = await readRecord(kv, storeCodec, storeKey, options);
  if (store === undefined) throw new CopysetError('catalog.damaged', 'the catalog has no record of the store');
  return store;
}
