/** Checks a target that is new or comes from another site, and stores a new one. */

import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import { Semaphore } from '../../base/async/semaphore.ts';
import { CopysetError, isCopysetError, throwIfBug, toCopysetError } from '../../base/errors.ts';
import { cmd } from '../../base/shell.ts';
import type { NewTarget } from '../../contracts/admin/target-service.ts';
import { withoutLinks } from '../../contracts/options/real-path.ts';
import { refuseUnexpandedPath } from '../../contracts/options/unexpanded.ts';
import { checkKey } from '../../contracts/s3/names.ts';
import { newId } from '../../contracts/storage/ids.ts';
import { findBucket } from '../../store/catalog/buckets.ts';
import { refusePartialFork } from '../../store/catalog/forks.ts';
import { allTargets, type TargetRecord, targetCodec, targetKey } from '../../store/catalog/records/attachment.ts';
import { asRead, collectRecords, scanRecords } from '../../store/catalog/stored.ts';
import { parallelSystemCalls } from './copier.ts';
import type { TargetDependencies } from './dependencies.ts';
import type { Destination } from './destination.ts';
import { locate, overlaps, refuseOwnLocation } from './destinations/location.ts';
import { openDestination } from './destinations/open-destination.ts';
import { shownUrl } from './status.ts';

/** Each target reads the whole change log. */
const maxTargets = 64;

export async function addTarget(
  deps: TargetDependencies,
  input: NewTarget,
  options: CallOptions,
): Promise<TargetRecord> {
  const { kv, random } = deps;
  const { name, bucket, url, prefix = '', deletes = false, overwrites = false, bytesPerSecond } = input;
  if (prefix !== '') checkKey(prefix);
  if (url.startsWith('/')) refuseUnexpandedPath(url);
  const { record } = await findBucket(kv, bucket, options);
  refusePartialFork(record);
  const { id: bucketId, encryption } = record;
  const encrypted = input.plainText ? ('plain-text' as const) : ('encrypted' as const);
  if (encryption !== undefined && !input.plainText && locate(url).kind !== 's3')
    throw new CopysetError('request.invalid', `Bucket ${bucket} is encrypted, but files would hold plain text`, {
      details: { hint: 'choose a target in S3, or accept that with --plain-text' },
    });
  const all = await Array.fromAsync(scanRecords(kv, targetCodec, allTargets, options));
  const earlier = all.find(({ record }) => record.name === name);
  const { id = newId<string>(random), scans = 0 } = earlier?.record ?? {};
  const settings = { name, bucket, bucketId, prefix, url, deletes, overwrites, encrypted, bytesPerSecond };
  const target = { ...earlier?.record, ...settings, id, scans: scans + 1 };
  const others = all.map(({ record }) => record);
  await refuseClashes(deps, target, others);
  await prepare(deps, target, options);
  const key = targetKey(name);
  const commit = { expect: [asRead(key, earlier)], put: [{ key, value: targetCodec.encode(target) }] };
  if ((await kv.commit(commit, options)).committed) return target;
  throw new CopysetError('conflict', `Target ${name} was changed meanwhile; try again`);
}

/**
 * Rejects unless this site could copy to a target of another site. A directory must have the marker of that target, so
 * that a directory which only has the same path is not mistaken for it.
 */
export async function checkMove(deps: TargetDependencies, target: TargetRecord, options: CallOptions): Promise<void> {
  await refuseClashes(deps, target, await collectRecords(deps.kv, targetCodec, allTargets, options));
  try {
    await withDestination(deps, target, (destination) => destination.checkReachable(), options);
  } catch (cause) {
    throwIfBug(cause);
    const reason = isCopysetError(cause, 'disk.not_found')
      ? `it lacks the marker of target ${target.name}, so it is another directory or is not mounted`
      : toCopysetError(cause).message;
    throw new CopysetError('request.invalid', `Cannot use ${shownUrl(target.url)} from this site: ${reason}`, {
      cause,
    });
  }
}

async function refuseClashes(
  deps: TargetDependencies,
  target: TargetRecord,
  all: readonly TargetRecord[],
): Promise<void> {
  if (all.filter(({ name }) => name !== target.name).length >= maxTargets)
    throw new CopysetError('request.too_large', `A store can have at most ${maxTargets} targets`);
  refuseOwnLocation(locate(await withoutLinks(target.url)), await Promise.all(deps.ownLocations().map(withoutLinks)));
  for (const other of all) await refuseClash(target, other);
}

/** The records of copies are valid for one destination, and two targets must not write the same names. */
async function refuseClash(target: TargetRecord, other: TargetRecord): Promise<void> {
  const [here, there] = [locate(await withoutLinks(target.url)), locate(await withoutLinks(other.url))];
  if (other.name === target.name) {
    const isSameDestination = overlaps(here, there) && here.names.length === there.names.length;
    if (isSameDestination && other.bucketId === target.bucketId && other.prefix === target.prefix) return;
    const problem =
      other.bucket === target.bucket && other.bucketId !== target.bucketId
        ? `Target ${other.name} belongs to a bucket ${other.bucket} that was deleted`
        : `Target ${other.name} copies s3://${other.bucket}/${other.prefix} to ${shownUrl(other.url)}`;
    const hint = `choose another name, or first run ${cmd`copyset target rm ${other.name}`}`;
    throw new CopysetError('already_exists', problem, { details: { hint } });
  }
  const written = (location: typeof here, { prefix }: TargetRecord) => ({
    ...location,
    names: [...location.names, ...prefix.split('/').slice(0, -1)],
  });
  if (here.server === there.server && overlaps(written(here, target), written(there, other)))
    throw new CopysetError('request.invalid', `Target ${other.name} writes to the same place; choose another path`);
}

export async function prepare(deps: TargetDependencies, target: TargetRecord, options: CallOptions): Promise<void> {
  const explain = (cause: unknown) => {
    throwIfBug(cause);
    // The usual hints of the error codes speak of this store, and `access.denied` would blame the caller's key.
    const hint = 'the bucket or the parent directory must exist, and the server must be able to write there';
    const problem = `Cannot use ${shownUrl(target.url)}: ${toCopysetError(cause).message}`;
    throw new CopysetError('request.invalid', problem, { cause, details: { hint } });
  };
  await withDestination(deps, target, (destination) => destination.create().catch(explain), options);
}

async function withDestination(
  deps: TargetDependencies,
  target: TargetRecord,
  use: (destination: Destination) => Promise<void>,
  options: CallOptions,
) {
  using call = new LinkedAbort(options.signal);
  const systemCalls = new Semaphore('calls of a file system', parallelSystemCalls, Number.POSITIVE_INFINITY);
  using destination = await openDestination(deps, target, { signal: call.signal, systemCalls });
  await use(destination);
}
