/**
 * Implements the admin calls about foreign targets, and runs one job for each target. In a site of several nodes, the
 * coordinator runs them. The code that copies is loaded only if the store has a target.
 */

import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError } from '../../base/errors.ts';
import type { BackgroundJob, JobRules, JobRunner, Rest, Round } from '../../base/jobs/runner.ts';
import { dayMs, hourMs } from '../../base/units.ts';
import { type TargetService, type TargetStatus, targetIssues } from '../../contracts/admin/target-service.ts';
import type { Report } from '../../store/admin/feature.ts';
import { listBuckets } from '../../store/catalog/buckets.ts';
import {
  allTargets,
  type TargetChecks,
  type TargetRecord,
  targetCodec,
  targetKey,
  targetRunKey,
} from '../../store/catalog/records/attachment.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import {
  absenceCheck,
  collectRecords,
  deleteRange,
  readRecord,
  restWhileEmpty,
  type Stored,
  scanRecords,
  transact,
  unchanged,
} from '../../store/catalog/stored.ts';
import type { TargetDependencies } from './dependencies.ts';
import { allTargetStates, copiesAt, retriesAt, retryCodec, statesOfTarget, targetOfState } from './records.ts';
import { decryptsUnasked, hasTakenNames, readStatus } from './status.ts';

const pauseMs = 1_000;
const cleanUpPauseMs = 60_000;

export class Targets {
  readonly #deps: TargetDependencies;
  readonly #runner: JobRunner;
  readonly #manager: BackgroundJob;
  readonly #cleaner: BackgroundJob;
  /** The jobs that this process runs, by the name of the target. */
  readonly #jobs = new Map<string, BackgroundJob>();

  constructor(deps: TargetDependencies) {
    this.#deps = deps;
    this.#runner = deps.runner.group();
    // A node that is no longer the coordinator must still stop its jobs.
    this.#manager = this.#runner.every('targets', { on: 'every-node', withOldCatalog: 'run', pauseMs }, (call) =>
      this.#manage(call),
    );
    this.#cleaner = this.#runner.every(
      'records of removed targets',
      { on: 'coordinator', withOldCatalog: 'run', pauseMs: cleanUpPauseMs, stalledAfterMs: dayMs },
      (call) => this.#cleanUp(call),
    );
  }

  get service(): TargetService {
    const { kv } = this.#deps;
    const find = (name: string, options: CallOptions) => this.#find(name, options);
    return {
      addTarget: async (input, options = {}) => {
        const { addTarget } = await import('./add-target.ts');
        const target = await addTarget(this.#deps, input, options);
        this.#manager.wake();
        return await readStatus(kv, target, options);
      },
      listTargets: (_, options = {}) => this.#list(options),
      listUncopied: async function* ({ name }, options = {}) {
        const { id, bucket } = (await find(name, options)).record;
        for await (const { record } of scanRecords(kv, retryCodec, retriesAt(id), options))
          if (record.problem !== undefined) yield { bucket, key: record.key, problem: record.problem };
      },
      limitTarget: ({ name, bytesPerSecond }, options = {}) =>
        this.#change(name, (target) => ({ ...target, bytesPerSecond }), options),
      scanTarget: ({ name }, options = {}) =>
        this.#change(name, (target) => ({ ...target, scans: target.scans + 1 }), options),
      removeTarget: ({ name }, options = {}) => this.#remove(name, options),
    };
  }

  get checks(): TargetChecks {
    const load = () => import('./add-target.ts');
    return {
      check: async (target, options) => (await load()).checkMove(this.#deps, target, options),
      prepare: async (target, options) => (await load()).prepare(this.#deps, target, options),
    };
  }

  async report(options: CallOptions): Promise<Report> {
    const { kv, clock } = this.#deps;
    const describe = async (target: TargetRecord) => {
      const status = await readStatus(kv, target, options);
      const needsOverwrite = status.uncopiedObjects > 0 && (await hasTakenNames(kv, target, options));
      const decrypts = await decryptsUnasked(kv, target, options);
      return { status, issues: targetIssues(status, { nowMs: clock.wallMs(), needsOverwrite, decrypts }) };
    };
    const all = await Promise.all((await collectRecords(kv, targetCodec, allTargets, options)).map(describe));
    return { fields: { targets: all.map(({ status }) => status) }, issues: all.flatMap(({ issues }) => issues) };
  }

  async stop(): Promise<void> {
    await this.#runner.stop();
  }

  async #list(options: CallOptions): Promise<TargetStatus[]> {
    const { kv } = this.#deps;
    const targets = await collectRecords(kv, targetCodec, allTargets, options);
    return await Promise.all(targets.map((target) => readStatus(kv, target, options)));
  }

  async #find(name: string, options: CallOptions): Promise<Stored<TargetRecord>> {
    const stored = await readRecord(this.#deps.kv, targetCodec, targetKey(name), options);
    if (stored !== undefined) return stored;
    throw new CopysetError('not_found', `There is no target ${name}`, {
      details: { hint: '`copyset target ls` lists the targets' },
    });
  }

  async #change(name: string, change: (target: TargetRecord) => TargetRecord, options: CallOptions) {
    const { kv } = this.#deps;
    const attempt = async () => {
      const stored = await this.#find(name, options);
      const value = change(stored.record);
      const put = [{ key: stored.key, value: targetCodec.encode(value) }];
      return { commit: { expect: [unchanged(stored)], put }, value };
    };
    return await readStatus(kv, await transact(kv, attempt, options), options);
  }

  /** Deleting the token ends the run, on whichever node it is. */
  async #remove(name: string, options: CallOptions): Promise<TargetStatus> {
    const { kv } = this.#deps;
    const attempt = async () => {
      const stored = await this.#find(name, options);
      const commit = { expect: [unchanged(stored)], delete: [stored.key, targetRunKey(stored.record.id)] };
      return { commit, value: await readStatus(kv, stored.record, options) };
    };
    const status = await transact(kv, attempt, options);
    this.#manager.wake();
    return status;
  }

  async #manage(options: CallOptions): Promise<Rest | undefined> {
    const { kv, isCoordinator, whenCurrent } = this.#deps;
    await whenCurrent(options);
    const targets = isCoordinator() ? await collectRecords(kv, targetCodec, allTargets, options) : [];
    for (const [name, job] of this.#jobs) {
      if (targets.some((target) => target.name === name)) continue;
      await job.stop();
      this.#jobs.delete(name);
      this.#cleaner.wake();
    }
    for (const { name } of targets.filter((target) => !this.#jobs.has(target.name))) {
      const { runTarget } = await import('./run-target.ts');
      const round: Round = ({ signal }, control) => runTarget(this.#deps, name, signal, control);
      // With an old catalog, the round copies nothing. It records the pause, so that a scan follows.
      const rules: JobRules = {
        on: 'coordinator',
        withOldCatalog: 'run',
        pauseMs,
        stalledAfterMs: hourMs,
        isEndless: true,
      };
      this.#jobs.set(
        name,
        this.#runner.group({ subject: { target: name } }).every('copying to a target', rules, round),
      );
    }
    return targets.length === 0 && isCoordinator() ? restWhileEmpty(kv, allTargets) : undefined;
  }

  /** A target exists before its other records, and its id is never used again. So they are read in the other order. */
  async #cleanUp(options: CallOptions): Promise<void> {
    const { kv, isCoordinator } = this.#deps;
    const list = () => collectRecords(kv, targetCodec, allTargets, options);
    const isRemoved = absenceCheck(kv, list, options);
    for (let { from } = allTargetStates; isCoordinator();) {
      const [first] = (await kv.range({ ...allTargetStates, from, limit: 1 }, options)).entries;
      if (first === undefined) return;
      const id = targetOfState(first.key);
      const target = (await list()).find((each) => each.id === id);
      if (target !== undefined) await this.#forgetDeletedBucket(target, options);
      else if (await isRemoved(id)) await deleteRange(kv, statesOfTarget(id), [], options);
      from = statesOfTarget(id).to;
    }
  }

  /** Deletes the records of the target's objects if its bucket is gone. The target itself stays in the status. */
  async #forgetDeletedBucket({ id, bucket, bucketId }: TargetRecord, options: CallOptions): Promise<void> {
    const { kv } = this.#deps;
    if ((await readRecord(kv, bucketCodec, bucketKey(bucket), options))?.record.id === bucketId) return;
    const isDeleted = absenceCheck(kv, () => listBuckets(kv, options), options);
    for (const range of [copiesAt(id), retriesAt(id)]) {
      const { entries } = await kv.range({ ...range, limit: 1 }, options);
      if (entries.length > 0 && (await isDeleted(bucketId))) await deleteRange(kv, range, [], options);
    }
  }
}
