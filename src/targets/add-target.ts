/** Checks a new target and stores it. */
import type { NewTarget } from '../admin/target-service.ts';
import { type CallOptions, LinkedAbort } from '../base/async/abort.ts';
import { Semaphore } from '../base/async/semaphore.ts';
import { CopysetError, throwIfBug, toCopysetError } from '../base/errors.ts';
import { newId } from '../base/ids.ts';
import { findBucket } from '../catalog/buckets.ts';
import { allTargets, type TargetRecord, targetCodec, targetKey } from '../catalog/records/target.ts';
import { asRead, scanRecords } from '../catalog/stored.ts';
import { checkKey } from '../object/names.ts';
import { parallelSystemCalls } from './copier.ts';
import type { TargetParts } from './parts.ts';
import { locate, overlaps, refuseOwnPlace, withoutLinks } from './places/location.ts';
import { openPlace } from './places/open-place.ts';
import { shownUrl } from './status.ts';

/** Each target reads the whole change log. */
const maxTargets = 64;

export async function addTarget(parts: TargetParts, input: NewTarget, options: CallOptions): Promise<TargetRecord> {
  const { kv, random } = parts;
  const { name, bucket, url, prefix = '', deletes = false, overwrites = false, bytesPerSecond } = input;
  if (prefix !== '') checkKey(prefix);
  const { id: bucketId } = (await findBucket(kv, bucket, options)).record;
  const all = await Array.fromAsync(scanRecords(kv, targetCodec, allTargets, options));
  const earlier = all.find(({ record }) => record.name === name);
  if (earlier === undefined && all.length >= maxTargets)
    throw new CopysetError('request.too_large', `A store can have at most ${maxTargets} targets`);
  const { id = newId<string>(random), scans = 0 } = earlier?.record ?? {};
  const target = { id, name, bucket, bucketId, prefix, url, deletes, overwrites, bytesPerSecond, scans: scans + 1 };
  refuseOwnPlace(locate(await withoutLinks(url)), await Promise.all(parts.ownPlaces().map(withoutLinks)));
  for (const { record } of all) await refuseClash(target, record);
  await prepare(parts, target, options);
  const key = targetKey(name);
  const commit = { expect: [asRead(key, earlier)], put: [{ key, value: targetCodec.encode(target) }] };
  if ((await kv.commit(commit, options)).committed) return target;
  throw new CopysetError('conflict', `Target ${name} was changed meanwhile; try again`);
}

/** The records of copies are valid for one place, and two targets must not write the same names. */
async function refuseClash(target: TargetRecord, other: TargetRecord): Promise<void> {
  const [here, there] = [locate(await withoutLinks(target.url)), locate(await withoutLinks(other.url))];
  if (other.name === target.name) {
    const isSamePlace = overlaps(here, there) && here.names.length === there.names.length;
    if (isSamePlace && other.bucketId === target.bucketId && other.prefix === target.prefix) return;
    const problem =
      other.bucket === target.bucket && other.bucketId !== target.bucketId
        ? `Target ${other.name} belongs to a bucket ${other.bucket} that was deleted`
        : `Target ${other.name} copies s3://${other.bucket}/${other.prefix} to ${shownUrl(other.url)}`;
    const hint = `choose another name, or first run \`copyset target rm ${other.name}\``;
    throw new CopysetError('already_exists', problem, { details: { hint } });
  }
  const written = (location: typeof here, { prefix }: TargetRecord) => ({
    ...location,
    names: [...location.names, ...prefix.split('/').slice(0, -1)],
  });
  if (here.server === there.server && overlaps(written(here, target), written(there, other)))
    throw new CopysetError('request.invalid', `Target ${other.name} writes to the same place; choose another path`);
}

async function prepare(parts: TargetParts, target: TargetRecord, options: CallOptions): Promise<void> {
  using call = new LinkedAbort(options.signal);
  const systemCalls = new Semaphore('calls of a file system', parallelSystemCalls, Number.POSITIVE_INFINITY);
  using place = await openPlace(parts, target, { signal: call.signal, systemCalls });
  await place.create().catch((cause: unknown) => {
    throwIfBug(cause);
    // The usual hints of the error codes speak of this store, and `access.denied` would blame the caller's key.
    const hint = 'the bucket or the parent directory must exist, and the server must be able to write there';
    const problem = `Cannot use ${shownUrl(target.url)}: ${toCopysetError(cause).message}`;
    throw new CopysetError('request.invalid', problem, { cause, details: { hint } });
  });
}
