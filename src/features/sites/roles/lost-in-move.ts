/**
 * Finds the uploads and locks that a planned move would end. The roles do not tell: a standby lacks the uploads that
 * began before it was ready, and those that it has dropped (link/apply-uploads.ts). So the home asks for each of them.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { inBatches } from '../../../base/async/batches.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { hex } from '../../../base/bytes.ts';
import { counted } from '../../../base/counted.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { UploadId } from '../../../base/ids.ts';
import { locksInForce, revokeLocks } from '../../../store/catalog/app-locks.ts';
import { keyPrefixes } from '../../../store/catalog/codec/keys.ts';
import { isInForce } from '../../../store/catalog/fences.ts';
import { abortUploadsIf } from '../../../store/catalog/parts.ts';
import { type AppLockRecord, appLockCodec } from '../../../store/catalog/records/app-lock.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { storeCodec, storeKey } from '../../../store/catalog/records/store-entry.ts';
import { type UploadRecord, uploadCodec, uploadsIn } from '../../../store/catalog/records/upload.ts';
import { requireHome } from '../../../store/catalog/replicated.ts';
import { readRecord, type Stored, scanRecords } from '../../../store/catalog/stored.ts';
import { answering, type PeerMethod } from '../peers.ts';
import { lookUpCopies, readLostInMove } from '../protocol/messages.ts';
import type { SiteParts } from '../protocol/parts.ts';
import { askAbout, findAgreed, type Partner } from './agree.ts';
import { confirmAt } from './catch-up.ts';

const keysPerCall = 500;
const readsAtOnce = 16;
const maxNamedUploads = 10;

/** Yields the records that this site has and the partner lacks. A record that ends meanwhile is left out. */
async function* lackedBy<R>(target: Partner, records: AsyncIterable<Stored<R>>, options: CallOptions) {
  const { parts, bucket, site } = target;
  for await (const page of inBatches(records, keysPerCall)) {
    if (bucket.sites.standby?.site !== site) {
      yield* page;
      continue;
    }
    await confirmAt(target, options);
    const { states } = await askAbout(target, lookUpCopies, { keys: page.map(({ key }) => key) }, options);
    for (const record of page.filter((_, at) => states[at] !== 'stored'))
      if ((await parts.context.kv.get(record.key, options)) !== undefined) yield record;
  }
}

async function findLost(target: Partner, options: CallOptions) {
  const { bucket } = target;
  const { kv } = target.parts.context;
  const lost = { uploads: 0, keys: [] as string[], logged: new Set<UploadId>() };
  // In a multi-primary bucket, the old home stays a writer, and keeps its uploads unless they need a lock.
  for await (const { record } of lackedBy(
    target,
    scanRecords(kv, uploadCodec, uploadsIn(bucket.id), options),
    options,
  )) {
    if (bucket.sites.writers !== undefined && record.fence === undefined) continue;
    if (++lost.uploads <= maxNamedUploads) lost.keys.push(record.key);
    if (record.isLogged === true) lost.logged.add(record.id);
  }
  const locks: Stored<AppLockRecord>[] = await Array.fromAsync(
    lackedBy(target, locksInForce(kv, bucket, options), options),
  );
  return { ...lost, locks };
}

/**
 * Ends the uploads and locks that the target lacks, so that no other site keeps a copy whose end the new home would
 * never log. Call this while writes are held back. Resolves with true if the log has grown. Rejects with
 * `precondition_failed`, and changes nothing, if an upload would be lost without `abortsUploads`.
 */
export async function endLost(target: Partner, options: CallOptions & { readonly abortsUploads: boolean }) {
  const { parts, bucket, site } = target;
  const { kv, stamps } = parts.context;
  const call = { signal: options.signal };
  const { uploads, keys, logged, locks } = await findLost(target, call);
  if (uploads > 0 && !options.abortsUploads) {
    // Clients choose the keys, so they must neither control a terminal nor look like a command that we recommend.
    const names = `${keys.map((key) => encodeURI(key)).join(', ')}${uploads > keys.length ? ' and others' : ''}`;
    const problem = `The move would abort ${counted(uploads, 'open upload')} that site ${site} cannot continue`;
    throw new CopysetError('precondition_failed', `${problem}: ${names}. Wait until they end, or add --force`);
  }
  // No site has a copy of the other uploads, so garbage collection can abort them later.
  const isDue = (now: BucketRecord, { id }: UploadRecord) => now.sites?.hold === 'moving' && logged.has(id);
  if (logged.size > 0) await abortUploadsIf(kv, { bucket, stamps, isDue }, call);
  await revokeLocks(kv, locks, call);
  return logged.size + locks.length > 0;
}

/** Creates the method with which the home answers the preview of a move. */
export function servePreviews(parts: SiteParts): PeerMethod {
  return answering(readLostInMove, async (request, peer, { signal }) => {
    const bucket = await findAgreed(parts, request, peer, { signal });
    requireHome(bucket);
    const { uploads, keys, locks } = await findLost({ parts, bucket, site: peer.name }, { signal });
    return { uploads, keys, locks: locks.length };
  });
}

/** Creates the method with which a standby says what it has. */
export function serveCopyLookups(parts: SiteParts): PeerMethod {
  const { kv } = parts.context;
  return answering(lookUpCopies, async (request, peer, { signal }) => {
    const bucket = await findAgreed(parts, request, peer, { signal });
    const store = (await readRecord(kv, storeCodec, storeKey, { signal }))?.record;
    const has = async (key: Uint8Array) => {
      const kind = String.fromCharCode(key[0] ?? 0);
      const stored = hex(key.subarray(1)).startsWith(bucket.id) ? await kv.get(key, { signal }) : undefined;
      if (stored === undefined) return false;
      if (kind === keyPrefixes.appLock) return isInForce(appLockCodec.decode(stored.value), bucket, store);
      return kind === keyPrefixes.upload;
    };
    const found = await mapBounded(request.keys, readsAtOnce, has);
    return { states: found.map((isStored) => (isStored ? ('stored' as const) : ('unknown' as const))) };
  });
}
