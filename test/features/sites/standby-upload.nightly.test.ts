/** Two servers with data threads, and clients that write to the home faster than the link to its standby. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { command, type LinkedSite, type LinkedSites, startLinkedSites } from '../../support/linked-sites.ts';
import { SlowLink } from '../../support/slow-link.ts';

const Bucket = 'runs';
const smallEveryMs = 150;
const partBytes = 8 * MiB;
const linkBytesPerSecond = 8 * MiB;

/** The client does not retry, and gives up after `socketTimeout` milliseconds of silence. */
function clientOf({ dev }: LinkedSite, { home }: LinkedSites, socketTimeout: number): S3 {
  const { accessKeyId, secretAccessKey } = home.dev.ready;
  const client = new S3({
    endpoint: dev.ready.endpoint,
    region: 'us-east-1',
    credentials: { accessKeyId, secretAccessKey },
    forcePathStyle: true,
    maxAttempts: 1,
    requestHandler: { socketTimeout },
  });
  onTestFinished(() => client.destroy());
  return client;
}

async function uploadInParts(client: S3, Key: string, content: Buffer): Promise<void> {
  const upload = { Bucket, Key, UploadId: (await client.createMultipartUpload({ Bucket, Key })).UploadId };
  const Parts = [];
  for (let from = 0; from < content.byteLength; from += partBytes) {
    const PartNumber: number = Parts.length + 1;
    const { ETag } = await client.uploadPart({ ...upload, PartNumber, Body: content.subarray(from, from + partBytes) });
    Parts.push({ PartNumber, ETag });
  }
  await client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
}

async function putWhole(client: S3, Key: string, Body: Buffer): Promise<void> {
  await client.putObject({ Bucket, Key, Body });
}

const cases = [
  { what: '96 MiB in parts', write: uploadInParts, bytes: 96 * MiB, through: 'home', limit: 'off' },
  { what: 'a PUT under a bandwidth limit', write: putWhole, bytes: 48 * MiB, through: 'home', limit: '4MiB' },
  { what: 'a forwarded PUT', write: putWhole, bytes: 48 * MiB, through: 'replica', limit: 'off' },
] as const;

test.each(cases)(
  'small writes succeed and a lock is kept during $what',
  async ({ write, bytes, through, limit }) => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-standby-'));
    onTestFinished(() => rm(folder, { recursive: true, force: true }));
    using link = new SlowLink({ bytesPerSecond: linkBytesPerSecond, delayMs: 10 });
    await using sites = await startLinkedSites(folder, link, ['--volumes', '1', '--threads', '1']);
    const { home, replica } = sites;
    await command(home, 'mb', `s3://${Bucket}`);
    await command(home, 'bucket', 'replicate', Bucket, '--sites', 'home,replica', '--standby', 'replica');
    await command(home, 'site', 'limit', 'replica', limit);
    const lockArguments = ['lock', `s3://${Bucket}/job`, '--ttl', '4s', '--dir', home.dir];
    const job = new CopysetProgram([...lockArguments, '--', 'sh', '-c', 'echo started; exec sleep 600']);
    onTestFinished(() => job.signal('SIGKILL'));
    await job.printed('started');

    const content = randomBytes(bytes);
    const impatient = clientOf(home, sites, 3_000);
    let [hasEnded, smallWrites] = [false, 0];
    const writeSmall = async () => {
      for (; !hasEnded; smallWrites++)
        await Promise.all([impatient.putObject({ Bucket, Key: 'small', Body: randomBytes(1) }), wait(smallEveryMs)]);
    };
    const writing = write(clientOf(sites[through], sites, 10_000), 'large', content).finally(() => (hasEnded = true));
    await Promise.all([writing, writeSmall()]);

    expect(smallWrites).toBeGreaterThan(10);
    expect([job.err, await command(home, 'lock', 'ls')]).toEqual(['', expect.stringContaining('"job"')]);
    job.signal('SIGTERM');
    await job.ended;
    expect(link.arrived.far).toBeLessThan(1.1 * bytes);
    await home.dev.end('SIGKILL');
    const { Body } = await clientOf(replica, sites, 10_000).getObject({ Bucket, Key: 'large' });
    expect(content.equals((await Body?.transformToByteArray()) ?? Buffer.alloc(0))).toBe(true);
  },
  120_000,
);
