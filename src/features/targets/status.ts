/** Describes targets from their records in the catalog, so all nodes give the same answer. */

import type { CallOptions } from '../../base/async/abort.ts';
import type { TargetStatus } from '../../contracts/admin/target-service.ts';
import type { TargetRecord } from '../../store/catalog/records/attachment.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { readRecord } from '../../store/catalog/stored.ts';
import type { Kv } from '../../store/kv/kv.ts';
import { mayHaveLeftovers } from './leftovers.ts';
import { retriesAt, retryCodec, type TargetProgress, targetProgressCodec, targetProgressKey } from './records.ts';

/** The progress of a target whose scan has not begun. */
export const noProgress: TargetProgress = {
  revision: 0,
  incarnation: '',
  scans: 0,
  scanAfter: '',
  watermarkMs: 0,
  handledMs: 0,
  pendingObjects: 0,
  pendingBytes: 0,
  uncopiedObjects: 0,
};

const explanations = {
  unreachable: (reason: string) => `is unreachable: ${reason}. Copying continues when it is back.`,
  full: (reason: string) => `is full: ${reason}. Copying continues when it has space.`,
  'read-only': (reason: string) => `refuses writes: ${reason}. Copying continues when it accepts them.`,
  paused: (reason: string) => `is paused, because ${reason}.`,
};

export async function readStatus(kv: Kv, target: TargetRecord, options: CallOptions): Promise<TargetStatus> {
  const { id, name, bucket, prefix, url, deletes, overwrites, scans } = target;
  const stored = (await readRecord(kv, targetProgressCodec, targetProgressKey(id), options))?.record ?? noProgress;
  const progress = stored.scans === scans ? stored : { ...stored, scanAfter: '', watermarkMs: 0, handledMs: 0 };
  const { trouble, problem = '', scanAfter, pendingObjects, pendingBytes, uncopiedObjects } = progress;
  const isScanning = scanAfter !== undefined || (mayHaveLeftovers(target) && progress.handledMs === 0);
  return {
    name,
    bucket,
    prefix,
    url: shownUrl(url),
    deletes,
    overwrites,
    plainText: target.encrypted && target.encrypted === 'plain-text',
    limitBytesPerSecond: target.bytesPerSecond,
    state: trouble ?? (isScanning ? 'scanning' : pendingObjects > 0 ? 'catching-up' : 'in-sync'),
    problem: trouble && `Target ${name} ${explanations[trouble](problem.replace(/\.$/, ''))}`,
    remedy: progress.remedy,
    watermarkMs: progress.watermarkMs || undefined,
    handledMs: progress.handledMs || undefined,
    pendingObjects,
    pendingBytes,
    uncopiedObjects,
  };
}

/** `status` must stay cheap, so it reads only this many retry records of a target. */
const maxRetriesRead = 1_000;

/** Whether `--overwrite` would let some of the uncopied objects through. */
export async function hasTakenNames(kv: Kv, target: TargetRecord, options: CallOptions): Promise<boolean> {
  if (target.overwrites) return false;
  const { entries } = await kv.range({ ...retriesAt(target.id), limit: maxRetriesRead }, options);
  return entries.some(({ value }) => retryCodec.decode(value).isNameTaken === true);
}

/** Whether a target from before `encrypted` existed copies a bucket that encrypts by default. */
export async function decryptsUnasked(kv: Kv, target: TargetRecord, options: CallOptions): Promise<boolean> {
  if (target.encrypted !== undefined) return false;
  const bucket = (await readRecord(kv, bucketCodec, bucketKey(target.bucket), options))?.record;
  return bucket?.id === target.bucketId && bucket.encryption !== undefined;
}

/** Leaves out the user and the names of the files with secrets. */
export function shownUrl(url: string): string {
  if (url.startsWith('/')) return url;
  const [destination = '', query] = url.split('?');
  const endpoint = new URLSearchParams(query).get('endpoint');
  return endpoint === null ? destination : `${destination}?endpoint=${endpoint}`;
}
