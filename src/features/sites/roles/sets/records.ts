/** Reads and changes what this site knows of the failover sets that it shares with another site. */
import { assert } from '../../../../base/assert.ts';
import type { CallOptions } from '../../../../base/async/abort.ts';
import { memoize } from '../../../../base/collections/memoize.ts';
import { CopysetError } from '../../../../base/errors.ts';
import type { BucketRecord } from '../../../../store/catalog/records/bucket.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { asRead, readRecord, transact } from '../../../../store/catalog/stored.ts';
import type { Expectation, Kv } from '../../../../store/kv/kv.ts';
import { type SetsRecord, setsCodec, setsKey } from '../../group/failover-sets.ts';
import type { GroupView } from '../../peers.ts';
import { activeOf, type SetName, setOf } from '../../protocol/core/sets.ts';
import type { SiteDependencies } from '../../protocol/dependencies.ts';

/** A commit that rests on the record must expect `unchanged`. */
export type Sets = { readonly record: SetsRecord; readonly unchanged: Expectation };

/** This site, and another one with which it shares failover sets. */
export type Sides = { readonly deps: SiteDependencies; readonly group: GroupView; readonly site: string };

export type Pair = { readonly partner: string; readonly isActive: boolean; readonly sets: Sets };

/** A site may have lost its record, so only the arbiter can tell that a set without one is released. */
const unknown: SetsRecord = { state: 'releasing', count: 0, heardCount: 0, term: 0 };

export async function readSets(kv: Kv, site: string, options: CallOptions): Promise<Sets> {
  const key = setsKey(site);
  const stored = await readRecord(kv, setsCodec, key, options);
  return { record: stored?.record ?? unknown, unchanged: asRead(key, stored) };
}

/** Commits the fields that `plan` returns. Resolves with the record as it is afterwards, and whether it has changed. */
export function changeSets(
  { deps, site }: Pick<Sides, 'deps' | 'site'>,
  plan: (own: SetsRecord) => Partial<SetsRecord> | undefined | false,
  options: CallOptions,
): Promise<{ readonly record: SetsRecord; readonly isChanged: boolean }> {
  const { kv } = deps.context;
  const attempt = async () => {
    const { record: own, unchanged } = await readSets(kv, site, options);
    const change = plan(own);
    if (!change) return { commit: {}, value: { record: own, isChanged: false } };
    const record = { ...own, ...change };
    assert(record.count >= own.count && record.heardCount >= own.heardCount, 'the counts of sets never fall');
    assert(record.term >= own.term, 'the term of a pair never falls');
    const put = [{ key: setsKey(site), value: setsCodec.encode(record) }];
    return { commit: { expect: [unchanged], put, isEssential: true }, value: { record, isChanged: true } };
  };
  return transact(kv, attempt, options);
}

/** Rejects with `precondition_failed` if this site is in no group. */
export async function sidesWith(deps: SiteDependencies, site: string, options: CallOptions): Promise<Sides> {
  const group = await deps.readGroup(options);
  if (group === undefined) throw new CopysetError('precondition_failed', 'This site is not connected to others');
  return { deps, group, site };
}

/** Resolves with undefined unless this site belongs to a protected pair. The result may be outdated; see leases.ts. */
export async function readPair(deps: SiteDependencies, options: CallOptions): Promise<Pair | undefined> {
  const group = await deps.readGroup(options);
  if (group?.partner === undefined) return undefined;
  const { partner, self } = group;
  const sets = await readSets(deps.context.kv, partner, options);
  return { partner, isActive: activeOf(group, partner, sets.record) === self.name, sets };
}

export function ownSet({ group, site }: Sides): SetName {
  return { home: group.self.name, standby: site };
}

export function theirSet({ group, site }: Sides): SetName {
  return { home: site, standby: group.self.name };
}

const keyOf = (set: SetName | undefined) => set && `${set.home} ${set.standby}`;
const bySet = memoize((buckets: readonly BucketRecord[]) => Map.groupBy(buckets, ({ sites }) => keyOf(setOf(sites))));

/** Returns the buckets that belong to the set according to this site's roles. */
export async function membersOf({ context }: SiteDependencies, set: SetName, options: CallOptions) {
  return (bySet(await context.buckets.all(options)).get(keyOf(set)) ?? []) as readonly ReplicatedBucket[];
}

export function isReady({ sites }: ReplicatedBucket): boolean {
  return sites.standby?.state === 'ready' && sites.isIncomplete !== true;
}
