/**
 * A store that is loaded, damaged, killed and restarted, and is then checked against everything that it acknowledged.
 */
import { once } from 'node:events';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { S3Client } from '../../../support/client.ts';
import { type CopysetProgram, type DevProcess, launchDev, whenReady } from '../../../support/dev-process.ts';
import { Load, loadBucket } from '../../../support/load/load.ts';

export type TrialOptions = {
  readonly directory: string;
  readonly seed: number;
  /** Number of acknowledged writes before the damage, and after it. */
  readonly writes: number;
};

/** A failed store closes its ports and opens them again. On an address of its own, no other test can take them. */
const addresses = ['--listen', '--admin-listen', '--metrics-listen'].flatMap((flag) => [flag, '127.0.76.1:0']);
const options = ['--block-bytes', '1MiB', '--lost-after', '1s', ...addresses];
const maxLoadMs = 120_000;
const maxHealingMs = 180_000;
const pollMs = 100;

/** `await using` ends the process. */
export class Trial {
  readonly directory: string;
  readonly load: Load;
  readonly #writes: number;
  #running: { readonly dev: DevProcess; readonly client: S3Client } | undefined;

  private constructor({ directory, seed, writes }: TrialOptions) {
    this.directory = directory;
    this.#writes = writes;
    this.load = new Load({ seed, writers: 6, keysPerWriter: 12, multipartPerMille: 3 });
  }

  /** Starts a new store. */
  static async begin(options: TrialOptions): Promise<Trial> {
    const trial = new Trial(options);
    await trial.start();
    await trial.client.createBucket(loadBucket);
    return trial;
  }

  get dev(): DevProcess {
    return this.#serving().dev;
  }

  get client(): S3Client {
    return this.#serving().client;
  }

  #serving() {
    if (this.#running === undefined) throw new Error('the store is not started');
    return this.#running;
  }

  /** Runs `harm` under load. */
  async underLoad(harm: () => Promise<unknown>): Promise<void> {
    await this.goOn();
    const harmed = new AbortController();
    const loading = this.load.run(this.client, harmed.signal);
    await harm().finally(() => harmed.abort());
    await loading;
  }

  /** Continues the load; the store must keep acknowledging writes. */
  async goOn(): Promise<void> {
    const limit = AbortSignal.timeout(maxLoadMs);
    // The load waits for its requests, so it does not end while one of them hangs.
    await Promise.race([this.load.runFor(this.client, this.#writes, limit), once(limit, 'abort')]);
    if (!limit.aborted) return;
    throw this.#failure(`the store accepts no writes, or a request hangs: ${String(this.load.report.lastFailure)}`);
  }

  #failure(problem: string): Error {
    return new Error(`${problem}. Its log ends with ${JSON.stringify(this.dev.err.slice(-2000))}`);
  }

  /** Kills the server while requests are running. */
  async kill(): Promise<void> {
    const { dev, client } = this.#serving();
    const stop = new AbortController();
    const loading = this.load.run(client, stop.signal);
    await wait(pollMs);
    stop.abort();
    await dev.end('SIGKILL');
    await loading;
    client[Symbol.dispose]();
    this.#running = undefined;
  }

  launch(): CopysetProgram {
    return launchDev(this.directory, options);
  }

  async start(program: CopysetProgram = this.launch()): Promise<void> {
    const dev = await whenReady(program);
    this.#running = { dev, client: new S3Client(dev.ready) };
  }

  /** Returns what is wrong. */
  verify(): Promise<string[]> {
    return this.load.verify(this.client);
  }

  /** Paths of the volumes that have journals. */
  async carriers(): Promise<string[]> {
    const { catalog, volumes } = await this.dev.status();
    return catalog.journals.map(({ volume }) => volumes.find(({ id }) => id === volume)?.path ?? '');
  }

  async removeDatabase(): Promise<void> {
    await rm(join(this.directory, 'catalog'), { recursive: true });
  }

  /** Waits until every block has all copies and every journal is available. */
  async healed(): Promise<void> {
    const untilMs = performance.now() + maxHealingMs;
    for (;;) {
      const { underReplicatedBlocks, catalog, jobs } = await this.dev.status();
      const journals = catalog.journals.filter(({ state }) => state === 'ok');
      const idle = jobs.every(({ state }) => state !== 'running');
      if (underReplicatedBlocks === 0 && journals.length === 3 && idle) return;
      if (performance.now() > untilMs)
        throw this.#failure(`the store does not heal: ${JSON.stringify({ underReplicatedBlocks, catalog, jobs })}`);
      await wait(pollMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#running?.client[Symbol.dispose]();
    await this.#running?.dev.end('SIGKILL');
  }
}

/** The longest log file of a journal. */
export async function longestLog(carrier: string): Promise<string> {
  const folder = join(carrier, 'journal');
  const logs = (await readdir(folder)).filter((name) => name.startsWith('log-'));
  const sized = await Promise.all(logs.map(async (name) => ({ name, bytes: (await stat(join(folder, name))).size })));
  const [longest] = sized.toSorted((left, right) => right.bytes - left.bytes);
  if (longest === undefined) throw new Error(`${folder} holds no log`);
  return join(folder, longest.name);
}

export function wait(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
