/**
 * A *ready* standby has everything: the versions and settings, the open uploads and the locks, and with automatic
 * failover the encryption keys (protocol/compare-keys.ts).
 *
 * Its link brings only those uploads and locks that begin while it follows the log. So before it gets ready, the home
 * asks for each of them, and writes the records of the missing ones again, which puts them into the log.
 *
 * That happens in the state `arming`, in which the standby drops no upload (link/apply-uploads.ts). What it has once,
 * it therefore keeps. Clients may go on meanwhile, because their changes and these take the same way.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { inBatches } from '../../../base/async/batches.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { hex } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { isInForce, locksInForce } from '../../../store/catalog/app-locks.ts';
import { keyPrefixes, type RecordCodec } from '../../../store/catalog/codec.ts';
import { appLockCodec } from '../../../store/catalog/records/app-lock.ts';
import type { BucketSites } from '../../../store/catalog/records/bucket-sites.ts';
import { storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';
import { hasNoBlocks } from '../../../store/catalog/records/version.ts';
import { isHome, type ReplicatedBucket, requireHome } from '../../../store/catalog/replicated.ts';
import { readRecord, type Stored, scanRecords, transact, unchanged } from '../../../store/catalog/stored.ts';
import {
  type PartRecord,
  partCodec,
  partsOf,
  uploadCodec,
  uploadKey,
  uploadsIn,
} from '../../../store/catalog/uploads.ts';
import { answering, type PeerMethod } from '../peers.ts';
import { dataOf, storeData } from '../protocol/data-messages.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { lookUpCopies } from '../protocol/messages.ts';
import { askAbout, findAgreed, ignorePassing, type Partner } from './agree.ts';
import { confirmAt } from './catch-up.ts';
import { askLong } from './long-calls.ts';
import { changeSites, findUnchanged } from './store-roles.ts';

const keysPerCall = 500;
const readsAtOnce = 16;
const resentAtOnce = 4;

/**
 * Resolves with true if the standby has everything of this bucket. Otherwise it has sent what was missing, and must be
 * called again. Call this at the home while writes wait for the standby. The result holds until the roles change, and
 * then the call rejects with `conflict`. It also rejects if the standby fails, or may have lost objects: one whose
 * disks were replaced still has the records of all writes.
 */
export async function completeStandby(standby: Partner, options: CallOptions): Promise<boolean> {
  // The keys come first, because they can differ for days, and all buckets share their comparison.
  if ((await missingKeys(standby, options)) !== undefined) return false;
  await confirmAt(standby, { ...options, needsAllData: true });
  return (await resendMissing(standby, options)) === 0;
}

/** Names the encryption keys that the standby lacks. They count only if no operator is there when it takes over. */
export async function missingKeys({ deps, bucket, site }: Partner, options: CallOptions) {
  const { failsOverAutomatically, standby } = bucket.sites;
  return failsOverAutomatically === true && standby?.site === site
    ? await deps.keys.missingIn(site, options)
    : undefined;
}

/** Runs one round of the job that notices when the keys of a ready standby begin to differ. */
export async function demoteWithoutKeys(deps: SiteDependencies, options: CallOptions): Promise<void> {
  const standbys = (await deps.context.buckets.where(isHome, options)).flatMap((bucket) => {
    const { standby, failsOverAutomatically } = bucket.sites;
    return standby?.state === 'ready' && failsOverAutomatically === true ? { deps, bucket, site: standby.site } : [];
  });
  for (const [site, all] of Map.groupBy(standbys, (each) => each.site)) {
    if ((await deps.keys.missingIn(site, options).catch(ignorePassing)) === undefined) continue;
    for (const standby of all) await demoteStandby(standby, options).catch(ignorePassing);
  }
}

/** Puts the uploads, parts and locks that the standby lacks into the log, and resolves with their number. */
export async function resendMissing(standby: Partner, options: CallOptions): Promise<number> {
  const { deps, bucket } = standby;
  const { kv } = deps.context;
  const uploads = () => scanRecords(kv, uploadCodec, uploadsIn(bucket.id), options);
  async function* partsOfUploads() {
    for await (const { record } of uploads()) yield* scanRecords(kv, partCodec, partsOf(record.id), options);
  }
  let count = 0;
  const resend = async <R>(records: AsyncIterable<Stored<R>>, send: (stored: Stored<R>) => Promise<boolean>) => {
    for await (const page of inBatches(records, keysPerCall)) {
      await confirmAt(standby, options);
      const { states } = await askAbout(standby, lookUpCopies, { keys: page.map(({ key }) => key) }, options);
      const missing = page.filter((_, at) => states[at] !== 'stored');
      count += (await mapBounded(missing, resentAtOnce, send)).filter((isSent) => isSent).length;
    }
  };
  await resend(locksInForce(kv, bucket, options), ({ key }) =>
    logAgain(standby, { codec: appLockCodec, key, flags: { isResent: true } }, options),
  );
  // The standby ignores the parts of an upload that it lacks, so the uploads come first.
  await resend(uploads(), ({ key }) =>
    logAgain(standby, { codec: uploadCodec, key, flags: { isLogged: true, isResent: true } }, options),
  );
  await resend(partsOfUploads(), (part) => resendPart(standby, part, options));
  return count;
}

/** The data goes first, because the writes of clients would wait while the link fetches it. */
async function resendPart(standby: Partner, { key, record }: Stored<PartRecord>, options: CallOptions) {
  const { kv } = standby.deps.context;
  const owner = uploadKey(record.bucketId, record.key, record.uploadId);
  if ((await kv.get(key, options)) === undefined) return false;
  const data = { ...dataOf(record), wholeNumber: record.number };
  if (!hasNoBlocks(record))
    await askLong(standby, storeData, data, options).catch((cause: unknown) => {
      if (!isCopysetError(cause, 'block.unavailable')) throw cause;
      const problem = `Site ${standby.site} cannot get part ${record.number} of the open upload ${record.uploadId}`;
      const message = `${problem} to ${encodeURI(record.key)}: ${cause.message}. If it is lost, abort the upload`;
      throw new CopysetError('precondition_failed', message, { cause });
    });
  return await logAgain(standby, { codec: partCodec, key, flags: { isLogged: true }, owner }, options);
}

/** `owner` is the key of a part's upload. No part may follow the end of its upload in the log. */
type Repeat<R> = {
  readonly codec: RecordCodec<R>;
  readonly key: Uint8Array;
  readonly flags: NoInfer<Partial<R>>;
  readonly owner?: Uint8Array;
};

/** Writes a record again, with the flags that put it into the log. Resolves with false if it has ended meanwhile. */
function logAgain<R>({ deps, bucket }: Partner, { codec, key, flags, owner }: Repeat<R>, options: CallOptions) {
  const { kv } = deps.context;
  const attempt = async () => {
    const home = await findUnchanged(kv, bucket, options);
    requireHome(home.record);
    const stored = await readRecord(kv, codec, key, options);
    const upload = owner && (await readRecord(kv, uploadCodec, owner, options));
    if (stored === undefined || (owner !== undefined && upload === undefined)) return { commit: {}, value: false };
    const expect = [unchanged(home), unchanged(stored), ...(upload === undefined ? [] : [unchanged(upload)])];
    return { commit: { expect, put: [{ key, value: codec.encode({ ...stored.record, ...flags }) }] }, value: true };
  };
  return transact(kv, attempt, options);
}

/** Creates the method with which a standby says what it has. */
export function serveCopyLookups(deps: SiteDependencies): PeerMethod {
  const { kv } = deps.context;
  return answering(lookUpCopies, async (request, peer, { signal }) => {
    const bucket = await findAgreed(deps, request, peer, { signal });
    const store = (await readRecord(kv, storeCodec, storeKey, { signal }))?.record;
    const has = async (key: Uint8Array) => {
      const kind = String.fromCharCode(key[0] ?? 0);
      if (kind === keyPrefixes.part)
        return (await readRecord(kv, partCodec, key, { signal }))?.record.bucketId === bucket.id;
      const stored = hex(key.subarray(1)).startsWith(bucket.id) ? await kv.get(key, { signal }) : undefined;
      if (stored === undefined) return false;
      if (kind === keyPrefixes.appLock) return isInForce(appLockCodec.decode(stored.value), bucket, store);
      return kind === keyPrefixes.upload;
    };
    const found = await mapBounded(request.keys, readsAtOnce, has);
    return { states: found.map((isStored) => (isStored ? ('stored' as const) : ('unknown' as const))) };
  });
}

/** Whether this site is the bucket's home, and `site` is its ready standby. */
export function isReadyAtHome(bucket: ReplicatedBucket, site: string): boolean {
  const { standby } = bucket.sites;
  return isHome(bucket) && standby?.site === site && standby.state === 'ready';
}

/** Makes a ready standby `arming` again. Writes go on waiting for it, but it no longer takes over by itself. */
export async function demoteStandby({ deps, bucket, site }: Partner, options: CallOptions): Promise<void> {
  const standby = { site, state: 'arming' } as const;
  const demote = (own: BucketSites) => ({ sites: { ...own, standby, changeCount: own.changeCount + 1 } });
  await changeSites(deps, bucket, demote, options);
}
