/** Reads and changes what a target has, and waits for its watermark. */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import { expect, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import type { S3Client } from '../../../src/clients/s3/client.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import type { TargetService, TargetStatus } from '../../../src/contracts/admin/target-service.ts';
import type { AccessKey } from '../../../src/store/access/credentials.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { UnrulyProxy } from '../../support/unruly-proxy.ts';

export const patiently = { timeout: 90_000, interval: 50 };

type Lister = Pick<TargetService, 'listTargets'>;

export async function statusOf(admin: Lister, name: string): Promise<TargetStatus | undefined> {
  return (await admin.listTargets({})).find((target) => target.name === name);
}

export function untilStatus(admin: Lister, name: string, wanted: Partial<TargetStatus>) {
  return vi.waitFor(async () => expect(await statusOf(admin, name)).toMatchObject(wanted), patiently);
}

/** Waits until the target claims to have everything that was written so far, except for `uncopiedObjects`. */
export async function caughtUp(admin: Lister, name: string, { uncopiedObjects = 0, timeout = patiently.timeout } = {}) {
  const nowMs = Date.now();
  const check = async () => {
    const status = await statusOf(admin, name);
    const reachedMs = uncopiedObjects === 0 ? status?.watermarkMs : status?.handledMs;
    expect(reachedMs ?? 0, JSON.stringify(status)).toBeGreaterThan(nowMs);
    expect(status).toMatchObject({ uncopiedObjects });
  };
  await vi.waitFor(check, { ...patiently, timeout });
}

export function clientOf(endpoint: string, credentials: AccessKey): S3Client {
  return openS3Client({ endpoint, credentials, clock: systemClock, random: systemRandom });
}

export async function writeCredentials(path: string, { accessKeyId, secretAccessKey }: AccessKey): Promise<string> {
  await writeFile(path, `[default]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
  return path;
}

/** The place of a target, as another program sees it. */
export type Outside = {
  readonly url: string;
  /** The content of each object, by its key. */
  readonly read: () => Promise<Record<string, string>>;
  readonly write: (key: string, text: string) => Promise<unknown>;
  readonly remove: (key: string) => Promise<unknown>;
};

export type OutsideBucket = Outside & { readonly bucket: string; readonly proxy: UnrulyProxy };

export function isBucket(place: Outside): place is OutsideBucket {
  return 'proxy' in place;
}

export async function readDirectory(root: string): Promise<Record<string, string>> {
  const entries = await readdir(root, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  const objects = paths.filter((path) => !path.includes('.copyset-target'));
  const read = async (path: string) => [relative(root, path), await readFile(path, 'latin1')] as const;
  return Object.fromEntries(await Promise.all(objects.map(read)));
}

async function readBucket(client: S3Client, bucket: string): Promise<Record<string, string>> {
  const keys = (await Array.fromAsync(client.list(bucket))).flatMap(({ objects }) => objects.map(({ key }) => key));
  const read = async (key: string) =>
    [key, Buffer.from(await client.getBytes({ bucket, key }, { maxBytes: 2 ** 28 })).toString('latin1')] as const;
  return Object.fromEntries(await Promise.all(keys.map(read)));
}

/** A second store and a folder, in which each test gets a bucket or a directory of its own. */
export class Elsewhere implements AsyncDisposable {
  readonly site: TestSite;
  readonly folder: string;
  readonly client: S3Client;
  readonly credentials: string;
  readonly #proxies: UnrulyProxy[] = [];
  #count = 0;

  private constructor(site: TestSite, folder: string, credentials: string) {
    this.site = site;
    this.folder = folder;
    this.credentials = credentials;
    this.client = clientOf(site.server.endpoint, site.server.credentials);
  }

  static async start(): Promise<Elsewhere> {
    const site = await TestSite.start('elsewhere', { volumes: 1 });
    const folder = await mkdtemp(join(tmpdir(), 'copyset-targets-'));
    return new Elsewhere(site, folder, await writeCredentials(join(folder, 'key'), site.server.credentials));
  }

  directory(): Outside {
    const url = join(this.folder, `directory-${this.#count++}`);
    return {
      url,
      read: () => readDirectory(url),
      write: async (key, text) => {
        await mkdir(dirname(join(url, key)), { recursive: true });
        await writeFile(join(url, key), text);
      },
      remove: (key) => rm(join(url, key)),
    };
  }

  async bucket(): Promise<OutsideBucket> {
    const bucket = `bucket-${this.#count++}`;
    await this.client.createBucket(bucket);
    const proxy = await UnrulyProxy.start(Number(new URL(this.site.server.endpoint).port));
    this.#proxies.push(proxy);
    return {
      bucket,
      proxy,
      url: `s3://${bucket}?endpoint=${proxy.endpoint}&credentials=${this.credentials}`,
      read: () => readBucket(this.client, bucket),
      write: (key, text) => this.client.put({ bucket, key }, Buffer.from(text)),
      remove: (key) => this.client.delete({ bucket, key }),
    };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    for (const proxy of this.#proxies) proxy.close();
    await this.site[Symbol.asyncDispose]();
    await rm(this.folder, { recursive: true, force: true });
  }
}
