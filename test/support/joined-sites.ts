/** Starts sites in this process, and connects them to a group. */
import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { type Server, type StartOptions, startServer } from '../../src/server/library/start-server.ts';

/** A site on one machine whose data directory survives restarts. `await using` stops it and deletes the directory. */
export class TestSite implements AsyncDisposable {
  readonly name: string;
  readonly directory: string;
  /** The lines of the log and the audit log of all runs. */
  readonly log: string[] = [];
  readonly #root: string;
  readonly #clients: S3[] = [];
  #settings: StartOptions;
  #server: Server | undefined;

  private constructor(name: string, root: string, settings: StartOptions) {
    this.name = name;
    this.#root = root;
    this.directory = join(root, 'data');
    this.#settings = settings;
  }

  /** Starts a site that is in no group yet. */
  static async start(name: string, settings: StartOptions = {}): Promise<TestSite> {
    const site = new TestSite(name, await mkdtemp(join(tmpdir(), `copyset-site-${name}-`)), settings);
    await site.start();
    return site;
  }

  get server(): Server {
    if (this.#server === undefined) throw new Error(`site ${this.name} is stopped`);
    return this.#server;
  }

  get admin(): Server['admin'] {
    return this.server.admin;
  }

  /** Returns a new client that does not retry. It has the root key by default, and works until the site stops. */
  client({ accessKeyId, secretAccessKey } = this.server.credentials): S3 {
    const { endpoint, region } = this.server;
    const credentials = { accessKeyId, secretAccessKey };
    const client = new S3({ endpoint, region, credentials, forcePathStyle: true, maxAttempts: 1 });
    this.#clients.push(client);
    return client;
  }

  /** Starts the site again. The given settings are added to the earlier ones. */
  async start(settings: StartOptions = {}): Promise<void> {
    this.#settings = { ...this.#settings, ...settings };
    const onLog = (line: string) => this.log.push(line);
    this.#server = await startServer({ ...this.#settings, directory: this.directory, onLog });
  }

  async stop(): Promise<void> {
    for (const client of this.#clients.splice(0)) client.destroy();
    await this.#server?.stop();
    this.#server = undefined;
  }

  /** Copies the data directory of the stopped site. The returned function puts the copy back while it is stopped. */
  async backUp(): Promise<() => Promise<void>> {
    const copy = await mkdtemp(join(this.#root, 'copy-'));
    await cp(this.directory, copy, { recursive: true });
    return async () => {
      await this.erase();
      await cp(copy, this.directory, { recursive: true });
    };
  }

  /** Deletes the data directory of the stopped site, so that it starts empty. */
  async erase(): Promise<void> {
    await rm(this.directory, { recursive: true, force: true });
  }

  /** Lets the other site join the group whose home this site is or becomes. */
  async admit(other: TestSite, { replace = false, force = false } = {}): Promise<void> {
    const { invitation } = await this.admin.inviteSite({ name: other.name, as: this.name, replace, force });
    await other.admin.joinSite({ invitation });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await rm(this.#root, { recursive: true, force: true });
  }
}

/**
 * Starts one site for each name. The first one is the group's home, and all have its root key.
 *
 *     await using sites = await startJoinedSites(['a', 'b']);
 *     await sites.a.admin.replicateBucket(...);
 */
export async function startJoinedSites<const Name extends string>(
  names: readonly Name[],
  settings: StartOptions = {},
): Promise<Record<Name, TestSite> & AsyncDisposable> {
  await using starting = new AsyncDisposableStack();
  const sites: TestSite[] = [];
  for (const name of names) {
    // A standby that fails over by itself needs the master key of its home.
    const shared = settings.arbiter && sites[0] && { masterKeyFile: join(sites[0].directory, 'master-key') };
    const site = starting.use(await TestSite.start(name, { ...shared, ...settings }));
    await sites[0]?.admit(site);
    sites.push(site);
  }
  const running = starting.move();
  const byName = Object.fromEntries(sites.map((site) => [site.name, site])) as Record<Name, TestSite>;
  return { ...byName, [Symbol.asyncDispose]: () => running.disposeAsync() };
}
