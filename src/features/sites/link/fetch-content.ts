/**
 * Makes the blocks of a version durable in this site. A block that the site already has is adopted. Any other block is
 * downloaded and verified by its name.
 *
 * An open write session delays garbage collection, and a large version can take hours. So each block of such a version
 * gets a short session of its own, which ends with a *staging record*. The record protects the block until the version
 * is committed, and lets a link that was interrupted continue with the next block.
 */
import { type CallOptions, raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import { runForTeam } from '../../../base/async/current-team.ts';
import { give } from '../../../base/block-memory.ts';
import type { BlockName } from '../../../base/block-name.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { classOf } from '../../../store/catalog/records/bucket.ts';
import { epochKey } from '../../../store/catalog/records/layout-entry.ts';
import { stagedBlockCodec, stagedBlockKey, stagedBlocksFrom } from '../../../store/catalog/records/link.ts';
import { tombstoneKey } from '../../../store/catalog/records/tombstone.ts';
import { type VersionName, type VersionRecord, versionKey } from '../../../store/catalog/records/version.ts';
import { scanRecords } from '../../../store/catalog/stored.ts';
import { decodeNode, type ManifestNode, walkContent } from '../../../store/object/content/manifest.ts';
import { WriteSession } from '../../../store/object/content/write-session.ts';
import { BaseFinder } from '../blocks/bases/base-finder.ts';
import { mayHaveBase } from '../blocks/bases/candidates.ts';
import { siteReceiver } from '../blocks/bases/site-receiver.ts';
import { type Downloader, maxManifestBytes } from '../blocks/download.ts';
import { idOf } from '../protocol/core/merge.ts';
import type { LinkRun } from './link-run.ts';

/** `bytes` is undefined for a manifest block. */
export type Block = { readonly name: BlockName; readonly bytes?: number | undefined };

/** A block can arrive as a difference only if `at`, its offset in the version, is known. */
type PlacedBlock = Block & { readonly at?: number };

/** A tiny block counts as this large, which limits how many are staged at once. */
const minChargedBytes = 256 * 1024;
const deletesPerCommit = 64;
/**
 * If another link is already fetching a block, this link waits only this long for it, because its source may be down.
 */
const otherSourceMs = 2_000;

export class ContentFetcher {
  /** The placement class that the bucket had in this site when the run began. */
  readonly classId: number;
  readonly #run: LinkRun;
  readonly #call: CallOptions;
  readonly #downloader: Downloader;
  readonly #bases: BaseFinder;

  constructor(run: LinkRun, call: CallOptions) {
    const { source, context, downloaderFor } = run.parts;
    this.classId = classOf(run.bucket);
    this.#run = run;
    this.#call = call;
    this.#downloader = downloaderFor(source);
    const receiver = siteReceiver(context, this.#downloader, this.classId);
    this.#bases = new BaseFinder({ candidates: run.parts.candidates, receiver, clock: context.clock, ...call });
  }

  newSession(): WriteSession {
    return new WriteSession(this.#run.parts.context, { classId: this.classId, quorum: this.#run.bucket.writeQuorum });
  }

  /** Stores one block of the version. The block is protected until the session ends. */
  async store(session: WriteSession, version: VersionRecord, block: PlacedBlock): Promise<void> {
    const { storing, source, context } = this.#run.parts;
    const earlier = storing.get(block.name);
    const work = (async () => {
      if (earlier?.source === source) await raceAbort(earlier.ended, this.#call.signal);
      else if (earlier) await settlesWithin(earlier.ended, otherSourceMs, { clock: context.clock, ...this.#call });
      if (await adoptBlock(session, block, this.#call)) return;
      await runForTeam(`site:${source}`, () => this.#download(session, version, block));
    })();
    const ended = work.catch(() => undefined);
    storing.set(block.name, { source, ended });
    await ended;
    if (storing.get(block.name)?.ended === ended) storing.delete(block.name);
    await work;
  }

  /**
   * Stages all blocks of the version. It resolves as soon as the last block has been requested, so that the next
   * version can follow without a pause. It passes each running task to `track`, which throws to end the work early.
   */
  async stage(version: VersionRecord, track: (task: Promise<void>) => void): Promise<void> {
    const { context, inbound } = this.#run.parts;
    const { largeBytes } = inbound;
    const readNode = async ({ name }: Block): Promise<ManifestNode> => {
      await largeBytes.use(maxManifestBytes, () => this.#stageBlock(version, { name }), this.#call);
      return decodeNode(await context.blocks.read({ name, classId: this.classId }, this.#call));
    };
    for await (const { ref, at } of walkContent(context, version, { ...this.#call, readNode, skipsRepeats: true })) {
      const charged = Math.min(largeBytes.capacity, Math.max(minChargedBytes, ref.bytes));
      const memory = await largeBytes.acquire(charged, this.#call);
      track(this.#stageBlock(version, { ...ref, at }).finally(memory.release));
    }
  }

  async #stageBlock(version: VersionRecord, block: PlacedBlock): Promise<void> {
    const { context, bucket, source, onProgress } = this.#run.parts;
    const { kv } = context;
    const record = {
      key: version.key,
      stamp: version.stamp,
      site: version.site,
      name: block.name,
      classId: this.classId,
      source,
    };
    const key = stagedBlockKey(bucket.id, record);
    if ((await kv.get(key, this.#call)) !== undefined && (await this.#isReadable(block))) return;
    const session = this.newSession();
    try {
      await this.store(session, version, block);
      await session.commit(async (guard) => {
        const expect = [{ kind: 'value', key: epochKey(guard.classId), value: guard.epoch } as const];
        const put = [{ key, value: stagedBlockCodec.encode(record) }];
        return (await kv.commit({ expect, put }, this.#call)).committed || 'layout-moved';
      }, this.#call);
    } finally {
      session.end();
    }
    onProgress();
  }

  /** A block that was staged long ago may have been lost with its disk. Reading its first byte shows that cheaply. */
  async #isReadable({ name, bytes = 0 }: Block): Promise<boolean> {
    const options = { ...this.#call, skipsTiers: true, ...(bytes > 0 && { range: { from: 0, to: 1, of: bytes } }) };
    try {
      give(await this.#run.parts.context.blocks.read({ name, classId: this.classId }, options));
      return true;
    } catch (error) {
      if (isCopysetError(error, 'block.unavailable')) return false;
      throw error;
    }
  }

  async #download(session: WriteSession, version: VersionRecord, { name, bytes, at }: PlacedBlock): Promise<void> {
    const { onSaved } = this.#run.parts;
    const wantsBase =
      this.#downloader.wantsDifferences && bytes !== undefined && at !== undefined && mayHaveBase(version);
    const base = wantsBase ? await this.#bases.find(version, { ref: { name, bytes }, at }) : undefined;
    const isSmall = bytes === undefined || version.bytes <= MiB;
    using arrived = await this.#downloader
      .download({ name, bytes, classId: version.classId }, { ...this.#call, base, isSmall, onSaved })
      .catch((error: unknown) => {
        throw isCopysetError(error, 'block.unavailable') ? unreadable(version, error) : error;
      });
    await session.writeSealed(arrived.seal(session.classId), { ...this.#call, isBackground: true });
  }
}

/**
 * Adds a block that this site already has to the session. Resolves with false if this site has no intact copy. A block
 * that `isVerified` is read only if copies are missing.
 */
export async function adoptBlock(
  session: WriteSession,
  { name, bytes = 0 }: Block,
  { isVerified, ...call }: CallOptions & { readonly isVerified?: boolean },
): Promise<boolean> {
  try {
    await (isVerified === true ? session.share({ name, bytes }, call) : session.adopt({ name, bytes }, call));
    return true;
  } catch (error) {
    throwIfAborted(call.signal);
    if (isCopysetError(error, 'block.unavailable', 'timeout')) return false;
    throw error;
  }
}

/** The name of a version, and the placement class in which the source had its blocks. */
type UnreadableVersion = VersionName & { readonly classId: number };

function unreadable({ key, stamp, site, classId }: UnreadableVersion, cause: CopysetError): CopysetError {
  return new CopysetError('block.unavailable', cause.message, { details: { key, stamp, site, classId } });
}

/** Returns the version of which the source could not read a block, or undefined if the error has another cause. */
export function unreadableVersion(error: unknown): UnreadableVersion | undefined {
  if (!isCopysetError(error, 'block.unavailable')) return undefined;
  const { key, stamp, site, classId } = error.details;
  if (typeof key !== 'string') return undefined;
  return { key, stamp: Number(stamp), site: Number(site), classId: Number(classId) };
}

/**
 * Deletes the staging records of versions that have been committed or removed. With `all`, it deletes all staging
 * records of the link, so the caller must know that no version is on its way.
 */
export async function unstage(run: LinkRun, { all = false } = {}): Promise<void> {
  const { context, bucket, source } = run.parts;
  const { kv } = context;
  const has = async (key: Uint8Array) => (await kv.get(key, run.call)) !== undefined;
  const keys: Uint8Array[] = [];
  const flush = async () => {
    const deleted = keys.splice(0);
    if (deleted.length > 0) await run.transact(() => ({ delete: deleted }));
  };
  let last = { id: '', isDone: false };
  for await (const { key, record } of scanRecords(
    kv,
    stagedBlockCodec,
    stagedBlocksFrom(bucket.id, source),
    run.call,
  )) {
    if (idOf(record) !== last.id) {
      const isDone = all || (await has(versionKey(bucket.id, record))) || (await has(tombstoneKey(bucket.id, record)));
      last = { id: idOf(record), isDone };
    }
    if (last.isDone && keys.push(key) === deletesPerCommit) await flush();
  }
  await flush();
}
