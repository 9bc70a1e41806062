/** Two sites in their own processes, on which tests run the commands of the operating pages as they are written. */
import { cp, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { runWithText } from '../../support/run-command.ts';

type Name = 'east' | 'west';
export type PageCommand = { readonly line: string; readonly site: Name };

export const patiently = { timeout: 40_000, interval: 200 };

/** Returns the commands in each section of a page in docs/operating. The comment after a command names its site. */
export async function readCommands(file: string): Promise<Map<string, PageCommand[]>> {
  const page = await readFile(new URL(`../../../docs/operating/${file}`, import.meta.url), 'utf8');
  const sections = page.split(/^## /m).map((text) => {
    const commands = [...text.matchAll(/^ {4}copyset (.*?) +# at (.*)$/gm)].map(
      ([, line = '', place]): PageCommand => ({ line, site: place === 'west' ? 'west' : 'east' }),
    );
    expect(commands).toHaveLength(text.match(/^ {4}copyset /gm)?.length ?? 0);
    return [text.slice(0, text.indexOf('\n')), commands] as const;
  });
  return new Map(sections);
}

export class OperatedSites implements AsyncDisposable {
  readonly #root: string;
  readonly #args: readonly string[];
  readonly #running = new Map<Name, DevProcess>();
  #invitation = '';

  private constructor(root: string, args: readonly string[]) {
    this.#root = root;
    this.#args = args;
  }

  /** These sites have no bucket, and do not know each other. */
  static async startEmpty(...args: readonly string[]): Promise<OperatedSites> {
    await using starting = new AsyncDisposableStack();
    const sites = starting.use(new OperatedSites(await mkdtemp(join(tmpdir(), 'copyset-operated-')), args));
    await Promise.all([sites.start('east'), sites.start('west')]);
    starting.move();
    return sites;
  }

  /** East is the home of the group and of the bucket `runs`, and west is in sync. */
  static async start(...args: readonly string[]): Promise<OperatedSites> {
    await using starting = new AsyncDisposableStack();
    const sites = starting.use(await OperatedSites.startEmpty(...args));
    await sites.runAll([
      { site: 'east', line: 'site invite west --as east' },
      { site: 'west', line: 'site join INVITATION' },
      { site: 'east', line: 'bucket create runs' },
      { site: 'east', line: 'bucket replicate runs --sites west' },
    ]);
    await sites.until('west', 'in-sync');
    starting.move();
    return sites;
  }

  async start(site: Name): Promise<void> {
    this.#running.set(site, await startDev(this.#directory(site), '--volumes', '1', ...this.#args));
  }

  async kill(site: Name): Promise<void> {
    await this.#running.get(site)?.end('SIGKILL');
  }

  addresses(site: Name): DevProcess['ready'] {
    return (this.#running.get(site) as DevProcess).ready;
  }

  async adminUrl(site: Name): Promise<string> {
    return (await connectAdmin(this.#directory(site)).status()).admin ?? '';
  }

  /** Copies the data of a site that is down. The returned function puts the copy back. */
  async backUp(site: Name): Promise<() => Promise<void>> {
    const copy = join(this.#root, 'copy');
    await cp(this.#directory(site), copy, { recursive: true, filter: (path) => !path.endsWith('.sock') });
    return () => this.erase(site).then(() => cp(copy, this.#directory(site), { recursive: true }));
  }

  erase(site: Name): Promise<void> {
    return rm(this.#directory(site), { recursive: true });
  }

  /** Runs a command as on a terminal, with the root key of the site's data directory. */
  async run({ site, line }: PageCommand): Promise<{ readonly code: number; readonly text: string }> {
    const args = line.replace('INVITATION', this.#invitation).replace(' ./', ` ${this.#root}/`).split(/ +/);
    const environment = { COPYSET_DIR: this.#directory(site), ...this.#variables(await this.#rootKey(site)) };
    const { code, out, err } = await runWithText(args, environment);
    this.#invitation = /site join (\S+)/.exec(out)?.[1] ?? this.#invitation;
    return { code, text: out + err };
  }

  /** Returns what the commands print. All must succeed, except that `status` may report problems. */
  async runAll(commands: readonly PageCommand[] = []): Promise<string> {
    expect(commands).not.toHaveLength(0);
    let printed = '';
    for (const command of commands) {
      const { code, text } = await this.run(command);
      expect(command.line === 'status' ? [0, 3] : [0], `${command.line}: ${text}`).toContain(code);
      printed += text;
    }
    return printed;
  }

  async put(site: Name, key: string): Promise<void> {
    using client = new S3Client({ ...this.addresses(site), ...(await this.#rootKey(site)) });
    await client.put('runs', key, Buffer.from(key));
  }

  async has(site: Name, key: string): Promise<boolean> {
    using client = new S3Client({ ...this.addresses(site), ...(await this.#rootKey(site)) });
    return (await client.get('runs', key)) !== undefined;
  }

  async bucket(site: Name) {
    return (await connectAdmin(this.#directory(site)).listReplication())[0];
  }

  /** Waits until the link to this site has the state. */
  async until(site: Name, state: string): Promise<void> {
    const link = async () => (await this.bucket(site))?.links.find(({ to }) => to === site)?.state;
    await expect.poll(link, patiently).toBe(state);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.kill('east'), this.kill('west')]);
    await rm(this.#root, { recursive: true, force: true });
  }

  #directory(site: Name): string {
    return join(this.#root, site);
  }

  /** The root key changes when a site joins the group. */
  async #rootKey(site: Name): Promise<{ accessKeyId: string; secretAccessKey: string }> {
    return JSON.parse(await readFile(join(this.#directory(site), 'root-key.json'), 'utf8'));
  }

  #variables({ accessKeyId, secretAccessKey }: { accessKeyId: string; secretAccessKey: string }) {
    return { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey };
  }
}
