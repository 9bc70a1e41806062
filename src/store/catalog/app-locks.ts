/**
 * Grants, renews, releases and checks the locks of applications. Each change is one commit at the bucket's home.
 *
 * 1. A grant writes the lock's record, and takes the next token from the site's ledger.
 * 2. A renewal changes the record. The coordinator deletes a record that has not changed for its TTL.
 * 3. A standby copies grants and ends from the bucket's log. Its copies stay valid if it takes over without a loss.
 * 4. No other lock survives a move, a failover or a restore. The first request after that begins a new term, and closes
 *    the bucket to new grants with a lock that nobody renews. When that expires, every holder has noticed its loss.
 *
 * A write that carries a *fence* commits only while a lock has a certain token. The commit expects the lock's record,
 * so no clock is involved (Martin Kleppmann, "How to do distributed locking", 2016). lock-tokens.ts explains why the
 * tokens increase, even after a restore.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { compareBytes, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { currentTeam } from '../../base/teams/current-team.ts';
import type { Commit, Expectation, Kv, Put } from '../kv/kv.ts';
import { findBucket, listBuckets } from './buckets.ts';
import { grantorOf, nextTerm, termAfter, tokenAt, tokenJumps, validityIn } from './lock-tokens.ts';
import {
  type AppLockRecord,
  appLockCodec,
  appLockKey,
  appLocksIn,
  type LockLedger,
  type LockTerm,
  lockLedgerCodec,
  lockLedgerKey,
} from './records/app-lock.ts';
import { type BucketRecord, bucketCodec } from './records/bucket.ts';
import { allMissingMarks } from './records/history-mark.ts';
import { readStore, type StoreEntry, storeCodec, storeKey } from './records/store-entry.ts';
import { isReplicated, isStandby, requireHome } from './replicated.ts';
import { asRead, commitEach, emptyRange, readRecord, type Stored, scanRecords, transact, unchanged } from './stored.ts';

/** `wallMs` must follow the system clock, because sites compare it. */
export type LockCatalog = { readonly kv: Kv; readonly wallMs: Clock['wallMs'] };

export type LockRequest = Pick<AppLockRecord, 'name' | 'ttlMs' | 'holder'> & {
  readonly bucket: string;
  readonly accessKey: string;
  readonly maxLocks: number;
};

/** The name of the lock that closes a bucket. */
const wholeBucket = '';

/** Rejects with `conflict` if the lock is held. A holder that asks again gets its own grant, renewed. */
export async function acquireLock(catalog: LockCatalog, request: LockRequest, options: CallOptions) {
  const { kv } = catalog;
  const { name, ttlMs, accessKey, holder } = request;
  const attempt = async () => {
    const { bucket, term, state } = await readInTerm(catalog, request, options);
    const expect = [unchanged(bucket), ...state.expect];
    const held = state.lock?.record;
    if (held !== undefined) {
      const isOwn = holder !== undefined && held.holder === holder && held.accessKey === accessKey;
      if (!isOwn || !isInForce(held, bucket.record, state.store)) throw heldBy(held);
      return renewal(held, validityIn(state.store, bucket.record), expect);
    }
    const [ledger] = await Promise.all([readLedger(kv, options), refuseIfClosed(kv, bucket.record, options)]);
    refuseAtLimit(ledger.record, request);
    const wallMs = Math.floor(catalog.wallMs());
    const token = 1 + Math.max(ledger.record.lastToken, state.store?.tokenBase ?? 0, term.reached, tokenAt(wallMs));
    const lock = {
      bucketId: bucket.record.id,
      name,
      token,
      ttlMs,
      renewals: 0,
      acquiredAtMs: wallMs,
      accessKey,
      holder,
      validity: validityIn(state.store, bucket.record),
    };
    const after = termAfter(term, { token, ttlMs, wallMs });
    const put = [
      lockPut(lock),
      ledgerPut({ ...counted(ledger.record, accessKey, 1), lastToken: token }),
      ...(after === term ? [] : [termPut(bucket, after)]),
    ];
    return { commit: { expect: [...expect, ledger.expectation], put }, value: lock };
  };
  return await transact<AppLockRecord>(kv, attempt, options);
}

export type HeldLock = Fence & { readonly bucket: string };

/** Rejects with `precondition_failed` if the lock was lost. */
export function renewLock(catalog: LockCatalog, held: HeldLock, options: CallOptions): Promise<AppLockRecord> {
  const attempt = async () => {
    const { bucket, state } = await readInTerm(catalog, held, options);
    const { record } = requireHeld(state, bucket.record, held);
    return renewal(record, validityIn(state.store, bucket.record), [unchanged(bucket), ...state.expect]);
  };
  return transact(catalog.kv, attempt, options);
}

/** Rejects with `precondition_failed` if the lock was lost. */
export function releaseLock(catalog: LockCatalog, held: HeldLock, options: CallOptions): Promise<void> {
  const attempt = async () => {
    const { bucket, state } = await readInTerm(catalog, held, options);
    const removal = await planRemoval(catalog.kv, [requireHeld(state, bucket.record, held)], options);
    return { commit: { ...removal, expect: [unchanged(bucket), ...removal.expect] }, value: undefined };
  };
  return transact(catalog.kv, attempt, options);
}

/** Deletes up to 32 locks, except those that have changed since they were read. */
export async function expireLocks(kv: Kv, locks: readonly Stored<AppLockRecord>[], options: CallOptions) {
  const attempt = async () => {
    const now = await Promise.all(locks.map(({ key }) => kv.get(key, options)));
    const silent = locks.filter(({ value }, at) => now[at] !== undefined && compareBytes(now[at].value, value) === 0);
    return { commit: silent.length === 0 ? {} : await planRemoval(kv, silent, options), value: undefined };
  };
  await transact(kv, attempt, options);
}

/** Yields the bucket's locks that are in force. In a site that is not the home, these are copies of the home's. */
export async function* locksInForce(kv: Kv, bucket: BucketRecord, options: CallOptions) {
  const store = (await readRecord(kv, storeCodec, storeKey, options))?.record;
  for await (const lock of scanRecords(kv, appLockCodec, appLocksIn(bucket.id, ''), options))
    if (isInForce(lock.record, bucket, store)) yield lock;
}

/**
 * Ends the locks, except those that have changed since they were read. Their holders do not know that yet, so the
 * records stay until they expire, and nobody else gets these locks meanwhile.
 */
export async function revokeLocks(kv: Kv, locks: readonly Stored<AppLockRecord>[], options: CallOptions) {
  const revoke = (lock: Stored<AppLockRecord>) => ({
    expect: [unchanged(lock)],
    put: [lockPut({ ...lock.record, renewals: 0, validity: undefined })],
  });
  await commitEach(kv, locks.map(revoke), options);
}

/**
 * Plans to give locks the state that they have in the home; undefined stands for a lock that has ended. A site that is
 * not the standby only removes what it has of them. The commit must also expect that `bucket` is unchanged.
 */
export async function planLockCopies(
  kv: Kv,
  bucket: BucketRecord,
  locks: ReadonlyMap<string, AppLockRecord | undefined>,
  options: CallOptions,
): Promise<Required<Pick<Commit, 'expect' | 'put' | 'delete'>>> {
  if (locks.size === 0) return { expect: [], put: [], delete: [] };
  const store = (await readRecord(kv, storeCodec, storeKey, options))?.record;
  const read = (name: string) => readRecord(kv, appLockCodec, appLockKey(bucket.id, name), options);
  const replaced = (await Promise.all([...locks.keys()].map(read))).filter((lock) => lock !== undefined);
  const put = [...locks.values()]
    .flatMap((lock) => (lock !== undefined && isStandby(bucket) ? lock : []))
    .map((lock) => lockPut({ ...lock, isCopy: true, validity: lock.validity && validityIn(store, bucket) }));
  const removal = await planRemoval(kv, replaced, options);
  const isGone = (key: Uint8Array) => put.every((each) => compareBytes(each.key, key) !== 0);
  return { expect: removal.expect, put: [...put, ...removal.put], delete: removal.delete.filter(isGone) };
}

export type LockQuery = { readonly prefix: string; readonly after: string; readonly limit: number };

/** Returns the locks that are held, sorted by name. */
export async function listLocks(kv: Kv, name: string, { prefix, after, limit }: LockQuery, options: CallOptions) {
  const bucket = (await findBucket(kv, name, options)).record;
  requireHome(bucket);
  const store = (await readRecord(kv, storeCodec, storeKey, options))?.record;
  const { from, to } = appLocksIn(bucket.id, prefix);
  const next = successor(appLockKey(bucket.id, after));
  const locks: AppLockRecord[] = [];
  const range = { from: compareBytes(next, from) > 0 ? next : from, to, pageSize: limit };
  for await (const { record } of scanRecords(kv, appLockCodec, range, options)) {
    if (isInForce(record, bucket, store)) locks.push(record);
    if (locks.length === limit) break;
  }
  return locks;
}

/** Returns the number of locks that are held in this site. */
export async function countLocks(kv: Kv, options: CallOptions): Promise<number> {
  return (await readLedger(kv, options)).record.held.reduce((sum, { count }) => sum + count, 0);
}

/** The name of a lock in the bucket of the request, and the token of one grant. */
export type Fence = { readonly name: string; readonly token: number };

/** What a decision about a lock rests on, apart from the bucket. `expect` says that nothing of it has changed. */
export type LockState = {
  readonly store: StoreEntry | undefined;
  readonly lock: Stored<AppLockRecord> | undefined;
  readonly expect: readonly Expectation[];
};

/** Rejects with `read_only` while the catalog is an old copy, because that may have forgotten grants. */
async function readLock(kv: Kv, { id }: BucketRecord, name: string, options: CallOptions): Promise<LockState> {
  const key = appLockKey(id, name);
  const [store, lock, missing] = await Promise.all([
    readRecord(kv, storeCodec, storeKey, options),
    readRecord(kv, appLockCodec, key, options),
    kv.range({ ...allMissingMarks, limit: 1 }, options),
  ]);
  if (missing.entries.length > 0) {
    const problem = 'Locks cannot be used while the catalog is an old copy; `copyset status` says what to do';
    throw new CopysetError('read_only', problem, { details: { what: 'lock' } });
  }
  const expect = [asRead(storeKey, store), asRead(key, lock), emptyRange(allMissingMarks)];
  return { store: store?.record, lock, expect };
}

/**
 * Whether the lock is valid. A restore ends it, and so does a failover, unless that has lost nothing. The records of
 * other locks only wait for their expiry.
 */
export function isInForce({ validity }: AppLockRecord, bucket: BucketRecord, store: StoreEntry | undefined): boolean {
  const { catalog, epoch } = validityIn(store, bucket);
  if (validity?.catalog !== catalog) return false;
  return validity.epoch === epoch || (validity.epoch === epoch - 1 && bucket.sites?.losslessAt !== undefined);
}

/** Returns the lock if it has the token of the fence, and throws `precondition_failed` otherwise. */
function requireHeld({ store, lock }: LockState, bucket: BucketRecord, fence: Fence): Stored<AppLockRecord> {
  if (lock?.record.token === fence.token && isInForce(lock.record, bucket, store)) return lock;
  throw lockLost(fence);
}

export function lockLost({ name, token }: Fence): CopysetError {
  return new CopysetError('precondition_failed', `Lock ${name} is no longer held with token ${token}`, {
    details: { what: 'lock', condition: 'x-amz-meta-copyset-lock' },
  });
}

/** Returns what a commit with these fences must expect, besides the bucket. Rejects if a lock was lost. */
export async function planFences(
  kv: Kv,
  bucket: BucketRecord,
  fences: readonly Fence[],
  options: CallOptions,
): Promise<Expectation[]> {
  const expect: Expectation[] = [];
  for (const fence of fences) {
    const state = await readLock(kv, bucket, fence.name, options);
    requireHeld(state, bucket, fence);
    expect.push(...state.expect);
  }
  return expect;
}

type InTerm = { readonly bucket: Stored<BucketRecord>; readonly term: LockTerm; readonly state: LockState };

/** Reads a bucket and one of its locks, and begins a term first if this catalog has none yet. */
async function readInTerm(
  catalog: LockCatalog,
  path: Pick<HeldLock, 'bucket' | 'name'>,
  options: CallOptions,
): Promise<InTerm> {
  const { kv } = catalog;
  const read = async () => {
    const bucket = await findBucket(kv, path.bucket, options);
    requireHome(bucket.record);
    const state = await readLock(kv, bucket.record, path.name, options);
    const term = bucket.record.lockTerm;
    return { bucket, state, term: term?.grantor === grantorOf(state.store, bucket.record) ? term : undefined };
  };
  const begin = async () => {
    const found = await read();
    return { commit: found.term === undefined ? await planTerm(catalog, found, options) : {}, value: undefined };
  };
  let found = await read();
  if (found.term === undefined) {
    await transact(kv, begin, options);
    found = await read();
  }
  if (found.term === undefined) throw new CopysetError('busy', `the home of bucket ${path.bucket} keeps changing`);
  return { ...found, term: found.term };
}

async function planTerm(catalog: LockCatalog, { bucket, state }: Omit<InTerm, 'term'>, options: CallOptions) {
  const { record } = bucket;
  const wallMs = Math.floor(catalog.wallMs());
  const { lastToken } = (await readLedger(catalog.kv, options)).record;
  const term = nextTerm(record, { grantor: grantorOf(state.store, record), lastToken, wallMs });
  const { floor: token, longestTtlMs: ttlMs } = term;
  const closing = { bucketId: record.id, name: wholeBucket, token, ttlMs, renewals: 0, acquiredAtMs: wallMs };
  const put = [termPut(bucket, term), ...(ttlMs > 0 ? [lockPut(closing)] : [])];
  return { expect: [unchanged(bucket), ...state.expect], put };
}

function renewal(held: AppLockRecord, validity: ReturnType<typeof validityIn>, expect: Commit['expect'] = []) {
  const lock = { ...held, validity, renewals: held.renewals + 1, isResent: undefined };
  return { commit: { expect, put: [lockPut(lock)] }, value: lock };
}

async function planRemoval(kv: Kv, locks: readonly Stored<AppLockRecord>[], options: CallOptions) {
  const accessKeys = locks.flatMap(({ record }) => (record.isCopy === true ? [] : (record.accessKey ?? [])));
  const removal = { expect: locks.map(unchanged), put: [], delete: locks.map(({ key }) => key) };
  if (accessKeys.length === 0) return removal;
  const ledger = await readLedger(kv, options);
  return {
    ...removal,
    expect: [...removal.expect, ledger.expectation],
    put: [ledgerPut(accessKeys.reduce((sofar, accessKey) => counted(sofar, accessKey, -1), ledger.record))],
  };
}

async function readLedger(kv: Kv, options: CallOptions) {
  const stored = await readRecord(kv, lockLedgerCodec, lockLedgerKey, options);
  const record: LockLedger = stored?.record ?? { lastToken: 0, held: [] };
  return { record, expectation: asRead(lockLedgerKey, stored) };
}

function countOf({ held }: LockLedger, accessKey: string): number {
  return held.find((each) => each.accessKey === accessKey)?.count ?? 0;
}

function counted(ledger: LockLedger, accessKey: string, change: number): LockLedger {
  const count = countOf(ledger, accessKey) + change;
  const others = ledger.held.filter((each) => each.accessKey !== accessKey);
  const team = ledger.held.find((each) => each.accessKey === accessKey)?.team ?? currentTeam();
  return { ...ledger, held: count > 0 ? [...others, { accessKey, count, team }] : others };
}

function ledgerPut(ledger: LockLedger): Put {
  return { key: lockLedgerKey, value: lockLedgerCodec.encode(ledger) };
}

function lockPut(lock: AppLockRecord): Put {
  return { key: appLockKey(lock.bucketId, lock.name), value: appLockCodec.encode(lock) };
}

function termPut({ key, record }: Stored<BucketRecord>, lockTerm: LockTerm): Put {
  const count = isReplicated(record) && { settingsCount: (record.settingsCount ?? 0) + 1 };
  return { key, value: bucketCodec.encode({ ...record, ...count, lockTerm }) };
}

function heldBy({ name, holder = 'another client' }: AppLockRecord): CopysetError {
  return new CopysetError('conflict', `Lock ${name} is held by ${holder}`, { details: { what: 'lock' } });
}

/** The grant need not expect the absence of this record, because only a commit that changes the bucket writes it. */
async function refuseIfClosed(kv: Kv, { id, name }: BucketRecord, options: CallOptions): Promise<void> {
  const closing = await readRecord(kv, appLockCodec, appLockKey(id, wholeBucket), options);
  if (closing === undefined) return;
  const problem = `Bucket ${name} has a new home or was restored, so its earlier locks must expire first`;
  const message = `${problem}; that takes up to ${closing.record.ttlMs / 1000} s`;
  throw new CopysetError('conflict', message, { details: { what: 'lock' } });
}

/** Tenants can create keys, and each lock makes the expiry of all others a little later. */
const fullKeysOfTeam = 4;

function refuseAtLimit(ledger: LockLedger, { accessKey, maxLocks }: LockRequest): void {
  const ownTeam = currentTeam();
  const ofTeam = ledger.held.reduce((sum, { team, count }) => sum + (team === ownTeam ? count : 0), 0);
  const isTeamFull = ofTeam >= fullKeysOfTeam * maxLocks;
  if (!isTeamFull && countOf(ledger, accessKey) < maxLocks) return;
  const message = isTeamFull
    ? `The keys of this team hold ${ofTeam} locks, which is the limit; release some`
    : `This access key holds ${maxLocks} locks, which is the limit; release some, or use another key`;
  throw new CopysetError('request.too_large', message, { details: { what: 'lock' } });
}

/** Returns the highest token that the catalog knows, including those that other sites have recorded in buckets. */
export async function readHighestToken(kv: Kv, options: CallOptions): Promise<number> {
  const { tokenBase = 0 } = (await readStore(kv, options)).record;
  const lastToken = (await readRecord(kv, lockLedgerCodec, lockLedgerKey, options))?.record.lastToken ?? 0;
  const buckets = await listBuckets(kv, options);
  return buckets.reduce((most, { lockTerm }) => Math.max(most, lockTerm?.reached ?? 0), Math.max(tokenBase, lastToken));
}

type Restore = {
  readonly jump: keyof typeof tokenJumps;
  readonly wallMs: number;
  /** The highest token in the backup, unless the catalog has its records. */
  readonly saved?: number | undefined;
};

/** Ends all locks, and makes the tokens of later locks and leases higher than those of the restored store. */
export function raiseTokens(kv: Kv, { jump, wallMs, saved = 0 }: Restore, options: CallOptions): Promise<void> {
  const attempt = async () => {
    const store = await readStore(kv, options);
    const tokenBase = Math.max(saved, await readHighestToken(kv, options), tokenAt(wallMs)) + tokenJumps[jump];
    const put = [{ key: storeKey, value: storeCodec.encode({ ...store.record, tokenBase }) }];
    return { commit: { expect: [unchanged(store)], put, isEssential: true }, value: undefined };
  };
  return transact(kv, attempt, options);
}
