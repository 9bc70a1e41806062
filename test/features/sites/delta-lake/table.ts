/** Runs table.py against one site. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect } from 'vitest';
import { kill } from '../../../../tools/engines/child.ts';
import { awsEnvironment, type PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../../api/s3/stock-clients/support/presence.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { clientOf, type Site } from '../../../support/machine-sites.ts';
import { trace } from '../../../support/seeds.ts';

export const bucket = 'lake';

/** The rows are sorted. */
export type Snapshot = { readonly version: number; readonly rows: readonly string[] };

const program = join(import.meta.dirname, 'table.py');

const environmentOf = ({ nodes }: Site) => awsEnvironment(nodes[0].target);

export async function createTable({ python }: PythonTool, site: Site): Promise<void> {
  await output(python, [program, 'create'], environmentOf(site));
}

/** Rejects if a commit or a data file is missing. */
export async function readTable({ python }: PythonTool, site: Site): Promise<Snapshot> {
  return JSON.parse(await output(python, [program, 'read'], environmentOf(site))) as Snapshot;
}

/** Resolves as soon as the home has a new commit of a writer in `site`. */
export async function nextCommitFrom(site: Site, home: Site): Promise<void> {
  const client = clientOf(home);
  let version = (await client.list(bucket)).filter(({ key }) => key.endsWith('.json')).length;
  const nextCommit = async () => {
    const commit = await client.get(bucket, `runs/_delta_log/${String(version).padStart(20, '0')}.json`);
    if (commit !== undefined) version++;
    return String(commit?.body);
  };
  await expect.poll(nextCommit, { ...patiently, interval: 1 }).toContain(`"appId":"${site.name}`);
}

export class TableWriter {
  readonly site: Site;
  /** The rows whose commits have succeeded. */
  readonly committed: string[] = [];
  /** One line for each commit that failed, and for each of those that turned out to have happened. */
  readonly log: string[] = [];
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;

  constructor({ python }: PythonTool, site: Site, number: number) {
    const name = `${site.name}${number}`;
    this.site = site;
    this.#child = spawn(python, [program, 'append', name], { env: environmentOf(site) });
    this.#closed = once(this.#child, 'close');
    createInterface({ input: this.#child.stdout }).on('line', (row) => this.committed.push(row));
    createInterface({ input: this.#child.stderr }).on('line', (line) => {
      this.log.push(line);
      trace(`writer ${name} ${line.slice(0, 120)}`);
    });
  }

  /** Resolves when the writer has committed its current row and has ended. */
  async finish(): Promise<void> {
    this.#child.stdin.end();
    await this.#closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await kill(this.#child);
  }
}
