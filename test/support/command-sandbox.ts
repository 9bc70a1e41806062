/** A store in memory behind an unruly proxy, and a local folder, for tests of the commands that copy and delete. */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { systemClock } from '../../src/base/clock.ts';
import { seededRandom } from '../../src/base/random.ts';
import { isImportRecord } from '../../src/cli/client/import/import-record.ts';
import type { S3Client } from '../../src/clients/s3/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import type { AccessKey } from '../../src/store/access/credentials.ts';
import { type CommandResult, runCommand } from './run-command.ts';
import { startTestS3Api, type TestS3Api, testKey } from './s3-api.ts';
import { UnrulyProxy } from './unruly-proxy.ts';

/** All objects of a sandbox are below this prefix of the bucket `bucket`. */
const home = 'home/';

export const keyKinds = ['the root key', 'a key for one prefix'] as const;
type Contents = Readonly<Record<string, string | Uint8Array>>;

export class CommandSandbox {
  readonly api: TestS3Api;
  readonly proxy: UnrulyProxy;
  /** Has the root key, and bypasses the proxy. */
  readonly client: S3Client;
  readonly #folder: string;
  #key: AccessKey = testKey;

  private constructor(api: TestS3Api, proxy: UnrulyProxy, folder: string) {
    this.api = api;
    this.proxy = proxy;
    this.#folder = folder;
    const endpoint = `http://127.0.0.1:${api.server.address.port}`;
    this.client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: seededRandom(1) });
  }

  static async start(key: (typeof keyKinds)[number] = 'the root key'): Promise<CommandSandbox> {
    const api = await startTestS3Api();
    const proxy = await UnrulyProxy.start(api.server.address.port);
    const sandbox = new CommandSandbox(api, proxy, await mkdtemp(join(tmpdir(), 'copyset-commands-')));
    if (key !== 'the root key') await sandbox.allowOnly('ListBucket', 'GetObject', 'PutObject', 'DeleteObject');
    return sandbox;
  }

  /** From now on, commands use a key that has only these permissions, and only for the prefix of the sandbox. */
  async allowOnly(...actions: readonly string[]): Promise<void> {
    const statements = actions.map((action) => ({
      Effect: 'Allow',
      Action: `s3:${action}`,
      ...(action === 'ListBucket'
        ? { Resource: 'arn:aws:s3:::bucket', Condition: { StringLike: { 's3:prefix': `${home}*` } } }
        : { Resource: `arn:aws:s3:::bucket/${home}*` }),
    }));
    await this.usePolicy(statements);
  }

  async usePolicy(statements: readonly object[]): Promise<void> {
    this.#key = await this.api.createKey('trainer', statements);
  }

  get environment(): Readonly<Record<string, string>> {
    return {
      AWS_ENDPOINT_URL: this.proxy.endpoint,
      AWS_ACCESS_KEY_ID: this.#key.accessKeyId,
      AWS_SECRET_ACCESS_KEY: this.#key.secretAccessKey,
      XDG_STATE_HOME: join(this.#folder, 'state'),
    };
  }

  run(...args: readonly string[]): Promise<CommandResult> {
    return runCommand(args, this.environment);
  }

  /** Writes the key of the commands to a file, for `--from-credentials` and `--to-credentials`. */
  async credentialsFile(): Promise<string> {
    const path = join(this.#folder, 'credentials');
    const { accessKeyId, secretAccessKey } = this.#key;
    await writeFile(path, `aws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
    return path;
  }

  path(name = ''): string {
    return join(this.#folder, 'files', name);
  }

  url(name = ''): string {
    return `s3://bucket/${home}${name}`;
  }

  object(name: string) {
    return { bucket: 'bucket', key: home + name };
  }

  async writeFiles(files: Contents): Promise<void> {
    for (const [name, content] of Object.entries(files)) {
      await mkdir(dirname(this.path(name)), { recursive: true });
      await writeFile(this.path(name), content);
    }
  }

  async putObjects(objects: Contents): Promise<void> {
    for (const [name, content] of Object.entries(objects))
      await this.client.put(this.object(name), Buffer.from(content));
  }

  /** The text of all regular files, by name. */
  async files(): Promise<Record<string, string>> {
    const files: Record<string, string> = {};
    const add = async (directory: string) => {
      for (const entry of await readdir(directory, { withFileTypes: true })) {
        const path = join(directory, entry.name);
        if (entry.name.includes('\uFFFD')) continue; // the name is not UTF-8
        if (entry.isDirectory()) await add(path);
        if (entry.isFile()) files[relative(this.path(), path)] = await readFile(path, 'utf8');
      }
    };
    await mkdir(this.path(), { recursive: true });
    await add(this.path());
    return files;
  }

  /** The text of all objects, by name, apart from the records of imports. */
  async objects(): Promise<Record<string, string>> {
    const objects: Record<string, string> = {};
    for (const key of await this.api.keys()) {
      if (isImportRecord(key)) continue;
      const bytes = await this.client.getBytes({ bucket: 'bucket', key }, { maxBytes: 2 ** 26 });
      objects[key.slice(home.length)] = Buffer.from(bytes).toString();
    }
    return objects;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    this.proxy.close();
    await this.api.server.abort();
    await rm(this.#folder, { recursive: true });
  }
}
