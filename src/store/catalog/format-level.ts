/**
 * Reads and raises the store's format level. During a rolling upgrade, two releases share one store, and the operator
 * may still go back. A release therefore writes a format that its predecessor cannot read only if the store's *format
 * level* allows it.
 *
 * 1. Every node reports the highest level that it supports in its heartbeat.
 * 2. The operator raises the level. That succeeds only if all nodes support it, including those that are down.
 * 3. From then on, programs that do not support the level refuse to open the store.
 *
 * The sites of a group agree in the same way. Each reports what all its nodes support, and the level rises only if all
 * sites support it. The other sites then follow, and an older site cannot join. So code that stores a new format, or
 * sends it to another site, only has to check `readFormatLevel` first.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import { supportedFormatLevel } from '../../contracts/storage/format-level.ts';
import type { Expectation, Kv } from '../kv/kv.ts';
import { readSiteState } from './nodes.ts';
import { groupCodec, groupKey, type SiteEntry } from './records/group.ts';
import { leaseCodec, lockKeys } from './records/lease.ts';
import { readStore, storeCodec, storeKey } from './records/store-entry.ts';
import { absent, asRead, readRecord, unchanged } from './stored.ts';

export async function readFormatLevel(kv: Kv, options: CallOptions = {}): Promise<number> {
  return (await readStore(kv, options)).record.formatLevel ?? 0;
}

/** Rejects with `precondition_failed` while the store has a lower level. `what` is the subject of the message. */
export async function requireEnabledLevel(kv: Kv, level: number, what: string, options: CallOptions): Promise<void> {
  if ((await readFormatLevel(kv, options)) >= level) return;
  throw new CopysetError(
    'precondition_failed',
    `${what} needs format level ${level}; upgrade all nodes and sites, and then run \`copyset format enable\``,
  );
}

/** Returns the highest level that all nodes of this site support, including those that are down. */
export async function readSiteSupport(kv: Kv, options: CallOptions = {}): Promise<number> {
  const { nodes } = await readSiteState(kv, options);
  return Math.min(supportedFormatLevel, ...nodes.map(({ heartbeat }) => heartbeat.formatLevel ?? 0));
}

/** Returns the highest level that all nodes support, in this site and in the other sites of its group. */
export async function readAvailableLevel(kv: Kv, options: CallOptions = {}): Promise<number> {
  const { others } = await readOtherSites(kv, options);
  return Math.min(await readSiteSupport(kv, options), ...others.map(supportOf));
}

function supportOf({ formatLevel = 0 }: SiteEntry): number {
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
  );
}

type RaiseOptions = CallOptions & {
  /** Set this if another site has the level already. */
  readonly ignoresSites?: boolean;
};

/**
 * Does nothing if the store has this level already. Rejects with `precondition_failed` if a node or a site does not
 * support the level, and with `conflict` if one is joining.
 */
export async function raiseFormatLevel(
  kv: Kv,
  formatLevel: number,
  { ignoresSites = false, ...options }: RaiseOptions = {},
): Promise<void> {
  const store = await readStore(kv, options);
  if ((store.record.formatLevel ?? 0) >= formatLevel) return;
  // A node checks the level and takes its lease while it holds this lock.
  const lock = await kv.get(lockKeys.lease, options);
  const { nodes } = await readSiteState(kv, options);
  const older = nodes.filter(({ heartbeat }) => (heartbeat.formatLevel ?? 0) < formatLevel).map(({ name }) => name);
  const advice = 'Upgrade them, or remove them with `copyset node forget`.';
  if (older.length > 0)
    throw new CopysetError(
      'precondition_failed',
      `These nodes do not support format level ${formatLevel}: ${older.join(', ')}. ${advice}`,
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
