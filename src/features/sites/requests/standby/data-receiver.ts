/** The standby's side of data-sender.ts. Any node can answer these calls, because their result is in the catalog. */

import { type CallOptions, raceAbort } from '../../../../base/async/abort.ts';
import { eachBounded } from '../../../../base/async/promises.ts';
import { Semaphore } from '../../../../base/async/semaphore.ts';
import type { BlockName } from '../../../../base/block-name.ts';
import { isCopysetError } from '../../../../base/errors.ts';
import { getOrCreate } from '../../../../base/memoize.ts';
import { KiB, MiB } from '../../../../base/units.ts';
import { idOfWhole } from '../../../../store/catalog/early-parts.ts';
import { classOf } from '../../../../store/catalog/records/bucket.ts';
import { epochKey } from '../../../../store/catalog/records/layout-entry.ts';
import { partCodec, partKey, partsOf } from '../../../../store/catalog/records/part.ts';
import type { ReplicatedBucket } from '../../../../store/catalog/replicated.ts';
import { scanRecords } from '../../../../store/catalog/stored.ts';
import { removeParts } from '../../../../store/catalog/uploads.ts';
import { decodeNode, walkContent } from '../../../../store/object/content/manifest.ts';
import { WriteSession } from '../../../../store/object/content/write-session.ts';
import { type Downloader, maxManifestBytes } from '../../blocks/download.ts';
import { adoptBlock, type Block } from '../../link/fetch-content.ts';
import { answering, type PeerMethod } from '../../peers.ts';
import type { SiteParts } from '../../protocol/parts.ts';
import { findAgreed } from '../../roles/agree.ts';
import { answeringLong, type ProgressOptions } from '../../roles/long-calls.ts';
import { type DataRequest, forgetData, laneOf, storeData, windowBytes } from './messages.ts';

/** A tiny block counts as this large, which limits how many are fetched at once. */
const minChargedBytes = 256 * KiB;
/** Any further blocks of a write are read once more when it ends. */
const maxVerifiedBlocks = 131_072;
const chargedBytes = ({ bytes = maxManifestBytes }: Block) => Math.max(minChargedBytes, bytes);

export function serveData(parts: SiteParts): PeerMethod[] {
  const { kv, clock } = parts.context;
  const receivers = new Map<string, DataReceiver>();
  const receiverFor = (site: string) => getOrCreate(receivers, site, () => new DataReceiver(parts, site));
  return [
    answeringLong(clock, storeData, async (request, peer, options) => {
      const bucket = await findAgreed(parts, request, peer, options);
      await receiverFor(peer.name).store(bucket, request, options);
      return {};
    }),
    answering(forgetData, async (request, peer, options) => {
      await findAgreed(parts, request, peer, options);
      await removeParts(kv, request.transfer, options);
      return {};
    }),
  ];
}

/** The state of one call. */
type Task = {
  readonly request: DataRequest;
  readonly session: WriteSession;
  /** The blocks that earlier calls of the same write have verified. They need not be read again. */
  readonly verified: ReadonlySet<BlockName>;
  readonly call: CallOptions;
  readonly onDownloaded: () => void;
};

/** Receives the data of one home. It shares no queue with the links, which must never wait for this data. */
class DataReceiver {
  readonly #parts: SiteParts;
  readonly #downloader: Downloader;
  readonly #memory = {
    local: new Semaphore('blocks that a standby already has', 32 * MiB, Number.POSITIVE_INFINITY),
  };
  /** The last task that stores each block. A second task for the same block waits, and then finds it in this site. */
  readonly #storing = new Map<string, Promise<unknown>>();

  constructor(parts: SiteParts, site: string) {
    this.#parts = parts;
    this.#downloader = parts.downloaderFor(site);
  }

  /** Resolves when all blocks of the content are verified and durable, and an early part protects them. */
  async store(bucket: ReplicatedBucket, request: DataRequest, { signal, onProgress }: ProgressOptions): Promise<void> {
    const { context } = this.#parts;
    const call = { signal };
    const session = new WriteSession(context, { classId: classOf(bucket), quorum: bucket.writeQuorum });
    using _ = { [Symbol.dispose]: session.end };
    let downloaded = 0;
    await this.#storeContent({
      request,
      session,
      call,
      verified: request.isWhole ? await this.#findVerified(request, session.classId, call) : new Set(),
      onDownloaded: () => onProgress?.(++downloaded),
    });
    const { key, number, bytes, blocks, manifest, manifestDepth } = request;
    const content = { bucketId: bucket.id, classId: session.classId, blocks, manifest, manifestDepth };
    const uploadId = request.isWhole ? idOfWhole(content) : request.transfer;
    const { modifiedAtMs } = context.stamps.next();
    const value = partCodec.encode({ ...content, uploadId, key, number, bytes, etag: '', modifiedAtMs, isEarly: true });
    const committing = { ...call, contents: [content] };
    await session.commit(async (guard) => {
      const expect = [{ kind: 'value', key: epochKey(guard.classId), value: guard.epoch } as const];
      const put = [{ key: partKey(uploadId, number), value }];
      return (await context.kv.commit({ expect, put }, call)).committed || 'layout-moved';
    }, committing);
  }

  async #findVerified({ transfer }: DataRequest, classId: number, call: CallOptions): Promise<Set<BlockName>> {
    const { context } = this.#parts;
    const names = new Set<BlockName>();
    for await (const { record: part } of scanRecords(context.kv, partCodec, partsOf(transfer), call)) {
      if (part.classId !== classId) continue;
      try {
        for await (const { ref } of walkContent(context, part, { ...call, skipsRepeats: true }))
          if (names.add(ref.name).size === maxVerifiedBlocks) return names;
      } catch (error) {
        if (!isCopysetError(error, 'block.unavailable')) throw error;
      }
    }
    return names;
  }

  async #storeContent(task: Task): Promise<void> {
    const { context } = this.#parts;
    const { request, session, call } = task;
    const readNode = async ({ name }: Block) => {
      await this.#storeBlock(task, { name });
      return decodeNode(await context.blocks.read({ name, classId: session.classId }, call));
    };
    const distinctBlocks = async function* () {
      for await (const { ref } of walkContent(context, request, { ...call, readNode, skipsRepeats: true })) yield ref;
    };
    const bounds = { atOnce: windowBytes / minChargedBytes, maxBytes: windowBytes, bytesOf: chargedBytes };
    await eachBounded<Block>(distinctBlocks(), bounds, (block) => this.#storeBlock(task, block), call);
  }

  async #storeBlock(task: Task, block: Block): Promise<void> {
    const id = `${laneOf(task.request)} ${block.name}`;
    const earlier = this.#storing.get(id) ?? Promise.resolve();
    const work = raceAbort(earlier, task.call.signal).then(() => this.#adoptOrDownload(task, block));
    const ended = Promise.allSettled([earlier, work]).then(() => {
      if (this.#storing.get(id) === ended) this.#storing.delete(id);
    });
    this.#storing.set(id, ended);
    await work;
  }

  async #adoptOrDownload(task: Task, block: Block): Promise<void> {
    const { request, session, call } = task;
    const withMemory = <T>(memory: Semaphore, work: () => Promise<T>) =>
      memory.use(Math.min(memory.capacity, chargedBytes(block)), work, call);
    const isVerified = task.verified.has(block.name);
    if (await withMemory(this.#memory.local, () => adoptBlock(session, block, { ...call, isVerified }))) return;
    const options = { ...call, isSmall: laneOf(request) === 'small' };
    using arrived = await this.#downloader.download({ ...block, classId: request.classId }, options);
    await session.writeSealed(arrived.seal(session.classId), call);
    task.onDownloaded();
  }
}
