/**
 * The limits of a team are stored in each of its topmost keys, which are the keys of one name that have no parent. So a
 * request needs no further read, and replacing a key keeps the limits.
 *
 * These keys may not fit into one commit, and other nodes may change or add some at the same time. So a change has two
 * steps:
 *
 * 1. Change the limits of the team's oldest key.
 * 2. Copy that key's limits to the others until none differs. Each commit expects the oldest key to be unchanged, so
 *    that a slow change cannot undo a later one.
 *
 * If a change is interrupted, the next one completes it.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { shareNextCall } from '../../base/async/shared-call.ts';
import { memoize } from '../../base/collections/memoize.ts';
import { CopysetError } from '../../base/errors.ts';
import { areSameLimits, type TeamLimits } from '../../base/teams/team.ts';
import type { CommitResult, Kv, Put } from '../kv/kv.ts';
import { type AccessKeyRecord, accessKeyCodec, accessKeyRange } from './access-keys.ts';
import { maxAttempts, type Stored, scanPages, transact, unchanged } from './stored.ts';

type StoredKey = Stored<AccessKeyRecord>;
type Limits = TeamLimits | undefined;

/** Returns the key whose limits a new topmost key with this name must get, unless the team is new. */
export async function findOldestKey(kv: Kv, name: string, options: CallOptions): Promise<AccessKeyRecord | undefined> {
  const [oldest] = await topmostKeys(kv, name, options);
  return oldest?.record;
}

/** Gives a new key the limits of a change that has missed it. It changes no other key, and resolves with the limits. */
export function adoptTeamLimits(kv: Kv, added: AccessKeyRecord, options: CallOptions): Promise<Limits> {
  const attempt = async () => {
    const [oldest, ...others] = await topmostKeys(kv, added.name, options);
    const own = others.find(({ record }) => record.accessKeyId === added.accessKeyId);
    const limits = oldest?.record.limits;
    if (!oldest || !own || areSameLimits(own.record.limits, limits)) return { commit: {}, value: limits };
    const put = [{ key: own.key, value: accessKeyCodec.encode({ ...own.record, limits }) }];
    return { commit: { expect: [unchanged(oldest), unchanged(own)], put }, value: limits };
  };
  return transact(kv, attempt, options);
}

/** Resolves with the limits that all topmost keys with this name then have. */
export async function changeTeamLimits(
  kv: Kv,
  name: string,
  change: (limits: Limits) => Limits,
  options: CallOptions,
): Promise<Limits> {
  let isOldestChanged = false;
  for (let tries = 0; tries < maxAttempts; tries++) {
    const [oldest, ...others] = await topmostKeys(kv, name, options);
    if (oldest === undefined) return undefined;
    const limits: Limits = isOldestChanged ? oldest.record.limits : change(oldest.record.limits);
    const differs = ({ record }: StoredKey) => !areSameLimits(record.limits, limits);
    const write = (stored: StoredKey): Promise<CommitResult> => {
      const put = [{ key: stored.key, value: accessKeyCodec.encode({ ...stored.record, limits }) }];
      return kv.commit({ expect: [...new Set([oldest, stored])].map(unchanged), put }, options);
    };
    if (differs(oldest)) {
      isOldestChanged = (await write(oldest)).committed;
      continue;
    }
    isOldestChanged = true;
    const outdated = others.filter(differs);
    if (outdated.length === 0) return limits;
    for (const stored of outdated) await write(stored);
  }
  throw new CopysetError('conflict', `${maxAttempts} attempts conflicted with other changes of the keys of ${name}`);
}

/** The oldest key comes first. */
async function topmostKeys(kv: Kv, name: string, options: CallOptions): Promise<StoredKey[]> {
  const entries = (await scanOf(kv)(options)).get(name) ?? [];
  const keys = entries.map(({ key, value }) => ({ key, value, record: accessKeyCodec.decode(value) }));
  return keys.sort((left, right) => left.record.createdAtMs - right.record.createdAtMs);
}

const nameDecoder = accessKeyCodec.only('name', 'parent');

/** Keys are stored by their ids, so finding a team takes a scan. An import creates many at once, which share it. */
const scanOf = memoize((kv: Kv) =>
  shareNextCall(async (options) => {
    const teams = new Map<string, Put[]>();
    for await (const entries of scanPages(kv, accessKeyRange, options)) {
      for (const entry of entries) {
        const { name, parent } = nameDecoder.decode(entry.value);
        if (parent === undefined) teams.getOrInsertComputed(name, () => []).push(entry);
      }
    }
    return teams;
  }),
);
