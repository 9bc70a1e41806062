/** A site of three nodes with one volume each, started with `copyset dev --nodes`. */
import { join } from 'node:path';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { S3Client, type S3Target } from '../../test/support/client.ts';
import { type DevProcess, startDev } from '../../test/support/dev-process.ts';
import type { NodeEvent, SiteReady } from '../../test/support/dev-site.ts';
import { until } from '../../test/support/until.ts';
import { usageOf } from '../process-usage.ts';

export type SiteNode = { readonly name: string; readonly target: S3Target; readonly client: S3Client };

export class Site {
  readonly nodes: readonly SiteNode[];
  /** The highest RSS in MiB that `recordPeaks` has seen, by the name of the node. */
  readonly peaks = new Map<string, number>();
  readonly #parent: DevProcess;
  readonly #ready: SiteReady;
  readonly #directory: string;

  private constructor(parent: DevProcess, directory: string) {
    this.#parent = parent;
    this.#ready = parent.ready as SiteReady;
    this.#directory = directory;
    this.nodes = this.#ready.nodes.map(({ name, endpoint }) => {
      const target = { ...parent.ready, endpoint };
      return { name, target, client: new S3Client(target) };
    });
  }

  static async start(directory: string, args: readonly string[]): Promise<Site> {
    const parent = await startDev(directory, '--nodes', '3', '--volumes', '1', '--restart-after', '1h', ...args);
    return new Site(parent, directory);
  }

  /** The log of all nodes. */
  get log(): string {
    return this.#parent.err;
  }

  signal(name: string, signal: NodeJS.Signals): void {
    process.kill(this.#pidOf(name), signal);
  }

  /** Waits until the node has ended, and starts it again. */
  async restart(name: string): Promise<void> {
    await until(`${name} to end`, async () => this.#lastEvent(name)?.event === 'down');
    process.kill(this.#ready.pid, 'SIGUSR2');
    await until(`${name} to start`, async () => this.#lastEvent(name)?.event === 'up');
  }

  /** Waits until all copies exist, and every node says that another one can fail. */
  async untilSafe(): Promise<void> {
    for (const { name } of this.nodes) {
      await until(`${name} to report that the data is safe`, async () => {
        const { safety, problems, survives } = await connectAdmin(join(this.#directory, 'nodes', name)).status({});
        return safety === 'safe' && problems.length === 0 && survives?.nodesForWrites === 1;
      });
    }
  }

  /** The peak of a process is lost when it ends, so call this before stopping a node. All nodes must be running. */
  async recordPeaks(): Promise<void> {
    for (const { name } of this.nodes) {
      const { peakRssMiB } = await usageOf(this.#pidOf(name));
      this.peaks.set(name, Math.max(peakRssMiB, this.peaks.get(name) ?? 0));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { client } of this.nodes) client[Symbol.dispose]();
    await this.#parent.end();
  }

  #pidOf(name: string): number {
    const found = this.#lastEvent(name) ?? this.#ready.nodes.find((node) => node.name === name);
    if (found === undefined) throw new Error(`the site has no node ${name}`);
    return found.pid;
  }

  #lastEvent(name: string): NodeEvent | undefined {
    const lines = this.#parent.out.split('\n').slice(1, -1);
    return lines.map((line) => JSON.parse(line) as NodeEvent).findLast((event) => event.name === name);
  }
}
