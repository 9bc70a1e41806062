/**
 * Three simulated sites with a checkpoint rule, and what a job or an operator can do there. checker.ts watches them.
 */
import { isDeepStrictEqual } from 'node:util';
import { present } from '../../../../src/base/assert.ts';
import { isCopysetError } from '../../../../src/base/errors.ts';
import type { CommitRequest } from '../../../../src/contracts/checkpoints/contract.ts';
import { withCommit } from '../../../../src/store/kv/kv.ts';
import { checkpointPassesOf } from '../../../features/checkpoints/support.ts';
import { bodyOf } from '../../../support/bodies.ts';
import { RolesStory } from '../roles-story.ts';
import { contentOf } from '../story.ts';
import { bucket } from '../world.ts';
import { Checker } from './checker.ts';
import {
  type Answer,
  bytesOf,
  type Checkpoint,
  type Files,
  filesAt,
  isKept,
  latestOf,
  type Rule,
  runOf,
} from './model.ts';

export const graceMs = 3_000;
export const wholeSave: Readonly<Record<string, number>> = { a: 100, b: 100, 'sub/c': 100, z: 100 };

type Settings = {
  readonly seed: number;
  readonly keep?: number;
  readonly isVersioned?: boolean;
  readonly maxLogChanges?: number;
  readonly trace?: ((line: string) => void) | undefined;
};

export class Training extends RolesStory {
  /** The site to which the jobs write. */
  writer = 'a';
  /** The rule's jobs wait for this before each of their changes. */
  beforeDeletion: (() => Promise<void>) | undefined;
  readonly rule: Rule;
  readonly checker: Checker;
  /** The content of each key that was written last. */
  readonly written = new Map<string, Uint8Array>();
  #writes = 0;

  constructor({ seed, keep = 2, maxLogChanges, trace }: Settings) {
    super({
      seed,
      trace,
      limits: maxLogChanges === undefined ? {} : { maxLogChanges },
      onCommit: (site) => this.checker.onChange(site.name, this.history.stateOf(site)),
    });
    this.rule = { keep, every: 10, graceMs };
    this.checker = new Checker(this.rule, this.clock);
  }

  files(site = this.writer): Files {
    return this.checker.files(site);
  }

  checkpoints(run: string, site = this.writer): Checkpoint[] {
    return this.checker.checkpoints(this.files(site), run);
  }

  /** Returns the steps that have files in the site. */
  steps(site: string): number[] {
    return [
      ...new Set(
        this.files(site)
          .keys()
          .flatMap((key) => /step-(\d+)/.exec(key)?.slice(1) ?? []),
      ),
    ].map(Number);
  }

  /** A number stands for new content of that size. */
  async putFile(key: string, content: number | Uint8Array): Promise<void> {
    const bytes = typeof content === 'number' ? contentOf(`write ${this.#writes++}`, content) : content;
    this.written.set(key, bytes);
    await this.client(this.writer).put(bucket, key, { headers: { metadata: {} }, body: bodyOf(bytes) });
  }

  async putFiles(folder: string, sizes = wholeSave): Promise<void> {
    for (const [name, bytes] of Object.entries(sizes)) await this.putFile(folder + name, bytes);
  }

  async save(...steps: readonly number[]): Promise<void> {
    for (const step of steps) {
      await this.putFiles(`run/step-${step}/`);
      await this.commit(`run/step-${step}/`, step);
    }
  }

  /** Returns whether the store has accepted the commit, and throws if it should have decided otherwise. */
  async commit(path: string, step: number, isRollback = false): Promise<boolean> {
    const run = runOf(path);
    const files = new Map(filesAt(this.files(), path).map(([key, file]) => [key.slice(run.length), file]));
    const checkpoints = this.checkpoints(run);
    const latest = latestOf(this.files(), run, checkpoints);
    const previous = latest.outcome === 'found' ? latest.checkpoint : checkpoints[0];
    const limit = previous?.step ?? 0;
    const earlier = checkpoints.find((each) => each.path === path);
    const isWhole = earlier?.files.keys().every((name) => files.has(name)) ?? true;
    const losesKept = checkpoints.some((each) => each.step > step && each !== earlier && isKept(each, this.files()));
    // Most saves that were cut short get through, because the rule must withstand them too.
    const allowsSmaller = step % 4 !== 0;
    const isLargeEnough = allowsSmaller || 100 * bytesOf(files.values()) >= 99 * (previous?.bytes ?? 0);
    const isAllowed =
      files.size > 0 && (!isRollback || (isWhole && !losesKept)) && (step < limit ? isRollback : isLargeEnough);
    // The rule may be deleting an earlier save of this checkpoint, and the test must know what it has committed.
    const expected = earlier && files.size > 0 ? { files: files.size, bytes: bytesOf(files.values()) } : undefined;
    this.checker.pending = { name: path.slice(run.length), step, files };
    const isAccepted = await this.#send({ path, step, isRollback, allowsSmaller, expected, isAnyOrder: true });
    const hasLostFiles = filesAt(this.files(), path).length < files.size;
    if (isAccepted ? !isAllowed : isAllowed && !hasLostFiles)
      throw new Error(`${path} was ${isAccepted ? 'accepted' : 'refused'} as step ${step}, with a limit of ${limit}`);
    const [newest] = this.checkpoints(run);
    if (isAccepted && !(newest?.path === path && newest.step === step && newest.isIntact))
      throw new Error(`${path} was accepted as step ${step}, but is not the newest intact checkpoint`);
    if (!isAccepted && newest?.id !== checkpoints[0]?.id) throw new Error(`${path} was refused, but has a new commit`);
    return isAccepted;
  }

  /** Renews the ETags of a commit, and throws if the store should have decided otherwise. */
  async commitCopied({ path, name, step, files: listed, commitKey }: Checkpoint): Promise<boolean> {
    const run = runOf(path);
    const isWhole = () => listed.entries().every(([key, { bytes }]) => this.files().get(run + key)?.bytes === bytes);
    const wasWhole = isWhole();
    const files = new Map(listed.entries().map(([key, file]) => [key, this.files().get(run + key) ?? file]));
    this.checker.pending = { name, step, files };
    const isAccepted = await this.#send({ path, isCopied: true });
    const renewed = this.checkpoints(run).find((each) => each.path === path);
    if (isAccepted ? !wasWhole || (renewed?.commitKey ?? commitKey) !== commitKey : renewed !== undefined && isWhole())
      throw new Error(`the copy of ${path} was wrongly ${isAccepted ? 'accepted, or moved' : 'refused'}`);
    return isAccepted;
  }

  async #send(request: CommitRequest): Promise<boolean> {
    try {
      await this.checkpointsAt(this.writer).commitCheckpoint(bucket, request);
      this.trace(`committed ${JSON.stringify(request)}`);
      return true;
    } catch (error) {
      if (!isCopysetError(error, 'request.invalid')) throw error;
      this.trace(`refused ${JSON.stringify(request)}: ${error.message}`);
      return false;
    } finally {
      this.checker.pending = undefined;
    }
  }

  /** Returns the answer that `latest` must give in the home, and throws if it gives another. */
  async checkLatest(run: string): Promise<Answer> {
    const expected = latestOf(this.files(), run, this.checkpoints(run));
    const latest = await this.checkpointsAt(this.writer).latestCheckpoint(bucket, run);
    const isRight =
      expected.outcome === 'found' && latest.outcome === 'found'
        ? latest.checkpoint.url === `s3://${bucket}/${expected.checkpoint.path}` &&
          latest.checkpoint.step === expected.checkpoint.step &&
          (latest.warnings.length > 0 || !expected.mustWarn)
        : latest.outcome === expected.outcome;
    if (!isRight) throw new Error(`latest says ${JSON.stringify(latest)}, but must say ${JSON.stringify(expected)}`);
    return expected;
  }

  /** A replica may name what the table gives for its own files, but must never let a job start from scratch. */
  async checkLatestInReplica(site: string, run: string): Promise<void> {
    const before = this.files(site);
    const latest = await this.checkpointsAt(site)
      .latestCheckpoint(bucket, run)
      .catch((error: unknown) => {
        if (!isCopysetError(error, 'site.not_home', 'site.unreachable', 'busy')) throw error;
      });
    if (latest?.outcome === 'none') throw new Error(`replica ${site} lets ${run} start from scratch`);
    if (latest === undefined || !isDeepStrictEqual(before, this.files(site))) return;
    const expected = latestOf(before, run, this.checkpoints(run, site));
    const url = expected.outcome === 'found' ? `s3://${bucket}/${expected.checkpoint.path}` : undefined;
    if (url !== (latest.outcome === 'found' ? latest.checkpoint.url : undefined))
      throw new Error(`latest says ${JSON.stringify(latest)} in replica ${site}, but must name ${url}`);
  }

  /** Waits until each of the sites has the files and the commits of these steps, and no others. */
  untilOnly(steps: readonly number[], sites: readonly string[]): Promise<void> {
    const count = steps.length * (Object.keys(wholeSave).length + 1);
    return this.until(`only ${steps.join()} are left`, () =>
      sites.every((site) => this.steps(site).join() === steps.join() && this.files(site).size === count),
    );
  }

  /** Starts the site with two jobs that both believe that they run on the coordinator. */
  async boot(site: string): Promise<void> {
    await this.site(site).start();
    for (let job = 0; job < 2; job++)
      this.#prune(site).catch((error: unknown) => {
        if (!isCopysetError(error, 'request.aborted')) this.history.violations.push(String(error));
      });
  }

  async #prune(site: string): Promise<never> {
    const { context, clock } = present(this.site(site).running, `site ${site}`);
    const kv = withCommit(context.kv, async (commit, options) => {
      if (site === this.writer) await this.beforeDeletion?.();
      return context.kv.commit(commit, options);
    });
    for (const passes = checkpointPassesOf({ ...context, kv }); ; await clock.sleep(1000)) await passes.round();
  }

  /** Brings back all sites, and sets aside what a former home or its replica has written in vain. */
  async recover(): Promise<void> {
    this.heal();
    for (const [name, { running }] of this.sites) if (running === undefined) await this.boot(name);
    await this.until('all sites follow the home', async () => {
      let isInSync = true;
      for (const site of this.sites.keys()) {
        if (site === this.writer) continue;
        const { home, links } = await this.status(site);
        const state = links.find(({ to }) => to === site)?.state;
        if (state === 'stopped') await this.replication(site).rejoin(bucket);
        isInSync &&= home === this.writer && state === 'in-sync';
      }
      return isInSync;
    });
    await this.settled('a', 'b', 'c');
  }
}

/** Begins when the bucket has its rule, and is replicated from site `a` to `b` and `c`. */
export function train(settings: Settings, story: (sites: Training) => Promise<void>): Promise<void> {
  const sites = new Training(settings);
  return sites.run(async () => {
    try {
      for (const site of 'abc') await sites.boot(site);
      await sites.store().createBucket(bucket);
      if (settings.isVersioned) await sites.store().changeBucket(bucket, { versioning: 'enabled' });
      await sites.store().changeBucket(bucket, { checkpointRules: { put: { pattern: '*/', ...sites.rule } } });
      await sites.replication().replicate(bucket, { sites: ['a', 'b', 'c'] });
      await sites.settled('a', 'b', 'c');
      await story(sites);
    } finally {
      sites.history.violations.push(...sites.checker.violations);
    }
  });
}
