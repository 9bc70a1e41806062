/**
 * Notes who writes and deletes each snapshot, and what the repository has after each step that could break one. Later
 * it restores the snapshots from each of these moments, so no later backup or expiry can hide a loss.
 */
import { rmSync } from 'node:fs';
import { present } from '../../../src/base/assert.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { type Random, systemRandom } from '../../../src/base/random.ts';
import { Repository } from '../../../src/features/backup/repository.ts';
import type { RepositoryFiles } from '../../../src/features/backup/repository-files.ts';
import { restoreObjects } from '../../../src/features/backup/restore-objects.ts';
import { type Snapshot, shortId } from '../../../src/features/backup/snapshot.ts';
import { Violation } from '../model/violation.ts';
import { type Call, type Files, filesThrough } from './files.ts';
import { readState, type Store, startStorage } from './store.ts';

export type Job = {
  readonly name: string;
  readonly kind: 'backup' | 'pruning' | 'removal';
  readonly store: Store;
  /** The index of the store's acknowledged state when the job began. */
  readonly firstState: number;
  /** The series that the store's catalog has had after the job's commits. */
  readonly series: Set<string | undefined>;
};

/** `states` are those that the store has had between the start of the job and the writing of its intent. */
type Made = { readonly job: Job; readonly states: readonly string[] };
type Moment = { readonly after: string; readonly files: Files; readonly unexpired: readonly string[] };

const secret = 'a backup key of sufficient length 0123456789';
const snapshotOf = (file: string) => /^snapshots\/(\w+)/.exec(file)?.[1];

/** A pack has at most four blocks. */
export function openRepository(files: RepositoryFiles, workDir: string, random: Random): Repository {
  return new Repository({ files, secret, random, clock: systemClock, workDir, packBytes: 4000 });
}

export class Ledger {
  readonly files: Files = new Map();
  /** The snapshots that `check` has restored. */
  readonly snapshots = new Map<string, Snapshot>();
  restores = 0;
  readonly #made = new Map<string, Made>();
  readonly #published = new Set<string>();
  readonly #expiries: { readonly id: string; readonly job: Job; readonly published: readonly string[] }[] = [];
  readonly #departures: { readonly job: Job; readonly series: string; readonly strangers: readonly string[] }[] = [];
  readonly #moments: Moment[] = [];
  /** The files that the last restore of each snapshot has read. It is repeated when one of them has changed. */
  readonly #sources = new Map<string, Files>();

  /** A snapshot has expired as soon as a job has sent a delete for it. */
  sent(job: Job, { verb, name }: Call): void {
    const id = snapshotOf(name);
    if (verb === 'delete' && id !== undefined) this.#expiries.push({ id, job, published: [...this.#published] });
    const intended = /^pending\/(\w+)/.exec(name)?.[1];
    if (verb !== 'put' || job.kind !== 'backup') return;
    if (id !== undefined) job.store.history.add(id);
    if (intended === undefined || this.#made.has(intended)) return;
    job.store.intents.add(intended);
    this.#made.set(intended, { job, states: job.store.states.slice(job.firstState) });
  }

  /** Whether the call would bring back a snapshot that has expired. */
  revives({ verb, name }: Call): boolean {
    return verb === 'put' && this.#expiries.some(({ id }) => id === snapshotOf(name));
  }

  leftSeries(job: Job, series: string): void {
    this.#departures.push({ job, series, strangers: [...this.#published.difference(job.store.history)] });
  }

  tookEffect({ verb, name }: Call, description: string): void {
    if (verb !== 'put' && verb !== 'delete') return;
    const id = snapshotOf(name);
    if (id !== undefined && verb === 'put') this.#published.add(id);
    const unexpired = [...this.#published.difference(new Set(this.#expiries.map((expiry) => expiry.id)))];
    this.#moments.push({ after: description, files: new Map(this.files), unexpired });
  }

  /** Checks everything since the last call. */
  async check(): Promise<void> {
    for (const { after, files, unexpired } of this.#moments.splice(0)) {
      for (const id of unexpired) {
        const isUnchanged = ([name, content]: [string, Uint8Array]) => files.get(name) === content;
        if (this.#sources.get(id)?.entries().every(isUnchanged)) continue;
        await this.#restore(id, files).catch((cause: unknown) => {
          const what = `snapshot ${shortId(id)} of ${this.#made.get(id)?.job.name}`;
          throw new Violation(`${what} does not restore after "${after}": ${String(cause)}`, { cause });
        });
      }
    }
    for (const { id, job, published } of this.#expiries) this.#checkExpiry(id, job, published);
    for (const { job, series, strangers } of this.#departures)
      if (!strangers.some((id) => this.snapshots.get(id)?.series === series))
        throw new Violation(`${job.name} has begun a new series, although no other store has added to its old one`);
  }

  async #restore(id: string, files: Files): Promise<void> {
    const read = new Set<string>();
    const reading = filesThrough(files, async ({ verb, name }, takeEffect) => {
      if (verb === 'put' || verb === 'delete') throw new Error(`the restore has changed ${name}`);
      if (verb === 'get') read.add(name);
      return takeEffect();
    });
    const repository = openRepository(reading, '/tmp/restore', systemRandom);
    try {
      const listed = (await repository.snapshots()).snapshots.find((each) => each.id === id);
      const snapshot = present(listed, 'the snapshot in the list');
      // Other snapshots and the indexes of all packs are read too, but this snapshot does not depend on them.
      await repository.packs.refresh({});
      for (const name of read) if (snapshotOf(name) !== id) read.delete(name);
      const { context, store } = await startStorage();
      const [damage] = (await restoreObjects(repository, snapshot, context, {})).damage;
      if (damage !== undefined) throw new Error(`object ${damage.key}: ${damage.problem}`);
      const [state, { states }] = [await readState(store), present(this.#made.get(id), 'the job of a snapshot')];
      if (!states.includes(state)) throw new Error(`it has "${state}" instead of "${states.join('" or "')}"`);
      this.#sources.set(id, new Map([...files].filter(([name]) => read.has(name))));
      this.snapshots.set(id, snapshot);
      this.restores += 1;
    } finally {
      await repository.close();
      rmSync(repository.workDir, { recursive: true });
    }
  }

  #checkExpiry(id: string, job: Job, published: readonly string[]): void {
    if (job.kind !== 'pruning') return;
    const { series, orderMs } = present(this.snapshots.get(id), 'an expired snapshot');
    const maker = present(this.#made.get(id), 'the job of a snapshot').job;
    const fail = (why: string) => {
      throw new Violation(`${job.name} has expired snapshot ${shortId(id)} of ${maker.name}, ${why}`);
    };
    if (!job.series.has(series)) fail('which is in another series');
    if (!job.store.intents.has(id)) fail('which is not part of its own history');
    const others = published.flatMap((other) => this.snapshots.get(other) ?? []);
    if (!others.some((other) => other.series === series && other.orderMs > orderMs)) fail('the newest of its series');
  }
}
