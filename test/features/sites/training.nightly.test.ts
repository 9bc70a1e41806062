/**
 * Real training steps from the real writers cross a link between two sites with default settings. The link counts the
 * bytes of both directions itself, so the shares include requests, records and TLS.
 */
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hubEndpoint } from '../../../src/clients/hub/format/layout.ts';
import { makeToken } from '../../../src/clients/hub/format/tokens.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { command, type LinkedSite, startLinkedSites } from '../../support/linked-sites.ts';
import { SlowLink } from '../../support/slow-link.ts';
import { hfCommand, hubClient, hubEnvironment } from '../hub/clients.ts';
import { describeTraining, shareSent } from './training/measure.ts';
import { filesOf, partsOf, type SavedFile } from './training/steps.ts';

const bucket = 'runs';

/** Starts two sites that replicate the bucket, and stops them at the end of the test. */
async function startSites() {
  const stack = new AsyncDisposableStack();
  onTestFinished(() => stack.disposeAsync());
  const folder = await mkdtemp(join(tmpdir(), 'copyset-training-'));
  stack.defer(() => rm(folder, { recursive: true }));
  const link = stack.use(new SlowLink({ bytesPerSecond: 100e6, delayMs: 5 }));
  const { home, replica } = stack.use(await startLinkedSites(folder, link, ['--volumes', '1', '--replicas', '1']));
  const source = stack.use(new S3Client(home.dev.ready));
  await source.createBucket(bucket);
  await command(home, 'bucket', 'replicate', bucket, '--sites', replica.name);
  const arrivalOf = (key: string) =>
    command(home, 'wait', `s3://${bucket}/${key}`, '--sites', '2', '--timeout', '5min');

  /** Saves the files at the home, compares them at the replica, and returns the share that has crossed the link. */
  const replicate = (files: readonly SavedFile[], { endpoint } = replica.dev.ready) =>
    shareSent(link, files, async () => {
      using target = new S3Client({ ...home.dev.ready, endpoint });
      for (const { key, body } of files) {
        await source.putParts(bucket, key, partsOf(body));
        await arrivalOf(key);
        expect((await target.get(bucket, key))?.body.equals(body), key).toBe(true);
      }
    });
  return { folder, link, home, replica, arrivalOf, replicate };
}

await describeTraining((training) => {
  test('a step in safetensors costs less than 5 %, also after a restart of the replica', async () => {
    const { replica, replicate } = await startSites();
    expect(await replicate(await filesOf(training, 'safetensors', 1))).toBeGreaterThan(1);
    expect(await replicate(await filesOf(training, 'safetensors', 2))).toBeLessThan(0.05);
    await replica.dev.end('SIGKILL');
    await using restarted = await startDev(replica.dir, ...replica.flags);
    expect(await replicate(await filesOf(training, 'safetensors', 3), restarted.ready)).toBeLessThan(0.05);
  });

  test('so does a step in .pt, in DCP, and in GGUF with a grown header, among files of similar size', async () => {
    const { replicate } = await startSites();
    const kinds = ['pt', 'dcp', 'gguf'] as const;
    for (const kind of kinds) await replicate(await filesOf(training, kind, 1));
    for (const kind of kinds) expect.soft(await replicate(await filesOf(training, kind, 2)), kind).toBeLessThan(0.05);
  });

  test('the fp32 state of the optimizer costs no more than its size', async () => {
    const { replicate } = await startSites();
    await replicate(await filesOf(training, 'optimizer', 1));
    expect(await replicate(await filesOf(training, 'optimizer', 2))).toBeLessThan(1.01);
  });

  test('a second `hf upload` of four shards of equal size costs less than 5 %', async ({ skip }) => {
    const client = await hubClient();
    if ('missing' in client) return skip(client.missing);
    const { folder, link, home, replica, arrivalOf } = await startSites();
    const token = makeToken(home.dev.ready, home.dev.ready.secretAccessKey, bucket);
    const hf = ({ name, dev }: LinkedSite, ...args: readonly string[]) => {
      const settings = { endpoint: hubEndpoint(dev.ready.endpoint, bucket), token, home: join(folder, `hf-${name}`) };
      return output(hfCommand(client), args, hubEnvironment(settings));
    };
    const upload = async (step: number) => {
      await hf(home, 'upload', 'team/policy', join(training.folder, `shards/step-${step}`));
      await arrivalOf('models/team/policy/.hub/repository.json');
    };
    const shards = await filesOf(training, 'shards', 2);
    expect(shards.map(({ body }) => body.length)).toEqual(Array(4).fill(shards[0]?.body.length));

    await upload(1);
    const share = await shareSent(link, shards, async () => {
      await upload(2);
      await hf(replica, 'download', 'team/policy', '--local-dir', join(folder, 'copy'));
    });
    for (const { key, body } of shards)
      expect(body.equals(await readFile(join(folder, 'copy', basename(key)))), key).toBe(true);
    expect(share).toBeLessThan(0.05);
  });
});
