/**
 * Sends training steps over a link with default settings, and compares the copies. The link counts the bytes of both
 * directions itself, so the shares include requests, records and TLS.
 */
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { hubEndpoint } from '../../src/clients/hub/format/layout.ts';
import { makeToken } from '../../src/clients/hub/format/tokens.ts';
import type { PythonTool } from '../../test/api/s3/stock-clients/python-tool.ts';
import { output } from '../../test/api/s3/stock-clients/support/presence.ts';
import { hfCommand, hubEnvironment } from '../../test/features/hub/clients.ts';
import { S3Client } from '../../test/support/client.ts';
import { digestOf, digestOfObject, startDevFleet } from '../../test/support/dev-fleet.ts';
import { command, type LinkedSite, startLinkedSites } from '../../test/support/linked-sites.ts';
import { SlowLink } from '../../test/support/slow-link.ts';
import { formatFixed } from '../statistics.ts';
import { filesOf, type Kind, partsOf, type SavedFile, type Training } from './training.ts';

type Row = readonly [what: string, share: string];

const bucket = 'runs';
const quality = { bytesPerSecond: 100e6, delayMs: 5 };
const steps = [1, 2];

export async function replicateSteps(training: Training, kinds: readonly Kind[]): Promise<Row[]> {
  await using cleanUp = new AsyncDisposableStack();
  const { link, home, replica, source, arrivalOf } = await startSites(cleanUp);
  const replicate = async (files: readonly SavedFile[]) => {
    using target = new S3Client({ ...home.dev.ready, endpoint: replica.dev.ready.endpoint });
    for (const { key, body } of files) {
      await source.putParts(bucket, key, partsOf(body));
      await arrivalOf(key);
      const copy = await target.get(bucket, key);
      if (copy?.body.equals(body) !== true) throw new Error(`the replica has a wrong copy of ${key}`);
    }
  };
  const rows: Row[] = [];
  for (const step of steps) {
    for (const kind of kinds)
      rows.push([`step ${step}, ${kind}`, await shareSent(link, await filesOf(training, kind, step), replicate)]);
  }
  return rows;
}

export async function uploadShards(training: Training, client: PythonTool): Promise<Row[]> {
  await using cleanUp = new AsyncDisposableStack();
  const { folder, link, home, replica, arrivalOf } = await startSites(cleanUp);
  const token = makeToken(home.dev.ready, home.dev.ready.secretAccessKey, bucket);
  const hf = ({ name, dev }: LinkedSite, ...args: readonly string[]) => {
    const settings = { endpoint: hubEndpoint(dev.ready.endpoint, bucket), token, home: join(folder, `hf-${name}`) };
    return output(hfCommand(client), args, hubEnvironment(settings));
  };
  const upload = async (step: number) => {
    await hf(home, 'upload', 'team/policy', join(training.folder, `shards/step-${step}`));
    await arrivalOf('models/team/policy/.hub/repository.json');
  };
  await upload(1);
  const share = await shareSent(link, await filesOf(training, 'shards', 2), async (shards) => {
    await upload(2);
    await hf(replica, 'download', 'team/policy', '--local-dir', join(folder, 'copy'));
    for (const { key, body } of shards) {
      const copy = await readFile(join(folder, 'copy', basename(key)));
      if (!copy.equals(body)) throw new Error(`the replica has a wrong copy of ${key}`);
    }
  });
  return [['step 2, shards with `hf upload`', share]];
}

export async function readInFleet(training: Training): Promise<Row[]> {
  await using fleet = await startDevFleet(4);
  fleet.link.quality = quality;
  using trainer = new S3Client(fleet.site);
  const readers = fleet.members.map((member) => fleet.client(member));
  const saveAndRead = async (files: readonly SavedFile[]) => {
    for (const { key, body } of files) {
      await trainer.putParts(fleet.bucket, key, partsOf(body));
      const digests = await Promise.all(readers.map((reader) => digestOfObject(reader, fleet.bucket, key)));
      const expected = await digestOf([body]);
      if (digests.some((digest) => digest !== expected)) throw new Error(`a member has a wrong copy of ${key}`);
    }
  };
  const rows: Row[] = [];
  for (const step of steps) {
    const share = await shareSent(fleet.link, await filesOf(training, 'safetensors', step), saveAndRead);
    rows.push([`step ${step}, read by four members of a fleet`, share]);
  }
  return rows;
}

/** Starts two sites that replicate the bucket. */
async function startSites(cleanUp: AsyncDisposableStack) {
  const folder = cleanUp.use(await mkdtempDisposable(join(tmpdir(), 'copyset-steps-'))).path;
  const link = cleanUp.use(new SlowLink(quality));
  const { home, replica } = cleanUp.use(await startLinkedSites(folder, link, ['--volumes', '1', '--replicas', '1']));
  const source = cleanUp.use(new S3Client(home.dev.ready));
  await source.createBucket(bucket);
  await command(home, 'bucket', 'replicate', bucket, '--sites', replica.name);
  const arrivalOf = (key: string) =>
    command(home, 'wait', `s3://${bucket}/${key}`, '--sites', '2', '--timeout', '5min');
  return { folder, link, home, replica, source, arrivalOf };
}

/** Returns what crosses the link during `transfer`, as a percentage of the files' size. */
async function shareSent(
  link: SlowLink,
  files: readonly SavedFile[],
  transfer: (saved: readonly SavedFile[]) => Promise<void>,
): Promise<string> {
  console.error(`Measuring ${files[0]?.key}`);
  const traffic = () => link.arrived.near + link.arrived.far;
  const before = traffic();
  await transfer(files);
  const bytes = files.reduce((sum, { body }) => sum + body.length, 0);
  return `${formatFixed((100 * (traffic() - before)) / bytes, 1)} %`;
}
