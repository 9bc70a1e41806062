/**
 * Finds the uploads and locks that a planned move would end. A standby for which writes wait continues them all
 * (complete-standby.ts), and any other site continues none.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { orForce } from '../../../contracts/admin/advice.ts';
import type { UploadId } from '../../../contracts/storage/ids.ts';
import { locksInForce, revokeLocks } from '../../../store/catalog/app-locks.ts';
import { abortUploadsIf } from '../../../store/catalog/lifecycle/expire.ts';
import type { BucketRecord } from '../../../store/catalog/records/bucket.ts';
import { requireHome } from '../../../store/catalog/replicated.ts';
import { scanRecords } from '../../../store/catalog/stored.ts';
import { type UploadRecord, uploadCodec, uploadsIn } from '../../../store/catalog/uploads.ts';
import { answering, type PeerMethod } from '../peers.ts';
import type { SiteDependencies } from '../protocol/dependencies.ts';
import { readLostInMove } from '../protocol/messages.ts';
import { findAgreed, type Partner } from './agree.ts';

const maxNamedUploads = 10;

/** Whether the site continues the uploads and locks if it becomes the home in a planned move. */
export function inheritsAll({ bucket: { sites }, site }: Partner): boolean {
  return sites.standby?.site === site && sites.standby.state !== 'behind';
}

async function findLost({ deps, bucket }: Partner, options: CallOptions) {
  const { kv } = deps.context;
  const lost = { uploads: 0, keys: [] as string[], logged: new Set<UploadId>() };
  // In a multi-primary bucket, the old home stays a writer, and keeps its uploads unless they need a lock.
  for await (const { record } of scanRecords(kv, uploadCodec, uploadsIn(bucket.id), options)) {
    if (bucket.sites.writers !== undefined && record.fence === undefined) continue;
    if (++lost.uploads <= maxNamedUploads) lost.keys.push(record.key);
    if (record.isLogged === true) lost.logged.add(record.id);
  }
  return { ...lost, locks: await Array.fromAsync(locksInForce(kv, bucket, options)) };
}

/**
 * Ends the uploads and locks that the target lacks, so that no other site keeps a copy whose end the new home would
 * never log. Call this while writes are held back. Resolves with true if the log has grown. Rejects with
 * `precondition_failed`, and changes nothing, if an upload would be lost without `abortsUploads`.
 */
export async function endLost(target: Partner, options: CallOptions & { readonly abortsUploads: boolean }) {
  if (inheritsAll(target)) return false;
  const { deps, bucket, site } = target;
  const { kv, stamps } = deps.context;
  const call = { signal: options.signal };
  const { uploads, keys, logged, locks } = await findLost(target, call);
  if (uploads > 0 && !options.abortsUploads) {
    // Clients choose the keys, so they must neither control a terminal nor look like a command that we recommend.
    const names = `${keys.map((key) => encodeURI(key)).join(', ')}${uploads > keys.length ? ' and others' : ''}`;
    const problem = `The move would abort ${counted(uploads, 'open upload')} that site ${site} cannot continue`;
    const advice = `Wait until they end, or force the move ${orForce}`;
    throw new CopysetError('precondition_failed', `${problem}: ${names}. ${advice}`);
  }
  // No site has a copy of the other uploads, so garbage collection can abort them later.
  const isDue = (now: BucketRecord, { id }: UploadRecord) => now.sites?.hold === 'moving' && logged.has(id);
  if (logged.size > 0) await abortUploadsIf(kv, { bucket, stamps, isDue }, call);
  await revokeLocks(kv, locks, call);
  return logged.size + locks.length > 0;
}

/** Creates the method with which the home answers the preview of a move. */
export function servePreviews(deps: SiteDependencies): PeerMethod {
  return answering(readLostInMove, async (request, peer, { signal }) => {
    const bucket = await findAgreed(deps, request, peer, { signal });
    requireHome(bucket);
    const target = { deps, bucket, site: peer.name };
    if (inheritsAll(target)) return { uploads: 0, keys: [], locks: 0 };
    const { uploads, keys, locks } = await findLost(target, { signal });
    return { uploads, keys, locks: locks.length };
  });
}
