/**
 * Wraps the content keys of all versions with the current keys, so that older keys can be destroyed. No block is read
 * or written. The store must also learn which master keys it still needs, while clients keep writing:
 *
 * 1. All recorded master keys but the current one are flagged as retiring. A later write that uses one, for example on
 *    a node with an outdated file, removes that flag.
 * 2. The earlier writes end. A commit without a write session fails instead, and is planned again.
 * 3. Open uploads are read, and then versions, so that an upload that is completed meanwhile is not missed. A fork that
 *    is filled meanwhile may copy a version before it is rewrapped, so it is read again when it is finished.
 * 4. The retiring keys that nothing needs any more are removed from the record.
 *
 * A rewrap that is run again keeps the earlier work, but reads all versions: step 4 needs one unbroken scan.
 */

import type { CallOptions } from '../../../base/async/abort.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { keyNameOf } from '../../../base/encryption/key-source.ts';
import { currentKey } from '../../../base/encryption/master-keys.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { listBuckets } from '../../catalog/buckets.ts';
import { forkCursors } from '../../catalog/forks.ts';
import { allKept } from '../../catalog/kept.ts';
import { planRewrite } from '../../catalog/plan-versions.ts';
import { type BucketRecord, isFork, isPartialFork } from '../../catalog/records/bucket.ts';
import type { EncryptionRecord } from '../../catalog/records/encryption.ts';
import { allVersions, type VersionRecord, versionCodec, versionsIn } from '../../catalog/records/version.ts';
import {
  beginReads,
  isEmptyRange,
  type KeyRange,
  maxAttempts,
  readRecord,
  type Stored,
  scanRecords,
} from '../../catalog/stored.ts';
import { allUploads, uploadCodec } from '../../catalog/uploads.ts';
import { changeUsedKeys } from '../../catalog/used-keys.ts';
import type { Kv } from '../../kv/kv.ts';
import { withRetriedReads } from '../../kv/retried-reads.ts';
import type { ObjectContext } from '../context.ts';
import type { RaiseBarrier } from '../running-writes.ts';
import { openContentKey, wrapContentKey } from './content-keys.ts';

export type RewrapOptions = CallOptions & {
  readonly raiseBarrier: RaiseBarrier;
  readonly onRewrapped: () => void;
  /** Called for each version or upload that keeps an older key. */
  readonly onKept: (key: string, reason: string) => void;
};

const bounds = { atOnce: 16, maxBytes: 16, bytesOf: () => 1 };
const forkPollMs = 1_000;

export async function rewrapAll(store: ObjectContext, options: RewrapOptions): Promise<void> {
  const context = { ...store, kv: withRetriedReads(store.kv, store.clock) };
  const { kv, keys } = context;
  const call = { signal: options.signal };
  const currentId = keys?.ring && currentKey(await keys.ring.reread()).id;
  const begun = await changeUsedKeys(
    kv,
    ({ masterKeyIds, retiringIds = [], rewraps = 0, ...others }) => ({
      ...others,
      masterKeyIds: masterKeyIds.filter((id) => id === currentId),
      retiringIds: [...new Set([...masterKeyIds, ...retiringIds])],
      rewraps: rewraps + 1,
    }),
    call,
  );
  if (begun === undefined) return;
  await (await options.raiseBarrier(call)).passed(call);

  const confirm = await beginReads(kv, call);
  const finished = (await listBuckets(kv, call)).filter((bucket) => !isPartialFork(bucket));
  const needed = new Set<string | undefined>();
  const isOutdated = outdatedCheck(context, currentId, call);
  const visit = async ({ key, encryption }: Pick<VersionRecord, 'key' | 'encryption'>, update: () => Promise<void>) => {
    if (encryption === undefined) return;
    try {
      if (await isOutdated(encryption)) return await update();
    } catch (error) {
      if (!isCopysetError(error, 'key.unavailable', 'request.invalid', 'access.denied', 'format.damaged')) throw error;
      options.onKept(key, error.message);
    }
    needed.add(encryption.masterKeyId);
  };
  const refuseUpload = () => Promise.reject(new CopysetError('request.invalid', 'its upload is still open'));
  for await (const { record } of scanRecords(kv, uploadCodec, allUploads, call)) await visit(record, refuseUpload);
  const visitVersion = (version: Stored<VersionRecord>) =>
    visit(version.record, () => rewrapVersion(context, version, call).then(options.onRewrapped));
  const visitAll = (range: KeyRange) => eachBounded(encryptedVersions(kv, range, call), bounds, visitVersion, call);
  await visitAll(allVersions);
  for await (const { id } of laterForks(context, finished, call)) await visitAll(versionsIn(id));
  // The kept versions come last, so that a version that a replica removes meanwhile is not missed.
  await visitAll(allKept);
  // The operator destroys the older keys next, so the scan must not have missed a version.
  await confirm();

  await changeUsedKeys(
    kv,
    (record) => {
      if (record.rewraps !== begun.rewraps) throw new CopysetError('conflict', 'another node has begun a rewrap');
      return { ...record, retiringIds: record.retiringIds?.filter((id) => needed.has(id)) };
    },
    call,
  );
}

async function* encryptedVersions(kv: Kv, range: KeyRange, options: CallOptions) {
  for await (const version of scanRecords(kv, versionCodec, range, options)) {
    if (version.record.encryption !== undefined) yield version;
  }
}

/** Yields the forks that are not among the `known` buckets, each as soon as it is no longer being filled. */
async function* laterForks({ kv, clock }: ObjectContext, known: readonly BucketRecord[], options: CallOptions) {
  const ids = new Set(known.map(({ id }) => id));
  for (;;) {
    const later = (await listBuckets(kv, options)).filter((bucket) => isFork(bucket) && !ids.has(bucket.id));
    if (later.length === 0) return;
    // A partial fork without a cursor is being removed, which can take as long as a site is away.
    const isAnyFilling = !(await isEmptyRange(kv, forkCursors, options));
    const ready = later.filter((bucket) => !isAnyFilling || !isPartialFork(bucket));
    for (const fork of ready) {
      ids.add(fork.id);
      yield fork;
    }
    if (ready.length === 0) await clock.sleep(forkPollMs, options);
  }
}

/** An id from the key service begins with the version of its key, such as `vault:v2:`. */
function outdatedCheck({ keys }: ObjectContext, currentId: string | undefined, options: CallOptions) {
  const versionOf = (id: string) => id.slice(0, id.lastIndexOf(':'));
  const latest = new Map<string, Promise<{ readonly id: string }>>();
  return async ({ masterKeyId, serviceKeyId, kmsKeyId }: EncryptionRecord): Promise<boolean> => {
    if (serviceKeyId === undefined) return masterKeyId !== undefined && masterKeyId !== currentId;
    const service = keys?.service;
    if (service === undefined) return true;
    const name = keyNameOf(kmsKeyId);
    const current = latest.getOrInsertComputed(name, () => service.current(name, options));
    return versionOf((await current).id) !== versionOf(serviceKeyId);
  };
}

async function rewrapVersion(
  context: ObjectContext,
  found: Stored<VersionRecord>,
  options: CallOptions,
): Promise<void> {
  const { kv } = context;
  let version: Stored<VersionRecord> | undefined = found;
  for (let tries = 0; tries < maxAttempts; tries++) {
    const old = version?.record.encryption;
    if (version === undefined || old === undefined) return;
    const key = await openContentKey(context, old, options);
    const { record } = await wrapContentKey(context, old, { ...options, key });
    const encryption = { ...old, masterKeyId: undefined, serviceKeyId: undefined, ...record };
    if ((await kv.commit(planRewrite(version, { encryption }), options)).committed) return;
    version = await readRecord(kv, versionCodec, found.key, options);
  }
  throw new CopysetError('conflict', `gave up after ${maxAttempts} races for ${found.record.key}`);
}
