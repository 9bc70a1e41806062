/** Runs each job in a process of its own, and delays, fails or kills it at its calls to the repository and catalog. */
import { CopysetError, isCopysetError } from '../../../src/base/errors.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import type { Repository } from '../../../src/features/backup/repository.ts';
import type { Source } from '../../../src/features/backup/write-access.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { VirtualProcess } from '../../virtual/process.ts';
// This gives each process its own queue of steps, which a killed one would otherwise block.
import '../../virtual/program.ts';
import { after, nowMs, sleep, tester } from '../../virtual/scheduler.ts';
import { Violation } from '../model/violation.ts';
import { Tally } from '../tally.ts';
import { type Call, type Carrier, filesThrough, folderOf } from './files.ts';
import { type Job, Ledger, openRepository } from './ledger.ts';
import type { Store } from './store.ts';

export type Work = (repository: Repository, source: Source) => Promise<unknown>;

const events = [
  'backup succeeded',
  'backup met a conflict',
  'backup crashed',
  'pruning succeeded',
  'pruning crashed',
  'removal succeeded',
  'pause',
  'failed call',
  'late put',
  'late delete',
  'pruning beside a backup and a pruning',
  'job beside an older one of its store',
  'pruning: put packs',
  'pruning: put retired',
  'pruning: delete packs',
  'pruning: delete catalog',
  'pruning: delete snapshots',
  'pruning: delete pending',
  'pruning: delete retired',
];

/** A job without a pause takes about a tenth of a second. */
export const pauseMs = 4_000;
const maxJobMs = 10 * 60_000;
const anyPauseRate = 0.001;

export class Jobs {
  readonly ledger = new Ledger();
  readonly tally = new Tally();
  readonly running = new Map<Job, VirtualProcess>();
  /** What jobs have done or reported although they must not. */
  readonly violations: Violation[] = [];
  hasFaults = true;
  readonly #random: Random;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #beganMs = nowMs();
  readonly #slowSteps: readonly string[];
  readonly #faultRate: number;
  readonly #unfinished: Promise<unknown>[] = [];
  #count = 0;

  constructor(random: Random, slowSteps: readonly string[], trace: ((line: string) => void) | undefined) {
    this.#random = random;
    this.#trace = trace;
    this.#slowSteps = slowSteps;
    this.#faultRate = pick(random, [0.0005, 0.002]);
    for (const event of events) this.tally.happened(event, '', 0);
  }

  /** Returns the line of the trace. */
  note(text: string): string {
    const line = `${(nowMs() - this.#beganMs).toFixed(0)} ms: ${text.replace(/([0-9a-f]{8})[0-9a-f]{24}/g, '$1')}`;
    this.#trace?.(line);
    return line;
  }

  /** Resolves when the job has ended in any way. */
  run(kind: Job['kind'], store: Store, work: Work): Promise<void> {
    const name = `${kind} ${++this.#count} in ${store.name}`;
    const job: Job = { name, kind, store, firstState: store.acknowledged, series: new Set() };
    this.#countOverlaps(job);
    const process = new VirtualProcess(tester.machine);
    const end = (outcome: string) => {
      if (process.isDead) return;
      this.note(`${name} ${outcome}`);
      this.tally.operated(kind);
      this.tally.happened(`${kind} ${outcome}`, '');
      this.running.delete(job);
      store.idleDirectories.push(directory);
      process.exit(null);
    };
    const fail = (cause: unknown) => {
      if (process.isDead) return;
      if (this.hasFaults && isCopysetError(cause, 'conflict')) return end('met a conflict');
      if (isCopysetError(cause, 'timeout')) return end('gave up');
      this.violations.push(new Violation(this.note(`${name} fails: ${String(cause)}`), { cause }));
      end('failed');
    };
    const directory = store.idleDirectories.pop() ?? `/tmp/jobs/${this.#count}`;
    const carry = this.#carrier(job, () => end('crashed'));
    const source = { ...store.storage.context, storeId: store.id, kv: catalogOf(job, this.ledger, carry) };
    const main = async () => {
      const repository = openRepository(filesThrough(this.ledger.files, carry), directory, this.#random);
      try {
        await work(repository, source);
      } finally {
        await repository.close();
      }
    };
    process.listeners.on('uncaughtException', fail);
    this.running.set(job, process);
    this.#unfinished.push(process.exited);
    after(maxJobMs, () => fail(new Error('it hangs')), process);
    after(0, () => void main().then(() => end('succeeded'), fail), process);
    return process.exited.then(() => undefined);
  }

  /** Waits for all jobs, and for the calls that they have left behind. */
  async settle(): Promise<void> {
    while (this.#unfinished.length > 0) await this.#unfinished.pop();
  }

  #countOverlaps({ kind, store }: Job): void {
    const others = [...this.running.keys()];
    const kinds = new Set(others.map((other) => other.kind));
    if (kind === 'pruning' && kinds.has('pruning') && kinds.has('backup'))
      this.tally.happened('pruning beside a backup and a pruning', '');
    if (others.some((other) => other.store === store && other.kind !== 'removal'))
      this.tally.happened('job beside an older one of its store', '');
  }

  #carrier(job: Job, crash: () => void): Carrier {
    const random = this.#random;
    const happens = (rate: number) => this.hasFaults && random.float() < rate;
    const phases = new Set<string>();
    let previousPhase = '';
    const wait = (pauseRate: number) => {
      if (!happens(pauseRate)) return sleep(random.float());
      this.tally.happened('pause', '');
      return sleep(random.float() * pauseMs * pick(random, [0.2, 1, 1, 3]));
    };
    return async <T>(call: Call, takeEffect: () => T | Promise<T>) => {
      const { verb, name } = call;
      const step = `${job.kind}: ${verb} ${folderOf(name)}`;
      const isChange = verb === 'put' || verb === 'delete';
      const arrive = (how: string) => {
        const result = this.ledger.revives(call) ? (undefined as T) : takeEffect();
        if (verb !== 'catalog') this.ledger.tookEffect(call, this.note(`${job.name}: ${how}${verb} ${name}`));
        if (events.includes(step)) this.tally.happened(step, '');
        return result;
      };
      if (job.kind === 'backup' && verb === 'delete')
        this.violations.push(new Violation(`${job.name} deletes ${name}`));
      const phase = verb === 'put' && name.endsWith('.2') ? `${step}.2` : step;
      const names = phases.has(phase) ? [phase, `${phase} again`] : [phase];
      const isNew = phase !== previousPhase || name.startsWith('packs/');
      const isSlow = isNew && names.some((each) => this.#slowSteps.includes(each));
      phases.add(phase);
      previousPhase = phase;
      await wait(isSlow ? 0.7 : anyPauseRate);
      this.ledger.sent(job, call);
      if (happens(this.#faultRate * (isChange ? 10 : 1))) {
        if (isChange) this.#leaveBehind(call, arrive);
        if (verb === 'catalog' || random.float() < 0.7) return await new Promise<T>(crash);
        this.tally.happened('failed call', '');
        throw new CopysetError('timeout', this.note(`${job.name}: ${verb} ${name} gets no answer`));
      }
      const result = await arrive('');
      await wait(anyPauseRate);
      return result;
    };
  }

  /** A change without an answer has taken effect, will do so much later, or is lost. */
  #leaveBehind({ verb }: Call, arrive: (how: string) => unknown): void {
    const fate = pick(this.#random, ['arrived', 'late', 'late', 'lost']);
    if (fate === 'arrived') arrive('unanswered ');
    if (fate !== 'late') return;
    this.tally.happened(`late ${verb}`, '');
    const delay = tester.run(() => sleep(this.#random.float() * 5 * pauseMs));
    this.#unfinished.push(delay.then(() => arrive('late ')));
  }
}

function catalogOf(job: Job, ledger: Ledger, carry: Carrier): Kv {
  const { store } = job;
  const { kv } = store.storage.context;
  const through = <T>(name: string, call: () => Promise<T>) => carry({ verb: 'catalog', name }, call);
  const commit: Kv['commit'] = async (...args) => {
    const before = await store.series();
    const result = await kv.commit(...args);
    const series = await store.series();
    job.series.add(series);
    if (before !== undefined && series !== before) ledger.leftSeries(job, before);
    return result;
  };
  return {
    ...kv,
    get: (...args) => through('get', () => kv.get(...args)),
    status: (...args) => through('status', () => kv.status(...args)),
    commit: (...args) => through('commit', () => commit(...args)),
  };
}
