/**
 * Makes the blocks of a link's versions durable in this site. The link fetches small versions itself, because every
 * confirmation of a standby waits for them. It leaves the others to the intake (blocks/intake.ts).
 */
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { crc32 } from '../../../base/hash/hash.ts';
import { runForTeam } from '../../../base/teams/current-team.ts';
import { coldPlacingOf, ownClassesOf, type Placing } from '../../../store/catalog/bucket-classes.ts';
import { classOf } from '../../../store/catalog/records/bucket.ts';
import type { VersionName, VersionRecord } from '../../../store/catalog/records/version.ts';
import type { PlacedRef } from '../../../store/object/content/manifest.ts';
import { WriteSession } from '../../../store/object/content/write-session.ts';
import { BaseFinder } from '../blocks/bases/base-finder.ts';
import { mayHaveBase, minVersionBytes } from '../blocks/bases/candidates.ts';
import { siteReceiver } from '../blocks/bases/site-receiver.ts';
import type { TaskReport } from '../blocks/carrier.ts';
import type { Downloader } from '../blocks/download.ts';
import { type Intake, type Order, orderFor, partNumbers } from '../blocks/intake.ts';
import { type Block, isUnavailableInSource, storeBlock } from '../blocks/store-block.ts';
import { idOf } from '../protocol/core/merge.ts';
import { isAwaitedStandby } from '../protocol/core/roles.ts';
import type { LinkRun } from './link-run.ts';

export class ContentFetcher {
  /** The ordinary class, and all classes, that the bucket had in this site when the run began. */
  readonly classId: number;
  readonly classes: readonly number[];
  readonly intake: Intake;
  readonly #run: LinkRun;
  readonly #cold: Placing | undefined;
  readonly #call: CallOptions;
  readonly #downloader: Downloader;
  readonly #bases: BaseFinder;

  constructor(run: LinkRun, call: CallOptions) {
    const { intakes, source, context, candidates } = run.deps;
    this.classId = classOf(run.bucket);
    this.classes = ownClassesOf(run.bucket);
    this.#cold = coldPlacingOf(run.bucket);
    this.intake = intakes.of(source);
    this.#run = run;
    this.#call = call;
    this.#downloader = intakes.downloaderFor(source);
    const receiver = siteReceiver(context, this.#downloader, this.classes);
    this.#bases = new BaseFinder({ candidates, receiver, clock: context.clock, ...call });
  }

  newSession(): WriteSession {
    return new WriteSession(this.#run.deps.context, { classId: this.classId, quorum: this.#run.bucket.writeQuorum });
  }

  /**
   * Begins to store the blocks of small versions, which are protected until the session ends. It passes each running
   * task to `track`, which throws to end the work early. A volume's claim to have a block is verified by reading it.
   */
  async store(session: WriteSession, versions: readonly VersionRecord[], track: (task: Promise<void>) => void) {
    const uses = versions.flatMap((version) => version.blocks.map((block) => ({ version, block })));
    const byName = new Map(uses.map((use) => [use.block.name, use]));
    if (byName.size === 0) return;
    const { blocks } = this.#run.deps.context;
    const absent = await blocks.findAbsent([...byName.keys()], { ...this.#call, classId: this.classId });
    for (const [name, { version, block }] of byName) track(this.#storeBlock(session, version, block, absent.has(name)));
  }

  #storeBlock(session: WriteSession, version: VersionRecord, block: Block, isAbsent: boolean): Promise<void> {
    const { signal } = this.#call;
    const fetch = ({ name, bytes }: Block) =>
      this.#downloader.download({ name, bytes, classId: version.classId }, { signal, isSmall: true });
    const work = () => storeBlock(session, block, { fetch, signal, isAbsent, isBackground: true });
    return runForTeam(`site:${this.#run.deps.source}`, work).catch((error: unknown) => blame(version, error));
  }

  /**
   * Resolves with the class in which an early part protects the whole content of a large version. `onDealt` is called
   * when all its blocks have been requested.
   */
  async receive(version: VersionRecord, onDealt: () => void): Promise<number> {
    const cold = version.isCold === true ? this.#cold : undefined;
    try {
      if (cold !== undefined && (await this.#goesStraightTo(cold, version)))
        return await this.#receiveIn({ classId: classOf(cold), quorum: cold.writeQuorum }, version, onDealt);
    } catch (error) {
      // Cold volumes that fail or are full must not hold up later changes. The version then waits for its move.
      throwIfAborted(this.#call.signal);
      throwIfBug(error);
      if (unreadableVersion(error) !== undefined || isCopysetError(error, 'site.unreachable')) throw error;
    }
    return await this.#receiveIn({ classId: this.classId, quorum: this.#run.bucket.writeQuorum }, version, onDealt);
  }

  /**
   * A cold version goes where this site already has its data, as for a copy or a fork. Otherwise a scan writes it into
   * the cold class, because a whole bucket may not fit on the ordinary volumes. Outside a scan, announced parts may be
   * waiting in the ordinary class. A standby for which clients wait never depends on its cold volumes.
   */
  async #goesStraightTo(cold: Placing, version: VersionRecord): Promise<boolean> {
    const { bucket, link, deps } = this.#run;
    const { blocks } = deps.context;
    const first = version.manifest ?? version.blocks[0];
    if (first === undefined || isAwaitedStandby(bucket.sites, bucket.sites.self)) return false;
    if (!(await blocks.canWrite(classOf(cold), { ...this.#call, quorum: cold.writeQuorum }))) return false;
    const isIn = async (classId: number) =>
      (await blocks.findAbsent([first.name], { ...this.#call, classId })).size === 0;
    return (await isIn(classOf(cold))) || (link.scan !== undefined && !(await isIn(this.classId)));
  }

  async #receiveIn(placing: Pick<Order, 'classId' | 'quorum'>, version: VersionRecord, onDealt: () => void) {
    const { deps } = this.#run;
    // A link that starts again replaces the part that it has made for this version.
    const wholeNumber = crc32(utf8(idOf(version))) % partNumbers;
    const order = { ...orderFor(this.#run.bucket, deps.source, version), ...placing, wholeNumber };
    const findBase = async (block: PlacedRef) => {
      const base = this.intake.pool.wantsDifferences ? await this.#bases.find(version, block) : undefined;
      return base && { classId: base.classId, ranges: base.ranges };
    };
    let plainBytes = 0;
    const onTask = (report: TaskReport) => {
      plainBytes += report.plainBytes;
      deps.onTask?.(report.savedBytes);
    };
    await this.intake
      .receive({ ...order, isBackground: true, isOfVersion: true }, { ...this.#call, findBase, onDealt, onTask })
      .catch((error: unknown) => blame(version, error));
    // A version that needed no blocks, such as a copy, does not show that the bucket's files have stopped being
    // similar.
    if (await this.#hasBase(version).catch(throwIfBug)) this.intake.similar.set(order.bucketId, true);
    else if (plainBytes >= minVersionBytes) this.intake.similar.delete(order.bucketId);
    return placing.classId;
  }

  /**
   * Searches for a base even if all blocks came early. A standby does not search, because it fetches parts in any case,
   * and the home's writes would wait for the search.
   */
  async #hasBase(version: VersionRecord): Promise<boolean> {
    const { sites } = this.#run.bucket;
    if (!mayHaveBase(version) || sites?.standby?.site === sites?.self) return false;
    return this.intake.pool.wantsDifferences && (await this.#bases.hasBase(version));
  }
}

/** The name of a version, and the placement class in which the source had its blocks. */
type UnreadableVersion = VersionName & { readonly classId: number };

/** Rethrows the error, and adds the version if the source cannot read one of its blocks. */
function blame({ key, stamp, site, classId }: UnreadableVersion, error: unknown): never {
  if (!isUnavailableInSource(error)) throw error;
  throw new CopysetError('block.unavailable', error.message, { details: { key, stamp, site, classId } });
}

/** Returns the version of which the source could not read a block, or undefined if the error has another cause. */
export function unreadableVersion(error: unknown): UnreadableVersion | undefined {
  if (!isCopysetError(error, 'block.unavailable')) return undefined;
  const { key, stamp, site, classId } = error.details;
  if (typeof key !== 'string') return undefined;
  return { key, stamp: Number(stamp), site: Number(site), classId: Number(classId) };
}
