/**
 * Revokes access keys at a site that is not the group's home, and finds out which sites know of a change of keys.
 *
 * 1. The site refuses the key at once, and notes the revocation in its position.
 * 2. Its answers to greetings carry the position. Other sites do step 1 too, and the home changes the key.
 * 3. A site forgets the revocation when its copy of the home's keys has that change.
 *
 * A revocation only takes access away, so it cannot conflict with what the home has done meanwhile.
 */

import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import {
  type AccessKeyRecord,
  accessKeyCodec,
  accessKeyKey,
  changeAccessKey,
  findAccessKey,
  removeAccessKey,
} from '../../../store/catalog/access-keys.ts';
import { type GroupRecord, type SiteEntry, selfOf } from '../../../store/catalog/records/group.ts';
import { asRead, readRecord, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { GroupRecords } from './group-records.ts';
import { keyCatalog } from './history.ts';
import { type GroupPosition, groupPositionCodec, type Revocation } from './records.ts';
import { isHome, peersOf, removedError } from './site-list.ts';

/** Every answer to a greeting carries them all, and they must fit into one record. */
const maxRevocations = 200;
const confirmWithinMs = 10_000;
const pollMs = 100;

/** Does step 1. Rejects with `not_found`. If the key was disabled before, this still counts as a new revocation. */
export async function revokeHere(
  records: GroupRecords,
  { accessKeyId, isRemoval }: Pick<Revocation, 'accessKeyId' | 'isRemoval'>,
  options: CallOptions,
): Promise<void> {
  const { kv, clock } = records.deps;
  const { group } = await records.require(options);
  if (isRemoval === true && selfOf(group).isRemoved === true) throw removedError(group);
  const { createdAtMs, revokedAtMs = 0 } = (await findAccessKey(kv, accessKeyId, options)).record;
  const atMs = Math.max(Math.floor(clock.wallMs()), revokedAtMs + 1);
  if (await follow(records, { accessKeyId, createdAtMs, atMs, isRemoval }, options)) return;
  await changeAccessKey(kv, accessKeyId, { isDisabledHere: true }, options);
  throw new CopysetError(
    'site.unreachable',
    `${accessKeyId} is disabled at this site only, because ${maxRevocations} revocations wait for the group's home`,
    { details: { hint: 'repeat the command when the home is back, or after `copyset site take-over --force`' } },
  );
}

/** Does steps 2 and 3 for this site's own revocations, and for those that it has `heard` from another site. */
export async function followRevocations(records: GroupRecords, heard: readonly Revocation[], options: CallOptions) {
  const { revocations: own = [] } = (await records.require(options)).position.record;
  for (const revocation of [...own, ...heard.filter((each) => !own.some((known) => covers(known, each)))])
    await follow(records, revocation, options);
}

/** Resolves with false if this site cannot store another revocation. */
async function follow(records: GroupRecords, given: Revocation, options: CallOptions): Promise<boolean> {
  const { kv } = records.deps;
  if (isHome((await records.require(options)).group)) await applyAtHome(records, given, options);
  const key = accessKeyKey(given.accessKeyId);
  const attempt = async () => {
    const { position } = await records.require(options);
    const stored = await readRecord(kv, accessKeyCodec, key, options);
    const { revocations: all = [] } = position.record;
    const known = all.find(({ accessKeyId }) => accessKeyId === given.accessKeyId);
    const due = strongest([known, given].filter((each) => isDue(each, stored?.record)));
    if (due === known) return { commit: {}, value: true };
    const revocations = [...all.filter((each) => each !== known), ...(due ? [due] : [])];
    if (revocations.length > maxRevocations) return { commit: {}, value: false };
    const next = { ...position.record, revocations: revocations.length > 0 ? revocations : undefined };
    const put = [{ key: position.key, value: groupPositionCodec.encode(next) }];
    if (stored) put.push({ key, value: accessKeyCodec.encode({ ...stored.record, isDisabledHere: due && true }) });
    return { commit: { expect: [unchanged(position), asRead(key, stored)], put }, value: true };
  };
  return transact(kv, attempt, options);
}

async function applyAtHome({ deps }: GroupRecords, revocation: Revocation, options: CallOptions): Promise<void> {
  const { accessKeyId, atMs, isRemoval } = revocation;
  const stored = await readRecord(deps.kv, accessKeyCodec, accessKeyKey(accessKeyId), options);
  if (!isDue(revocation, stored?.record)) return;
  const disable = (key: AccessKeyRecord) => (isDue(revocation, key) ? { isDisabled: true, revokedAtMs: atMs } : {});
  try {
    if (isRemoval === true) await removeAccessKey(keyCatalog(deps), accessKeyId, options);
    else await changeAccessKey(keyCatalog(deps), accessKeyId, disable, options);
    deps.log.info('An access key was revoked at another site.', { accessKeyId, isRemoved: isRemoval === true });
  } catch (error) {
    // Several sites can report one removal at the same time.
    if (!isCopysetError(error, 'not_found')) throw error;
  }
}

/** Whether the key still lacks the revocation. A later key with the same id is not meant. */
function isDue(revocation: Revocation | undefined, key: AccessKeyRecord | undefined): boolean {
  if (revocation === undefined || key?.createdAtMs !== revocation.createdAtMs) return false;
  return revocation.isRemoval === true || (key.revokedAtMs ?? 0) < revocation.atMs;
}

function strongest([first, second]: readonly (Revocation | undefined)[]): Revocation | undefined {
  return first && second && !covers(first, second) ? second : first;
}

function covers(known: Revocation, other: Revocation): boolean {
  const isSameKey = known.accessKeyId === other.accessKeyId && known.createdAtMs === other.createdAtMs;
  return isSameKey && (known.isRemoval === true || (other.isRemoval !== true && known.atMs >= other.atMs));
}

/** Greets the site, and resolves with the position in its answer, or with undefined if it has not answered. */
export type AskPosition = (site: SiteEntry, options: CallOptions) => Promise<GroupPosition | undefined>;

/**
 * Waits up to ten seconds until every other site has this site's list of sites, and what it knows of the key, if one
 * is given. Resolves with the names of the sites that have not shown that.
 */
export async function findUnconfirmed(
  records: GroupRecords,
  { accessKeyId, askPosition }: { readonly accessKeyId: string | undefined; readonly askPosition: AskPosition },
  options: CallOptions,
): Promise<string[]> {
  // A restored home uses its counters a second time, so only nonces show that a site is current.
  const currentNonces = new Set<string>();
  const readOwn = async (call: CallOptions) => {
    const { group, position } = await records.require(call);
    const { latest, copied, revocations } = position.record;
    const waiting = revocations?.find((each) => each.accessKeyId === accessKeyId);
    const isComplete = isHome(group) || copied?.nonce === latest.nonce;
    if (waiting === undefined && isComplete) currentNonces.add(latest.nonce);
    return { group, waiting };
  };
  const hasConfirmed = async (site: SiteEntry, call: CallOptions) => {
    const theirs = await askPosition(site, call);
    const { group, waiting } = await readOwn(call);
    if (waiting !== undefined) return theirs?.revocations?.some((each) => covers(each, waiting)) === true;
    const complete = site.id === group.home ? theirs?.latest : theirs?.copied;
    return complete !== undefined && currentNonces.has(complete.nonce);
  };
  const { group } = await readOwn(options);
  return await pollPeers({ clock: records.deps.clock, group }, hasConfirmed, options);
}

/** Asks each other site until it has confirmed a change, for up to ten seconds. Resolves with the names of the rest. */
export async function pollPeers(
  { clock, group }: { readonly clock: Clock; readonly group: GroupRecord },
  hasConfirmed: (site: SiteEntry, options: CallOptions) => Promise<boolean>,
  options: CallOptions,
): Promise<string[]> {
  const unconfirmed = new Set(peersOf(group));
  using limit = deadline(clock, confirmWithinMs, 'the confirmation of the other sites', options);
  const confirm = async (site: SiteEntry) => {
    while (!(await hasConfirmed(site, limit))) await clock.sleep(pollMs, limit);
    unconfirmed.delete(site);
  };
  // The change is committed, so any failure means only that a site has not confirmed it.
  await Promise.all([...unconfirmed].map((site) => confirm(site).catch(throwIfBug)));
  throwIfAborted(options.signal);
  return [...unconfirmed].map(({ name }) => name);
}
