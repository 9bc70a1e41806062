/** Versions of a made-up model share their tensors, on the volumes and on the links. */
import { hash, randomBytes } from 'node:crypto';
import { mkdtempDisposable, readFile, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { hubEndpoint } from '../../../../src/contracts/hub/layout.ts';
import type { PythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../../api/s3/stock-clients/support/presence.ts';
import { startJoinedSites, TestSite } from '../../../support/joined-sites.ts';
import { runCommand, runWithText } from '../../../support/run-command.ts';
import { startTestS3Api } from '../../../support/s3-api.ts';
import { safetensorsOf } from '../../../support/safetensors.ts';
import { download } from '../../../support/test-edge.ts';
import { afterStep, randomWeights } from '../../../support/weights.ts';
import { describePython, hfCommand, hubClient, hubEnvironment } from '../clients.ts';
import { patiently, startUpstream } from '../mirror-setup.ts';
import { readerOf, startMirror } from '../mirror-site.ts';
import { hubRequests, tokenOf } from '../read-requests.ts';

const bucket = 'bucket';
const changedBytes = MiB / 2;
const embedding = { name: 'embedding', data: randomBytes(10 * MiB) };
const layers = Array.from({ length: 20 }, (_, at) => [
  { name: `h.${at}.bias`, data: randomBytes(3 * KiB) },
  { name: `h.${at}.weight`, data: randomBytes(changedBytes) },
]).flat();
const original = safetensorsOf([embedding, ...layers]);
const changed = safetensorsOf([embedding, ...layers.with(3, { name: 'h.1.weight', data: randomBytes(changedBytes) })]);
const shifted = safetensorsOf([embedding, ...layers], 'a longer header');

test('du shows the saving where it can', async () => {
  await using site = await TestSite.start('site');
  await site.admin.createBucket({ bucket });
  for (const [Key, Body] of Object.entries({ original, shifted }))
    await site.client().putObject({ Bucket: bucket, Key, Body });
  const { out } = await runWithText(['du', 's3://bucket', '--dir', site.directory]);
  expect(out).toMatch(/DISTINCT +SAVED.*\n +2 +40 MiB +20 MiB +(49|50) %/);

  await using other = await startTestS3Api();
  await other.put('/bucket/a', 'abc');
  const endpoint = ['--endpoint', `http://127.0.0.1:${other.server.address.port}`];
  for (const directory of [site.directory, `${site.directory}-none`]) {
    const { last } = await runCommand(['du', 's3://bucket', ...endpoint, '--dir', directory]);
    expect(last).toEqual({ where: 's3://bucket/', objects: 1, bytes: 3, uploads: 0, uploadBytes: 0 });
  }
});

test('a mirrored file shares all its tensors, also if its fetch is read meanwhile and resumed', async () => {
  await using upstream = await startUpstream();
  await upstream.add('acme/model', { 'model.safetensors': original });
  await using site = await startMirror(upstream);
  await site.client().putObject({ Bucket: 'hub', Key: 'shifted', Body: shifted });
  const path = 'acme/model/resolve/main/model.safetensors';
  const resume = upstream.relay.stallAfter(19 * MiB);
  const first = readerOf(site).download(path);
  await vi.waitUntil(() => first.bytes > 16 * MiB, patiently);
  const middle = readerOf(site).download(path, `${8 * MiB}-${9 * MiB - 1}`);
  expect(await middle.digest).toBe(hash('sha256', original.subarray(8 * MiB, 9 * MiB)));
  await site.stop();
  resume();
  await site.start();

  expect(await readerOf(site).download(path).digest).toBe(hash('sha256', original));
  expect(upstream.relay.downloads).toEqual(['model.safetensors', expect.stringMatching(/bytes=1\d{7}-$/)]);
  const { distinctBytes } = await site.admin.measureSharing({ bucket: 'hub', prefix: '' });
  expect(distinctBytes - original.byteLength).toBeLessThan(16 * KiB);
});

type HfCall = { readonly site: TestSite; readonly variables?: object };

/** Runs `hf` with an empty cache. */
async function runHf(tool: PythonTool, { site, variables }: HfCall, ...args: string[]): Promise<void> {
  await using home = await mkdtempDisposable(join(tmpdir(), 'copyset-hf-'));
  const { endpoint, credentials } = site.server;
  const settings = { endpoint: hubEndpoint(endpoint, bucket), token: tokenOf(credentials), home: home.path };
  await output(hfCommand(tool), args, { ...hubEnvironment(settings), ...variables });
}

/** Commits the files with `hf upload`, waits until they are replicated, and returns the id of the commit. */
async function publish(tool: PythonTool, call: HfCall, files: Readonly<Record<string, Buffer>>): Promise<string> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-tensors-'));
  for (const [name, file] of Object.entries(files)) await writeFile(join(folder.path, name), file);
  await runHf(tool, call, 'upload', 'team/model', folder.path);
  const repository = 's3://bucket/models/team/model/.hub/repository.json';
  expect(await runCommand(['wait', repository, '--dir', call.site.directory])).toMatchObject({ code: 0 });
  const { endpoint, credentials } = call.site.server;
  const { text } = await hubRequests(endpoint, tokenOf(credentials))('/api/models/team/model');
  return (JSON.parse(text) as { sha: string }).sha;
}

async function startReplicated(differences: 'always' | 'off') {
  const sites = await startJoinedSites(['a', 'b'], { differences, volumes: 1 });
  await sites.a.admin.createBucket({ bucket });
  await sites.a.admin.replicateBucket({ bucket, sites: ['b'] });
  const receivedBytes = async () => (await sites.b.admin.status()).receivedBytes?.a ?? 0;
  return Object.assign(sites, { receivedBytes });
}

await describePython('hf', hubClient, (tool) => {
  test.each([{}, { HF_HUB_DISABLE_XET: '1' }])(
    'a version costs only its changed tensors, with %j',
    async (variables) => {
      await using sites = await startReplicated('off');
      await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-tensors-'));
      const totalsAfter = async (file: Buffer) => {
        const commit = await publish(tool, { site: sites.a, variables }, { 'model.safetensors': file });
        await runHf(
          tool,
          { site: sites.b },
          'download',
          'team/model',
          '--revision',
          commit,
          '--local-dir',
          folder.path,
        );
        expect((await readFile(join(folder.path, 'model.safetensors'))).equals(file)).toBe(true);
        const { distinctBytes } = await sites.a.admin.measureSharing({ bucket, prefix: '' });
        return { stored: distinctBytes, sent: await sites.receivedBytes() };
      };
      const [first, second, third] = [
        await totalsAfter(original),
        await totalsAfter(changed),
        await totalsAfter(shifted),
      ];
      for (const total of ['stored', 'sent'] as const) {
        expect((second[total] - first[total]) / changedBytes, total).toBeCloseTo(1, 1);
        expect(third[total] - second[total], total).toBeLessThan(0.1 * changedBytes);
      }
    },
  );

  test('after a training step, an hf upload of shards of equal size costs under 5 %', async () => {
    await using sites = await startReplicated('always');
    const receivedAfter = async (shards: readonly Buffer[]) => {
      const files = shards.map((data, at) => [`${at}.safetensors`, safetensorsOf([{ name: 'weight', data }])] as const);
      const prefix = `models/team/model/${await publish(tool, { site: sites.a }, Object.fromEntries(files))}/`;
      for (const [name, file] of files)
        expect((await download(sites.b.client(), bucket, prefix + name)).equals(file), name).toBe(true);
      return await sites.receivedBytes();
    };
    const first = [1, 2].map((seed) => randomWeights(seed, 8 * MiB));
    const before = await receivedAfter(first);
    const bytes = (await receivedAfter(first.map((shard) => afterStep(shard, 3)))) - before;
    expect(bytes).toBeGreaterThan(0);
    expect(bytes / (16 * MiB)).toBeLessThan(0.05);
  });
});
