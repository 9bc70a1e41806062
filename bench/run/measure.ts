/**
 * The process that measures. Servers inherit its network namespace and core. measured.ts starts it with the job as a
 * JSON argument, and reads the results from its output. It downloads nothing and compiles only the load generator.
 */
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Contender, contenders } from '../contenders.ts';
import { loadProgram } from '../load/program.ts';
import { loadText } from '../machine.ts';
import { cacheFolder } from '../peers/packages.ts';
import { type CellOptions, runRepeat, type Sample } from './cells.ts';
import { isServer, type Participant } from './participant.ts';
import { preload } from './preload.ts';
import { loadCore, pinnedTo } from './private-network.ts';
import type { Asked } from './workload.ts';

export type MeasureJob = {
  /** The contenders to measure; they must be installed. */
  readonly names: readonly string[];
  readonly asked: readonly Asked[];
  readonly repeats: number;
  readonly cellMs: number;
  readonly dir: string;
};

export type Measured = {
  readonly samples: readonly Sample[];
  /** The contenders that ran, in order. */
  readonly ran: readonly { readonly contender: string; readonly server: string; readonly durable: string }[];
  /** By the name of the contender: why it did not run, or which workloads it does not support. */
  readonly missing: Readonly<Record<string, string>>;
  readonly loadBefore: string;
  readonly loadAfter: string;
  readonly isLoadNative: boolean;
  readonly isPinned: boolean;
};

const memoryFolder = '/dev/shm';

/** Starts the contenders, measures them, and always stops them. */
class Bench {
  readonly #folder: string;
  readonly #job: MeasureJob;
  readonly #options: CellOptions;
  readonly #participant: Participant[] = [];
  readonly #missing: Record<string, string> = {};
  #ran: Measured['ran'] = [];

  constructor(folder: string, job: MeasureJob, options: CellOptions) {
    this.#folder = folder;
    this.#job = job;
    this.#options = options;
  }

  async run(): Promise<Measured> {
    const loadBefore = loadText();
    const { repeats, asked } = this.#job;
    const samples: Sample[] = [];
    await this.#startAll();
    for (let repeat = 1; repeat <= repeats; repeat++)
      samples.push(...(await runRepeat(this.#participant, asked, { ...this.#options, repeat })));
    await this.end();
    const { program, under } = this.#options;
    return {
      samples,
      ran: this.#ran,
      missing: this.#missing,
      loadBefore,
      loadAfter: loadText(),
      isLoadNative: program.isNative,
      isPinned: under.length > 0,
    };
  }

  async #startAll(): Promise<void> {
    for (const contender of contenders.filter(({ name }) => this.#job.names.includes(name))) {
      this.#options.signal.throwIfAborted();
      await this.#start(contender);
    }
    this.#ran = this.#participant.map(({ name, target }) => {
      return { contender: name, server: target.name, durable: target.durable };
    });
  }

  /** If a contender fails, it is left out and the reason is recorded. If Copyset fails, the benchmark ends. */
  async #start({ name, role, prepare }: Contender): Promise<void> {
    const folder = join(this.#folder, name);
    await mkdir(folder);
    const prepared = await prepare();
    if ('missing' in prepared) throw new Error(`${name} is no longer available: ${prepared.missing}`);
    try {
      const running = await prepared.target.start(folder);
      if ('missing' in running) throw new Error(running.missing);
      const participant: Participant = {
        name,
        role,
        target: prepared.target,
        running,
        folder,
        unable: new Map(),
        warmedUp: new Set(),
      };
      this.#participant.push(participant);
      const workloads = this.#job.asked.filter(({ of }) => of.includes(name)).map(({ workload }) => workload);
      if (isServer(participant)) await preload(participant, workloads, this.#options);
    } catch (error) {
      if (role === 'ours' || this.#options.signal.aborted) throw error;
      this.#missing[name] = (error as Error).message;
      await this.#endAll((participant) => participant.name === name);
    }
  }

  async end(): Promise<void> {
    await this.#endAll(() => true);
  }

  async #endAll(isMeant: (participant: Participant) => boolean): Promise<void> {
    for (const participant of this.#participant.filter(isMeant)) {
      this.#participant.splice(this.#participant.indexOf(participant), 1);
      for (const [workload, why] of participant.unable) this.#missing[`${participant.name}, ${workload}`] = why;
      await participant.running.stop();
      await rm(participant.folder, { recursive: true, force: true });
    }
  }
}

async function main(job: MeasureJob): Promise<void> {
  const ending = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM'] as const) {
    process.once(name, () => ending.abort(new Error(`ended by ${name}`)));
  }
  const folder = await mkdtemp(join(job.dir, 'copyset-bench-'));
  const planFolder = await mkdtemp(join(existsSync(memoryFolder) ? memoryFolder : tmpdir(), 'copyset-bench-'));
  const bench = new Bench(folder, job, {
    program: loadProgram(cacheFolder()),
    under: pinnedTo([loadCore]),
    planFolder,
    cellMs: job.cellMs,
    signal: ending.signal,
    print: (line) => console.error(line),
  });
  try {
    console.log(JSON.stringify(await bench.run()));
  } catch (error) {
    const reason = ending.signal.aborted ? ending.signal.reason : error;
    console.error(`bench: ${(reason as Error).message}`);
    process.exitCode = 1;
  } finally {
    await bench.end();
    await rm(folder, { recursive: true, force: true });
    await rm(planFolder, { recursive: true, force: true });
  }
}

await main(JSON.parse(process.argv[2] ?? '') as MeasureJob);
