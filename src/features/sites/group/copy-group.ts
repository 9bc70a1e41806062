/**
 * Copies the site list and the access keys from one site to another, in pages that are sorted by access key id.
 *
 * Normally a site copies from the group's home, and makes its own keys equal to the home's. It tells the home the
 * latest change that it has seen. A home that does not know this change was restored from an old copy, and refuses to
 * answer: it would hand out keys that were revoked. That home then copies in the other direction, from the site that is
 * ahead, and keeps only those of its own changes that it made after the restore. A new home does the same with a site
 * that has changes of an earlier home. merge-keys.ts has the rules for both cases.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { equalBytes, successor } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import type { SecretBox } from '../../../store/access/credentials.ts';
import {
  type AccessKeyRecord,
  accessKeyCodec,
  accessKeyKey,
  accessKeyRange,
} from '../../../store/catalog/access-keys.ts';
import { groupCodec, groupKey } from '../../../store/catalog/records/group.ts';
import { asRead, type Stored, scanRecords, transact, unchanged } from '../../../store/catalog/stored.ts';
import type { Commit, Expectation, Put } from '../../../store/kv/kv.ts';
import { ask, type Peer, type Peers } from '../peers.ts';
import type { GroupRecords } from './group-records.ts';
import { countChange, includesChange, isOfTerm, nextStamp, readKeyChanges } from './history.ts';
import { assertGroupChange } from './invariants.ts';
import { afterMove, afterRestore, type Choice, type MergeReport } from './merge-keys.ts';
import { copying, type Page, type PageRequest, type SharedKey } from './messages.ts';
import { idOfCaller } from './pair-keys.ts';
import { type GroupPosition, groupPositionCodec } from './records.ts';
import { homeOf, isHome, mergeSites } from './site-list.ts';

/** A page, and a commit, ends when its keys have this size. */
const pageBytes = MiB / 4;
const keysPerCommit = 40;
const maxLoggedKeys = 1_000;

type Source = { readonly peers: Peers; readonly site: string; readonly id: string };

/** Returns the key as other sites get it, or undefined if its secret was encrypted with a root key that is lost. */
export function shareKey(box: SecretBox, own: AccessKeyRecord): SharedKey | undefined {
  const { accessKeyId, encryptedSecret } = own;
  if (!box.canDecrypt(accessKeyId, encryptedSecret)) return undefined;
  const record = { ...own, encryptedSecret: new Uint8Array(), isDisabledHere: undefined, isCopy: undefined };
  return { record, secret: box.decrypt(accessKeyId, encryptedSecret) };
}

export async function answerCopy(
  records: GroupRecords,
  { latest, after }: PageRequest,
  peer: Peer,
  options: CallOptions,
): Promise<Page> {
  const { kv } = records.deps;
  const attempt = async () => {
    const { group, position } = await records.require(options);
    const caller = idOfCaller(group, peer);
    if (caller === undefined || (!isHome(group) && caller !== group.home))
      throw new CopysetError('site.refused', `Site ${peer.name} must copy the group from its home`);
    if (isHome(group) && !(await includesChange({ kv, group, site: caller }, latest, options)))
      throw new CopysetError(
        'site.refused',
        `The group's home, site ${homeOf(group).name}, ` +
          `${isOfTerm(group, latest) ? 'was restored from an old copy' : 'is new'}. It first takes the sites and ` +
          `access keys that it lacks from site ${peer.name}; \`copyset site ls\` there shows why it cannot`,
      );
    const page = {
      position: position.record,
      sites: group.sites,
      ...(await readKeys(records, after, options)),
    };
    // The commit changes nothing. It only checks that the page belongs to this position.
    return { commit: { expect: [unchanged(position)] }, value: page };
  };
  return transact(kv, attempt, options);
}

async function readKeys({ deps, box }: GroupRecords, after: string, options: CallOptions) {
  const keys: SharedKey[] = [];
  let bytes = 0;
  for await (const { record, value } of scanRecords(deps.kv, accessKeyCodec, rangeAfter(after), options)) {
    const shared = shareKey(box, record);
    if (shared !== undefined) keys.push(shared);
    bytes += value.byteLength;
    if (bytes >= pageBytes) return { keys, last: record.accessKeyId };
  }
  return { keys };
}

/** Makes the site list and the access keys of this site equal to those of the group's home. */
export async function copyFromHome(records: GroupRecords, home: Source, options: CallOptions): Promise<void> {
  let { position } = await records.require(options);
  let first: Page | undefined;
  for (let after: string | undefined = ''; after !== undefined;) {
    const page: Page = await ask(home, copying, { latest: position.record.latest, after }, options);
    first ??= page;
    // The position is stored before the keys, so that it never understates what this site has seen.
    position = await storeSites(records, position, page, options);
    const choose: Choice = (_, theirs) => theirs && { ...theirs, record: { ...theirs.record, isCopy: true } };
    await storeKeys(records, { page, after, position, choose }, options);
    after = page.last;
  }
  const value = groupPositionCodec.encode({
    ...position.record,
    copied: first?.position.latest,
    seen: first?.position.seen,
  });
  await commitAt(records, position, { put: [{ key: position.key, value }] }, options);
}

async function storeSites(
  records: GroupRecords,
  position: Stored<GroupPosition>,
  { sites, position: { latest } }: Page,
  options: CallOptions,
): Promise<Stored<GroupPosition>> {
  const { group, stored } = await records.require(options);
  if (!isOfTerm(group, latest)) throw conflict();
  if (![group.self, group.home].every((id) => sites.some((site) => site.id === id)))
    throw new CopysetError('site.refused', "The group's home sent a list of sites that lacks this site or the home");
  const changed = { ...group, sites };
  const next = withChange(position, { latest });
  const put = [
    { key: groupKey, value: groupCodec.encode(changed) },
    { key: next.key, value: next.value },
  ];
  await commitAt(records, position, { expect: [unchanged(stored)], put }, options);
  await records.read(options);
  return next;
}

/**
 * At the home, takes the changes that only the other site has, because the home is new or was restored. Only one such
 * copy at a time can commit. Two copies would mix their sites' keys, and so bring back a key that only one of these
 * sites knows to be revoked.
 */
export async function takeFromSite(records: GroupRecords, source: Source, options: CallOptions): Promise<void> {
  const { kv, random, log } = records.deps;
  const before = await records.require(options);
  if (!isHome(before.group)) throw conflict();
  const position = withChange(before.position, { recoveryId: newId(random) });
  await commitAt(records, before.position, { put: [{ key: position.key, value: position.value }] }, options);
  const changedAtMs = await readKeyChanges(kv, before.group.id, options);
  const pageAfter = (after: string) => ask(source, copying, { latest: position.record.latest, after }, options);
  const first = await pageAfter('');
  const taken = { ...first.position, site: source.id };
  if (await includesChange({ kv, group: before.group, site: taken.site }, taken.latest, options)) return;
  const wasRestored = isOfTerm(before.group, taken.latest);
  const siteIds = new Set([...before.group.sites, ...first.sites].map(({ id }) => id));
  const meeting = { own: position.record, theirs: taken, siteIds, changedAtMs };
  const stamp = nextStamp(records.deps, before.group, [position.record, taken]);
  const report: MergeReport = { revoked: [], added: [], changed: [], notTaken: [] };
  const choose = wasRestored ? afterRestore(meeting) : afterMove(meeting, stamp, report);
  for (let [page, after] = [first, '']; ; page = await pageAfter(after)) {
    await storeKeys(records, { page, after, position, choose }, options);
    if (page.last === undefined) break;
    after = page.last;
  }
  const { group, stored } = await records.require(options);
  const sites = mergeSites(group.sites, first.sites, wasRestored ? 'by-time' : 'own');
  const merged = { ...group, sites };
  assertGroupChange(group, merged);
  const commit = {
    expect: [unchanged(stored)],
    put: [{ key: groupKey, value: groupCodec.encode(merged) }],
  };
  // The merge needs a stamp in the version vector only if it may have put that stamp on a key.
  const atMs = report.changed.length + report.notTaken.length > 0 ? stamp.atMs : undefined;
  const counted = countChange(records.deps, commit, { group, position, taken, atMs });
  if (!(await kv.commit(counted, options)).committed) throw conflict();
  await records.read(options);
  const from = source.site;
  const touched = Object.entries(report).filter(([, ids]) => ids.length > 0);
  const ids = Object.fromEntries(touched.map(([what, all]) => [what, all.slice(0, maxLoggedKeys).join(' ')]));
  if (wasRestored)
    log.warn('This site was restored from an old copy. It has taken back the newer sites and access keys.', { from });
  else if (touched.length > 0) log.warn('Changes of access keys by an earlier home were merged.', { from, ...ids });
}

function withChange({ key, record: before }: Stored<GroupPosition>, change: Partial<GroupPosition>) {
  const record = { ...before, ...change };
  return { key, value: groupPositionCodec.encode(record), record };
}

type PageToStore = {
  readonly page: Page;
  readonly after: string;
  readonly position: Stored<GroupPosition>;
  readonly choose: Choice;
};

/** Commits the differences between the page and this site's keys in the range that the page covers. */
async function storeKeys(records: GroupRecords, given: PageToStore, options: CallOptions): Promise<void> {
  const { page, after, position, choose } = given;
  const { deps, box } = records;
  const range = { ...rangeAfter(after), ...(page.last !== undefined && { to: rangeAfter(page.last).from }) };
  const own = new Map<string, Stored<AccessKeyRecord>>();
  for await (const each of scanRecords(deps.kv, accessKeyCodec, range, options)) own.set(each.record.accessKeyId, each);
  const theirs = new Map(page.keys.map((shared) => [shared.record.accessKeyId, shared]));
  let batch = emptyBatch();
  for (const id of new Set([...own.keys(), ...theirs.keys()])) {
    const stored = own.get(id);
    const key = accessKeyKey(id);
    const before = stored && shareKey(box, stored.record);
    const chosen = choose(before, theirs.get(id));
    const encode = ({ record, secret }: SharedKey) => {
      const kept = before?.secret === secret ? stored?.record.encryptedSecret : undefined;
      const encryptedSecret = kept ?? box.encrypt(id, secret, deps.random);
      // Sessions that have ended at either site stay ended, whichever version of the key wins.
      const times = [record, stored?.record, theirs.get(id)?.record].map((each) => each?.enabledAtMs ?? 0);
      const local = { isDisabledHere: stored?.record.isDisabledHere, enabledAtMs: Math.max(...times) || undefined };
      return accessKeyCodec.encode({ ...record, encryptedSecret, ...local });
    };
    const oldValue = stored?.value ?? new Uint8Array();
    const value = chosen ? encode(chosen) : new Uint8Array();
    if (equalBytes(oldValue, value)) continue;
    batch.expect.push(asRead(key, stored));
    if (chosen === undefined) batch.delete.push(key);
    else batch.put.push({ key, value });
    batch.bytes += oldValue.byteLength + value.byteLength;
    if (batch.expect.length < keysPerCommit && batch.bytes < pageBytes) continue;
    await commitAt(records, position, batch, options);
    batch = emptyBatch();
  }
  if (batch.expect.length > 0) await commitAt(records, position, batch, options);
}

function emptyBatch(): { expect: Expectation[]; put: Put[]; delete: Uint8Array[]; bytes: number } {
  return { expect: [], put: [], delete: [], bytes: 0 };
}

/**
 * Commits only if the position is unchanged. Rejects with `conflict` otherwise, for example if this site has left the
 * group, if the home has moved, or if another node is copying at the same time.
 */
async function commitAt(
  { deps }: GroupRecords,
  position: Stored<GroupPosition>,
  { expect = [], put = [], delete: deletes = [] }: Commit,
  options: CallOptions,
): Promise<void> {
  const commit = { expect: [...expect, unchanged(position)], put, delete: deletes };
  if (!(await deps.kv.commit(commit, options)).committed) throw conflict();
}

function conflict(): CopysetError {
  return new CopysetError('conflict', 'The sites or access keys changed while they were copied');
}

function rangeAfter(accessKeyId: string) {
  return { from: successor(accessKeyKey(accessKeyId)), to: accessKeyRange.to };
}
