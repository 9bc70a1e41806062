/** Runs `copyset dev --edges`. The members reach the site through a relay, which counts every byte that it sends. */
import { createHash, randomInt } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { S3 } from '@aws-sdk/client-s3';
import type { RunningFleet, RunningMember } from '../../src/cli/server/dev-site/run-fleet.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import type { AccessKey } from '../../src/store/access/credentials.ts';
import { freePort } from '../../src/store/managed-etcd/addresses.ts';
import { type Ready, startDev } from './dev-process.ts';
import { runCommand } from './run-command.ts';
import { SlowLink } from './slow-link.ts';

/** The first line of `copyset dev --edges N --json`. */
export type FleetReady = Ready & Omit<RunningFleet, 'site'>;

export type DevFleet = Awaited<ReturnType<typeof startDevFleet>>;

/** `args` are further options of `copyset dev`. `await using` ends all processes, even frozen ones, and cleans up. */
export async function startDevFleet(memberCount: number, ...args: readonly string[]) {
  await using stack = new AsyncDisposableStack();
  const scratch = await mkdtemp(join(tmpdir(), 'copyset-fleet-'));
  stack.defer(() => rm(scratch, { recursive: true, force: true, maxRetries: 5 }));
  const directory = join(scratch, 'site');
  const link = stack.use(new SlowLink({ bytesPerSecond: 1e10, delayMs: 0 }));
  const linkOptions = await behind(link);
  const size = ['--edges', String(memberCount), '--volumes', '1', '--replicas', '1'];
  const dev = stack.use(await startDev(directory, ...size, ...linkOptions, ...args));
  const site = dev.ready as FleetReady;
  const { bucket, edge, members } = site;
  stack.defer(() => {
    for (const { pid } of [site, ...members]) thaw(pid);
  });
  const running = stack.move();
  return {
    /** The site's endpoint, root key and process id. */
    site,
    bucket,
    edge,
    members,
    /** The parent process, with the logs of all. */
    dev,
    directory,
    /** A directory for the test's own files. */
    scratch,
    /** All members share this link to the site. A test can slow it down or cut it. */
    link,
    /** With these options, another start of the site uses the same link. */
    linkOptions,
    admin: connectAdmin(directory),
    /** All that the members have received from the site, including forwarded bodies, syncs and TLS. */
    sentBytes: () => link.arrived.far,
    statusOf: ({ dir }: RunningMember) => connectAdmin(dir).statusAtEdge({}),
    /** Runs a command at the site, and returns its last line. Rejects if it fails. */
    async run(...words: readonly string[]) {
      const key = { AWS_ACCESS_KEY_ID: site.accessKeyId, AWS_SECRET_ACCESS_KEY: site.secretAccessKey };
      const { code, err, last } = await runCommand([...words, '--dir', directory], key);
      if (code !== 0) throw new Error(`copyset ${words.join(' ')} has ended with ${code}: ${err}`);
      return last;
    },
    /** Returns a client of the site or a member that does not retry. It has the root key by default. */
    client({ endpoint }: Pick<Ready, 'endpoint'>, { accessKeyId, secretAccessKey }: AccessKey = site): S3 {
      const credentials = { accessKeyId, secretAccessKey };
      const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 });
      return running.adopt(client, () => client.destroy());
    },
    [Symbol.asyncDispose]: () => running.disposeAsync(),
  };
}

/** Returns the options that put a site behind the link. On its own address, no other test can take the site's port. */
export async function behind(link: SlowLink): Promise<string[]> {
  const host = `127.${randomInt(1, 255)}.${randomInt(255)}.${randomInt(1, 255)}`;
  const port = await freePort(host);
  return ['--site-listen', `${host}:${port}`, '--site-address', await link.expose('near', port, { serverHost: host })];
}

/** A frozen process would not notice that its parent has ended. */
function thaw(pid: number): void {
  try {
    process.kill(pid, 'SIGCONT');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
}

/** Returns the SHA-256 of a stream in hex. */
export async function digestOf(pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<string> {
  const hash = createHash('sha256');
  for await (const piece of pieces) hash.update(piece);
  return hash.digest('hex');
}

export async function digestOfObject(client: S3, Bucket: string, Key: string): Promise<string> {
  return digestOf((await client.getObject({ Bucket, Key })).Body as Readable);
}
