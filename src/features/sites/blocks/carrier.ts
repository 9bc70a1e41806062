/**
 * Every node is a *carrier*: it fetches the blocks that an intake (intake.ts) deals to it, and stores them. All of its
 * work is idempotent, and ends with an early part. A carrier remembers nothing, so its death costs only what it had not
 * finished.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { allDone } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { MiB } from '../../../base/units.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import type { BucketId, UploadId } from '../../../contracts/storage/ids.ts';
import type { BlockRef } from '../../../store/catalog/codec.ts';
import type { Content } from '../../../store/catalog/records/version.ts';
import { stillPlaced } from '../../../store/catalog/versions.ts';
import type { Put } from '../../../store/kv/kv.ts';
import type { ManifestNode } from '../../../store/object/content/manifest.ts';
import { WriteSession } from '../../../store/object/content/write-session.ts';
import type { ObjectContext } from '../../../store/object/context.ts';
import type { SizedContent } from '../../../store/object/standby-transfer.ts';
import type { BaseRange } from '../protocol/messages.ts';
import { readBaseRange } from './bases/site-receiver.ts';
import type { Downloader } from './download.ts';
import { putOfTask, putOfWhole } from './early-parts.ts';
import { type Block, storeBlock, storeContent, storeManifest } from './store-block.ts';

/** Says where the blocks of one object come from, and how this site stores them. */
export type Delivery = {
  readonly source: string;
  readonly classInSource: number;
  readonly bucketId: BucketId;
  readonly key: string;
  readonly classId: number;
  readonly quorum: number;
  /** No client waits for the blocks, so they must not take the space that is kept for clients. */
  readonly isBackground: boolean;
  /** The source has committed the version, so the early parts are kept for longer. */
  readonly isOfVersion?: true | undefined;
  /** The open upload for which the source has announced the blocks. They are stored only in spare space. */
  readonly upload?: UploadId | undefined;
};

/** The base of a difference, as ranges of this site's blocks in one placement class. */
export type StoredBase = { readonly classId: number; readonly ranges: readonly BaseRange[] };

export type Task = Delivery & {
  /** Without this, the task fails after a short outage of the link, because another node may still reach the source. */
  readonly isPatient?: boolean;
  readonly blocks: readonly (BlockRef & { readonly base?: StoredBase | undefined })[];
};

export type TaskReport = {
  /** The size of the blocks that came as they are, and of those that came as differences. */
  readonly plainBytes: number;
  readonly rebuiltBytes: number;
  /** The bytes that the differences have kept off the link. */
  readonly savedBytes: number;
  /** These two are the state of the carrier's `Downloader`. */
  readonly windowBytes: number;
  readonly wantsDifferences: boolean;
};

export type Whole = Delivery & {
  readonly content: SizedContent;
  /** The number of the early part. Two versions with the same content need a part each. */
  readonly number: number;
  /** Whether carriers have just verified all blocks of the content. */
  readonly isVerified: boolean;
};

/** Small objects have their own limits in both sites, so that they never queue behind large ones. */
export const maxSmallBytes = MiB;

const shortPatienceMs = 5_000;

type DownloaderFor = (source: string, use?: 'small-writes') => Downloader;

export class Carrier {
  readonly #context: ObjectContext;
  readonly #downloaderFor: DownloaderFor;
  readonly #readMemory = new Semaphore('blocks that a carrier already has', 64 * MiB, Number.POSITIVE_INFINITY);

  constructor(context: ObjectContext, downloaderFor: DownloaderFor) {
    this.#context = context;
    this.#downloaderFor = downloaderFor;
  }

  /** Stores and verifies the blocks of the task, and commits an early part for them. */
  carry(task: Task, { signal }: CallOptions): Promise<TaskReport> {
    return runForTeam(`site:${task.source}`, () => this.#carry(task, { signal }));
  }

  /**
   * Commits the early part with the whole content of a version. It asks the volumes for every block, and fetches those
   * that are missing, so it does not depend on the early parts of the tasks.
   */
  async protect(whole: Whole, { signal }: CallOptions): Promise<void> {
    const { content, number, isVerified } = whole;
    const isSmall = content.bytes <= maxSmallBytes;
    const downloader = this.#downloaderFor(whole.source, isSmall ? 'small-writes' : undefined);
    const options = { ...this.#storeOptions(whole, downloader, { isSmall, signal }), isVerified };
    await this.#inSession(whole, async (session) => {
      await storeContent(this.#context, session, content, options);
      const part = { ...content, ...this.#partFields(whole) };
      await this.#commit(session, putOfWhole(part, number), { signal, contents: [part] });
    });
  }

  /** Stores a block of a manifest as if it were a task, and returns its node. */
  readManifest(delivery: Delivery, name: BlockName, { signal }: CallOptions): Promise<ManifestNode> {
    const options = this.#storeOptions(delivery, this.#downloaderFor(delivery.source), { isSmall: true, signal });
    return this.#inSession(delivery, async (session) => {
      const node = await storeManifest(this.#context, session, name, options);
      await this.#commitTask(session, delivery, [{ name, bytes: node.bytes }], { signal });
      return node;
    });
  }

  async #carry(task: Task, { signal }: CallOptions): Promise<TaskReport> {
    const downloader = this.#downloaderFor(task.source);
    const totals = { plainBytes: 0, rebuiltBytes: 0, savedBytes: 0 };
    const fetch = async ({ name, bytes, base: stored }: Task['blocks'][number]) => {
      let savedBytes = 0;
      const onSaved = (saved: number) => {
        savedBytes += saved;
      };
      const base = stored && {
        ranges: stored.ranges,
        read: (range: BaseRange, call: CallOptions) => readBaseRange(this.#context, stored.classId, range, call),
      };
      const arrived = await downloader.download(
        { name, bytes, classId: task.classInSource },
        { base, onSaved, signal, patienceMs: task.isPatient === true ? undefined : shortPatienceMs },
      );
      totals[savedBytes > 0 ? 'rebuiltBytes' : 'plainBytes'] += bytes;
      totals.savedBytes += savedBytes;
      return arrived;
    };
    const options = { signal, memory: this.#readMemory, isBackground: task.isBackground };
    const { spaceGuard, blocks } = this.#context;
    const names = task.blocks.map(({ name }) => name);
    const absent = await blocks.findAbsent(names, { signal, classId: task.classId });
    const store = async (session: WriteSession, block: Task['blocks'][number]) => {
      // The claim comes first, so that a block that does not fit does not cross the link.
      using _ =
        task.upload === undefined ? undefined : await spaceGuard?.claimOptional(block, task.classId, { signal });
      await storeBlock(session, block, { ...options, isAbsent: absent.has(block.name), fetch: () => fetch(block) });
    };
    await this.#inSession(task, async (session) => {
      await allDone(task.blocks.map((block) => store(session, block)));
      await this.#commitTask(session, task, task.blocks, { signal });
    });
    return { ...totals, windowBytes: downloader.measuredWindowBytes, wantsDifferences: downloader.wantsDifferences };
  }

  #storeOptions(
    { classInSource, isBackground }: Delivery,
    from: Downloader,
    options: CallOptions & { isSmall: boolean },
  ) {
    const fetch = ({ name, bytes }: Block) => from.download({ name, bytes, classId: classInSource }, options);
    return { fetch, isBackground, signal: options.signal, memory: options.isSmall ? undefined : this.#readMemory };
  }

  #partFields({ bucketId, key, classId, isOfVersion }: Delivery) {
    return { bucketId, key, classId, isOfVersion, modifiedAtMs: this.#context.stamps.next().modifiedAtMs };
  }

  async #inSession<T>({ classId, quorum }: Delivery, work: (session: WriteSession) => Promise<T>): Promise<T> {
    const session = new WriteSession(this.#context, { classId, quorum });
    using _ = { [Symbol.dispose]: session.end };
    return await work(session);
  }

  #commitTask(session: WriteSession, delivery: Delivery, refs: readonly BlockRef[], { signal }: CallOptions) {
    const blocks = refs.map(({ name, bytes }) => ({ name, bytes }));
    const part = { ...this.#partFields(delivery), blocks, bytes: blocks.reduce((sum, { bytes }) => sum + bytes, 0) };
    const put = putOfTask(part, delivery.upload === undefined ? undefined : delivery);
    return this.#commit(session, put, { signal, contents: [part] });
  }

  async #commit(session: WriteSession, put: Put, options: CallOptions & { contents: Content[] }): Promise<void> {
    await session.commit(async (guard) => {
      const expect = [stillPlaced(guard)];
      const { committed } = await this.#context.kv.commit({ expect, put: [put] }, { signal: options.signal });
      return committed || 'layout-moved';
    }, options);
  }
}
