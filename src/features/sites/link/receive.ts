/**
 * Applies a stream of changes in order, without waiting for the network between one change and the next. The stream is
 * cut into *units* that each fit into one commit. Many units fetch their blocks at once, but a unit commits only after
 * its blocks are durable and the unit before it has committed. A failure therefore leaves a prefix of the stream
 * applied, and the link's record says exactly where that prefix ends.
 */
import { present } from '../../../base/assert.ts';
import { LinkedAbort } from '../../../base/async/abort.ts';
import { allDone, InFlight } from '../../../base/async/promises.ts';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { KiB, MiB } from '../../../base/units.ts';
import { ownClassesOf } from '../../../store/catalog/bucket-classes.ts';
import { tracksUsage } from '../../../store/catalog/records/bucket.ts';
import { type BucketChange, bucketChangeCodec } from '../../../store/catalog/records/bucket-log.ts';
import type { VersionRecord } from '../../../store/catalog/records/version.ts';
import { isStandby } from '../../../store/catalog/replicated.ts';
import { removeParts } from '../../../store/catalog/uploads.ts';
import { stillPlaced } from '../../../store/catalog/versions.ts';
import type { WriteSession } from '../../../store/object/content/write-session.ts';
import { mayHaveBase } from '../blocks/bases/candidates.ts';
import { maxSmallBytes } from '../blocks/carrier.ts';
import { type EarlyContent, hasArrivedEarly, planTakingEarlyParts } from '../blocks/early-parts.ts';
import { idOf } from '../protocol/core/merge.ts';
import { operationsOf, planChanges, readLocal } from './apply-changes.ts';
import type { UploadPlan } from './apply-uploads.ts';
import { ContentFetcher } from './fetch-content.ts';
import { type LinkCommit, type LinkRun, maxTries, tooManyConflicts } from './link-run.ts';

/** A change, and the fields that the link's record has once the change is applied. */
export type Step = { readonly change: BucketChange; readonly link: NonNullable<LinkCommit['link']> };

const maxUnitsAhead = 48;
const maxRecordBytesPerUnit = 256 * KiB;
const maxContentBytesPerUnit = 4 * MiB;
/**
 * Every commit needs this many operations for the link, the bucket, the layout, the used master keys
 * and the tally of deletes, and more for a quota.
 */
const reservedOperations = { always: 10, forQuota: 32 };
const operationsForEarlyPart = 2;

/** Applies the steps of all pages. It reads the next page while earlier ones are still on their way. */
export async function receive(
  run: LinkRun,
  pages: (abort: LinkedAbort) => AsyncIterable<readonly Step[]>,
): Promise<void> {
  using abort = new LinkedAbort(run.call.signal);
  const pipeline = new Pipeline(run, abort);
  try {
    for await (const page of pages(abort)) for (const unit of cutIntoUnits(run, page)) await pipeline.add(unit);
  } finally {
    // If a unit has failed, its error replaces the one that ended the loop, because it comes earlier in the stream.
    await pipeline.finish();
  }
}

function isSmall({ bytes, manifest }: VersionRecord): boolean {
  return bytes <= maxSmallBytes && manifest === undefined;
}

/** The intake makes early parts for a large version, and for data that its source has sent ahead. */
function mayHaveEarlyParts({ deps }: LinkRun, version: VersionRecord | undefined): version is VersionRecord {
  return version !== undefined && (!isSmall(version) || version.bytes > deps.limits.maxBytesAfterCommit);
}

/** Whether the step removes a version of the key that the previous step has written. The two must commit together. */
function endsOverwrite(before: Step | undefined, { change: { removed } }: Step): boolean {
  return removed !== undefined && removed.key === before?.change.version?.key;
}

/** Cuts the steps into units. A large version begins a new unit, so that it does not delay the changes before it. */
function* cutIntoUnits(run: LinkRun, steps: readonly Step[]): Generator<Step[]> {
  const { deps, bucket } = run;
  const reserved = reservedOperations.always + (tracksUsage(bucket) ? reservedOperations.forQuota : 0);
  const maxOperations = deps.context.kv.limits.maxOpsPerCommit - reserved;
  let unit: Step[] = [];
  let operations = 0;
  let recordBytes = 0;
  let contentBytes = 0;
  for (const step of steps) {
    const { version } = step.change;
    const bytes = bucketChangeCodec.encode(step.change).byteLength;
    const own = operationsOf(bucket, step.change) + (mayHaveEarlyParts(run, version) ? operationsForEarlyPart : 0);
    // An overwrite must be one commit, as it was in the source. So a version needs space for a tombstone after it.
    const needed = own + (version === undefined ? 0 : operationsOf(bucket, { removed: version }));
    const isFull = operations + needed > maxOperations || recordBytes + bytes > maxRecordBytesPerUnit;
    const isLarge = contentBytes >= maxContentBytesPerUnit || (version !== undefined && !isSmall(version));
    if (unit.length > 0 && !endsOverwrite(unit.at(-1), step) && (isFull || isLarge)) {
      yield unit;
      unit = [];
      operations = 0;
      recordBytes = 0;
      contentBytes = 0;
    }
    unit.push(step);
    operations += own;
    recordBytes += bytes;
    contentBytes += version === undefined ? 0 : isSmall(version) ? version.bytes : maxContentBytesPerUnit;
  }
  if (unit.length > 0) yield unit;
}

/** The state of a unit between the request of its blocks and its commit. */
type Unit = {
  readonly steps: readonly Step[];
  readonly resources: DisposableStack;
  readonly tasks: InFlight;
  /** The ids of the versions whose blocks this unit fetches, each with the class that gets them. */
  readonly fetched: Map<string, number>;
  /** The contents that early parts protect when the tasks have ended, by the ids of their versions. */
  readonly early: Map<string, EarlyContent>;
  /** The uploads that the unit has ended in this site. */
  readonly ended: UploadPlan['ended'];
  session?: WriteSession;
  failure?: { readonly error: unknown };
};

class Pipeline {
  readonly #run: LinkRun;
  readonly #abort: LinkedAbort;
  readonly #fetcher: ContentFetcher;
  readonly #slots = new Semaphore('units of a link', maxUnitsAhead, 1);
  /** The versions that units in the pipeline will add, by their ids. */
  readonly #arriving = new Map<string, VersionRecord>();
  /**
   * Resolves when the last unit has committed or was given up. Each unit waits for it, which keeps the commits in
   * order.
   */
  #committed: Promise<void> = Promise.resolve();
  /** The error of the first unit that failed. Invariant: once it is set, no further unit commits. */
  #failure: { readonly error: unknown } | undefined;

  constructor(run: LinkRun, abort: LinkedAbort) {
    this.#run = run;
    this.#abort = abort;
    this.#fetcher = new ContentFetcher(run, { signal: abort.signal });
  }

  /** Resolves when all blocks of the unit have been requested. */
  async add(steps: readonly Step[]): Promise<void> {
    const resources = new DisposableStack();
    resources.use(await this.#slots.acquire(1, this.#abort));
    const unit: Unit = {
      steps,
      resources,
      tasks: new InFlight(),
      fetched: new Map(),
      early: new Map(),
      ended: [],
    };
    await this.#requestBlocks(unit).catch((error: unknown) => {
      unit.failure ??= { error };
    });
    this.#committed = this.#committed.then(() => this.#complete(unit));
    if (unit.failure !== undefined) throw unit.failure.error;
  }

  /** Waits until every unit has committed or has been given up. Rejects with the error of the first that failed. */
  async finish(): Promise<void> {
    await this.#committed;
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #requestBlocks(unit: Unit): Promise<void> {
    const versions = await this.#withoutEarly(unit, await this.#findMissing(unit));
    const track = (task: Promise<void>) => {
      const recordFailure = (error: unknown) => {
        unit.failure ??= { error };
      };
      void unit.tasks.track(task.catch(recordFailure));
      if (unit.failure !== undefined) throw unit.failure.error;
    };
    for (const version of versions.filter((each) => !isSmall(each))) {
      if (mayHaveBase(version)) await this.#awaitBase(version);
      // The next version follows as soon as all blocks of this one have been requested.
      const dealt = Promise.withResolvers<void>();
      const receiving = this.#fetcher.receive(version, dealt.resolve).then((classId) => {
        unit.fetched.set(idOf(version), classId);
        unit.early.set(idOf(version), { ...this.#contentOf(version), classId });
      });
      track(receiving);
      await Promise.race([dealt.promise, receiving]);
    }
    const small = versions.filter(isSmall);
    const bytes = small.reduce((sum, version) => sum + version.bytes, 0);
    unit.resources.use(await this.#run.deps.smallMemory.acquire(bytes, this.#abort));
    const session = this.#fetcher.newSession();
    unit.session = session;
    unit.resources.defer(session.end);
    await this.#fetcher.store(session, small, track);
  }

  /** Waits for the earlier units if one brings the version's likely base. Nothing that they need is held meanwhile. */
  async #awaitBase(version: VersionRecord): Promise<void> {
    const { candidates } = this.#run.deps;
    if (!this.#fetcher.intake.pool.wantsDifferences) return;
    if (await candidates.isWorthWaiting(version, [...this.#arriving.values()], this.#abort)) await this.#committed;
  }

  /**
   * Returns the versions of the unit that this site has neither stored nor removed, and that no earlier unit brings.
   */
  async #findMissing({ steps, fetched, resources }: Unit): Promise<VersionRecord[]> {
    const candidates = steps
      .flatMap(({ change }) => change.version ?? [])
      .filter(({ isDeleteMarker }) => !isDeleteMarker);
    const unseen = candidates.filter((version) => !this.#arriving.has(idOf(version)));
    const locals = await Promise.all(unseen.map((version) => readLocal(this.#run, version)));
    const isMissing = locals.map(({ record, isRemoved }) => record === undefined && !isRemoved);
    const missing = new Map(unseen.filter((_, at) => isMissing[at]).map((version) => [idOf(version), version]));
    for (const [id, version] of missing) {
      fetched.set(id, this.#fetcher.classId);
      this.#arriving.set(id, version);
      resources.defer(() => void this.#arriving.delete(id));
    }
    return [...missing.values()];
  }

  /** Notes the versions whose data the home has sent to its standby first, and returns the others. */
  async #withoutEarly({ early }: Unit, versions: readonly VersionRecord[]): Promise<VersionRecord[]> {
    const run = this.#run;
    for (const version of versions.filter((each) => isStandby(run.bucket) && mayHaveEarlyParts(run, each))) {
      const content = this.#contentOf(version);
      if (await hasArrivedEarly(run.deps.context.kv, content, run.call)) early.set(idOf(version), content);
    }
    return versions.filter((version) => !early.has(idOf(version)));
  }

  #contentOf(version: VersionRecord): EarlyContent {
    return { ...version, bucketId: this.#run.bucket.id, classId: this.#fetcher.classId };
  }

  async #complete(unit: Unit): Promise<void> {
    using _ = unit.resources;
    await unit.tasks.settled();
    if (this.#failure !== undefined) return;
    try {
      if (unit.failure !== undefined) throw unit.failure.error;
      await this.#forgetAnnounced(unit);
      await this.#commitInParts(unit, unit.steps);
      for (const { change } of unit.steps) if (change.version) this.#run.deps.candidates.note(change.version);
      this.#run.deps.onProgress();
      await this.#forgetParts(unit);
    } catch (error) {
      this.#failure = { error };
      this.#abort.abort(error);
    }
  }

  /** This precedes the commit, so that a crash cannot lose an abort. A completion's blocks are protected by now. */
  async #forgetAnnounced({ steps }: Unit): Promise<void> {
    const { bucket, call, deps } = this.#run;
    const { intake } = this.#fetcher;
    const ended = steps.flatMap(({ change }) => change.endedUpload ?? []);
    await allDone(
      ended.map(({ id }) => intake.forgetAnnounced({ bucketId: bucket.id, source: deps.source, upload: id }, call)),
    );
  }

  async #forgetParts({ steps, ended }: Unit): Promise<void> {
    const { bucket, call, deps } = this.#run;
    for (const { id, key } of ended) {
      await removeParts(deps.context.kv, id, call);
      await this.#fetcher.intake.forget({ bucketId: bucket.id, key }, call);
    }
    for (const { version } of steps.map(({ change }) => change))
      if (mayHaveEarlyParts(this.#run, version))
        await this.#fetcher.intake.forget({ bucketId: bucket.id, key: version.key }, call);
  }

  /**
   * Commits the steps, and splits them in half if the commit is too large. A commit contains the records that it
   * removes as expectations, and their size is not known when the stream is cut into units.
   */
  async #commitInParts(unit: Unit, steps: readonly Step[]): Promise<void> {
    try {
      await this.#commit(unit, steps);
    } catch (error) {
      if (!isCopysetError(error, 'request.too_large') || steps.length === 1) throw error;
      const middle = Math.floor(steps.length / 2);
      const cut = middle > 1 && endsOverwrite(steps[middle - 1], steps[middle] as Step) ? middle - 1 : middle;
      await this.#commitInParts(unit, steps.slice(0, cut));
      await this.#commitInParts(unit, steps.slice(cut));
    }
  }

  #commit({ fetched, early, session, ended }: Unit, steps: readonly Step[]): Promise<void> {
    const run = this.#run;
    const arrival = { changes: steps.map(({ change }) => change), fetched };
    const { link } = steps.at(-1) as Step;
    const hadQuota = tracksUsage(run.bucket);
    const ids = new Set(steps.flatMap(({ change: { version } }) => (version === undefined ? [] : idOf(version))));
    return present(session, 'the session of the unit').commit(async (guard) => {
      const epoch = stillPlaced(guard);
      for (let tries = 0; tries < maxTries; tries++) {
        if (ownClassesOf(run.bucket).join() !== this.#fetcher.classes.join() || tracksUsage(run.bucket) !== hadQuota)
          throw new CopysetError('conflict', `the placement or the quota of bucket ${run.bucket.name} has changed`);
        await run.waitWhilePaused();
        const contents = [...ids].flatMap((id) => early.get(id) ?? []);
        const taken = await planTakingEarlyParts(run.deps.context.kv, contents, run.call);
        const planned = await planChanges(run, { ...arrival, taken: taken.delete }, { isRetry: tries > 0 });
        const { endedUploads, ...plan } = planned;
        const expect = [epoch, ...(plan.expect ?? []), ...taken.expect];
        const failed = await run.commit({ ...plan, expect, delete: [...(plan.delete ?? []), ...taken.delete], link });
        if (failed === undefined) return void ended.push(...endedUploads);
        if (failed === 0) return 'layout-moved';
      }
      throw tooManyConflicts(run.bucket.name);
    }, run.call);
  }
}
