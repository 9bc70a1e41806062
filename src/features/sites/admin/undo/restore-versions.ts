/**
 * The home's side of an undo. It receives the records of deleted versions, and commits each as a new version if its key
 * is still as the caller saw it. Blocks that garbage collection has not deleted yet are used again, and the others are
 * downloaded from the caller. No block is decrypted, so the ETag, the checksums and the encryption stay the same.
 */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { mapBounded } from '../../../../base/async/promises.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { give } from '../../../../base/memory/block-memory.ts';
import { MiB } from '../../../../base/units.ts';
import { hasName } from '../../../../contracts/storage/block-name.ts';
import { placingFor } from '../../../../store/catalog/bucket-classes.ts';
import { findBucket, reloadBucket } from '../../../../store/catalog/buckets.ts';
import {
  defineRecord,
  enumField,
  flagField,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
} from '../../../../store/catalog/codec.ts';
import { findReplaceable, stillCurrent } from '../../../../store/catalog/find-version.ts';
import { protectionOf } from '../../../../store/catalog/object-lock.ts';
import { type BucketRecord, classOf } from '../../../../store/catalog/records/bucket.ts';
import {
  tombstoneKey,
  type VersionRecord,
  versionCodec,
  versionKey,
  versionNameCodec,
} from '../../../../store/catalog/records/version.ts';
import { isReplicated, isWriter, requireHome } from '../../../../store/catalog/replicated.ts';
import { insertedOrigin, stampsPerMs } from '../../../../store/catalog/stamps.ts';
import { absent, type Stored, unchanged } from '../../../../store/catalog/stored.ts';
import { type NewVersion, type PutVersion, putVersion } from '../../../../store/catalog/versions.ts';
import { WriteSession } from '../../../../store/object/content/write-session.ts';
import type { BlockLocation } from '../../../../store/replica/block-store.ts';
import { sealNamed } from '../../../../store/volume/stored-form.ts';
import { type ArrivedBlock, type Downloader, maxManifestBytes } from '../../blocks/download.ts';
import { type Block, storeContent } from '../../blocks/store-block.ts';
import { decodeMessage, type PeerMethod } from '../../peers.ts';
import { idOf } from '../../protocol/core/merge.ts';
import { withNewObjects } from '../../protocol/losses.ts';
import { bucketFields } from '../../protocol/messages.ts';
import { type GuardDependencies, guardWrite, seeEarlierWrites } from '../../requests/guard.ts';
import { WriteTransfer } from '../../requests/standby/write-transfer.ts';
import { findAgreed } from '../../roles/agree.ts';
import { changeTally } from './kept-monitor.ts';
import { originalOf, type Restoration } from './plan-undo.ts';

const restorationCodec = defineRecord('restoration', 1, {
  version: required(1, recordField(versionCodec)),
  becomesCurrent: required(2, flagField),
  after: optional(3, recordField(versionNameCodec)),
});

const resultFields = {
  /** `changed` means that the key or the bucket is no longer as the caller saw it. */
  outcome: required(1, enumField(['restored', 'changed', 'failed'])),
  reason: optional(2, textField),
};
export type Result = RecordOf<typeof resultFields>;

const answerCodec = defineRecord('restore answer', 1, {
  results: required(1, listField(recordField(defineRecord('result of a restoration', 1, resultFields)))),
});

/**
 * While the home works, it sends zero bytes, so that the call does not count as stalled. No record begins with a zero
 * byte.
 */
export const restoreAtHome = {
  name: 'restore',
  request: defineRecord('restore request', 1, {
    ...bucketFields,
    restorations: required(3, listField(recordField(restorationCodec))),
    /** Whether versioning was enabled when the caller made its plan. */
    keepsHistory: required(4, flagField),
  }),
  answer: {
    ...answerCodec,
    decode: (bytes: Uint8Array) => answerCodec.decode(bytes.subarray(bytes.findIndex(Boolean))),
  },
};

export type Batch = {
  readonly bucket: BucketRecord;
  readonly restorations: readonly Restoration[];
  readonly keepsHistory: boolean;
  /** The site that keeps the versions. The default is this site. */
  readonly from?: string;
};

const keepAliveMs = 5_000;
const versionsAtOnce = 32;

export class Restorer {
  readonly #deps: GuardDependencies;
  readonly #memory = new Semaphore('blocks of an undo', 64 * MiB, Number.POSITIVE_INFINITY);

  constructor(deps: GuardDependencies) {
    this.#deps = deps;
  }

  get methods(): PeerMethod[] {
    return [this.#method()];
  }

  #method(): PeerMethod {
    const { name } = restoreAtHome;
    const deps = this.#deps;
    const restore = this.restore.bind(this);
    return {
      name,
      async *answer(peer, bytes, { signal }) {
        const request = decodeMessage(restoreAtHome.request, bytes, { site: peer.name, method: name });
        const bucket = await findAgreed(deps, request, peer, { signal });
        const work = restore({ ...request, bucket, from: peer.name }, { signal });
        const ended = work.catch(() => undefined);
        while (!(await settlesWithin(ended, keepAliveMs, { clock: deps.context.clock, signal })))
          yield Uint8Array.of(0);
        yield answerCodec.encode({ results: await work });
      },
    };
  }

  /** Resolves with one result for each restoration. Like a client's write, it waits for the standby. */
  restore(batch: Batch, options: CallOptions): Promise<Result[]> {
    const deps = this.#deps;
    const { kv } = deps.context;
    const { bucket, from: site } = batch;
    const downloader = site === undefined ? undefined : deps.intakes.downloaderFor(site);
    const work = async () => {
      if (isReplicated(bucket) && isWriter(bucket.sites)) await seeEarlierWrites(deps, bucket, options);
      const stored = await findBucket(kv, bucket.name, options);
      requireHome(stored.record);
      if (stored.record.id !== bucket.id) throw new CopysetError('not_found', `bucket ${bucket.name} was deleted`);
      const distance = 1 + deps.context.random.integer(stampsPerMs);
      const results = await mapBounded(batch.restorations, versionsAtOnce, (restoration) =>
        this.#restoreOne({ ...restoration, bucket: stored, batch, downloader, distance }, options).catch(asFailure),
      );
      // A link takes new objects off the bucket's losses, but no link brings these objects to the home.
      const count = batch.restorations.filter((each, at) => each.becomesCurrent && results[at]?.outcome === 'restored');
      await changeTally(deps, bucket.id, { update: (tally) => withNewObjects(tally, count.length) }, options);
      return results;
    };
    return guardWrite(deps, { bucket: bucket.name, decides: true }, work, options);
  }

  async #restoreOne(task: Task, options: CallOptions): Promise<Result> {
    const { context } = this.#deps;
    const { record } = task.bucket;
    const placing = placingFor(record, task.version);
    const session = new WriteSession(context, { classId: classOf(placing), quorum: placing.writeQuorum });
    try {
      if ((await this.#planWrite(task, options)) === undefined) return { outcome: 'changed' };
      await this.#storeContent(session, task, options);
      using toStandby = new WriteTransfer(this.#deps, this.#deps.sender, {
        bucket: record.name,
        key: task.version.key,
      });
      await toStandby.finish({ ...task.version, classId: session.classId }, options);
      const committing = { ...options, contents: [task.version] };
      return await session.commit<Result>(async (guard) => {
        const write = await this.#planWrite(task, options);
        if (write === undefined) return { outcome: 'changed' };
        const version = { ...write.version, classId: session.classId };
        const { kind } = await putVersion(context.kv, { ...write, cause: 'writeBack', version, guard }, options);
        return kind === 'layout-moved' ? kind : { outcome: kind === 'committed' ? 'restored' : 'changed' };
      }, committing);
    } finally {
      session.end();
    }
  }

  /** Resolves with undefined if the restoration no longer fits the key or the bucket. */
  async #planWrite(task: Task, options: CallOptions): Promise<Omit<PutVersion, 'guard'> | undefined> {
    const { kv, stamps, random } = this.#deps.context;
    const { version, becomesCurrent, after } = task;
    const bucket = await reloadBucket(kv, task.bucket, options);
    const { id, versioning, sites } = bucket.record;
    if ((versioning === 'enabled') !== task.batch.keepsHistory) return undefined;
    const found = await findReplaceable(kv, bucket.record, version.key, options);
    const current = found.current?.record;
    const write = {
      bucket,
      stamps,
      found,
      version: restoredFrom(version, stamps.passedMs()),
      // The empty condition makes the write fail if this site is no longer the home.
      condition: () => undefined,
      expect: [unchanged(bucket), ...stillCurrent(bucket.record, found)],
    };
    const isInserted = !becomesCurrent || sites?.writers !== undefined;
    const origin = isInserted ? insertedOrigin : stamps.origin;
    const site = origin | (isReplicated(bucket.record) ? bucket.record.sites.selfNumber : 0);
    const placedAt = (stamp: number, more: { readonly modifiedAtMs?: number }) => {
      const name = { key: version.key, stamp, site };
      const isFree = [absent(versionKey(id, name)), absent(tombstoneKey(id, name))];
      return { ...write, place: { stamp, origin, ...more }, expect: [...write.expect, ...isFree] };
    };
    const { modifiedAtMs } = version;
    if (!becomesCurrent) {
      if (current === undefined || versioning !== 'enabled') return undefined;
      if (version.stamp < current.stamp) return placedAt(version.stamp - task.distance, { modifiedAtMs });
      return placedAt(current.stamp - 1 - random.integer(stampsPerMs), { modifiedAtMs });
    }
    if ((current && idOf(current)) !== (after && idOf(after))) return undefined;
    // In a multi-primary bucket, another writer may have a newer version that has not arrived yet. The restored version
    // sorts right after its original, so that it cannot hide that write. The distance is random, because a version that
    // is restored twice needs two ids.
    const above = Math.max(version.stamp, current?.stamp ?? 0);
    const stamp = isInserted ? above + 1 + random.integer(stampsPerMs) : stamps.next(above).stamp;
    if (version.isDeleteMarker) return placedAt(stamp, { modifiedAtMs });
    return { ...placedAt(stamp, {}), event: { name: 'ObjectCreated:Copy', origin: undefined } };
  }

  #storeContent(session: WriteSession, { version, downloader }: Task, options: CallOptions): Promise<void> {
    const { context } = this.#deps;
    const readHere = async (block: BlockLocation): Promise<ArrivedBlock> => {
      using held = new DisposableStack();
      held.use(await this.#memory.acquire(Math.min(this.#memory.capacity, block.bytes ?? maxManifestBytes), options));
      const content = held.adopt(await context.blocks.read(block, { ...options, skipsTiers: true }), give);
      if (!hasName([content], block.name))
        throw new CopysetError('block.damaged', `block ${block.name} was read with wrong bytes`);
      const kept = held.move();
      return {
        content,
        seal: (classId) => sealNamed(block.name, [content], classId),
        [Symbol.dispose]: () => kept.dispose(),
      };
    };
    const fetch = ({ name, bytes }: Block) => {
      const block = { name, bytes, classId: version.classId };
      return downloader?.download(block, options) ?? readHere(block);
    };
    return storeContent(context, session, version, { ...options, fetch, memory: this.#memory });
  }
}

type Task = Restoration & {
  readonly bucket: Stored<BucketRecord>;
  readonly batch: Batch;
  readonly downloader: Downloader | undefined;
  /** How far below its original an older version is inserted. A batch shares it, so that they keep their order. */
  readonly distance: number;
};

/** A lock that no longer protects the version is left out, so that the bucket's default retention applies. */
function restoredFrom(version: VersionRecord, nowMs: number): NewVersion {
  const { lock } = version;
  return {
    ...version,
    homeEpoch: 0,
    changeCount: undefined,
    parentStamp: undefined,
    parentSite: undefined,
    removedAtMs: undefined,
    uploadId: undefined,
    undoOf: originalOf(version),
    lock: protectionOf(lock, { nowMs }) === undefined ? undefined : { ...lock, lineage: undefined },
  };
}

/** Turns an error that concerns only one version into its result. Any other error ends the undo. */
function asFailure(error: unknown): Result {
  if (!isCopysetError(error, 'block.unavailable', 'block.damaged', 'request.too_large', 'object.locked')) throw error;
  return { outcome: 'failed', reason: error.message };
}
