/** A checkpoint and the data that it names reach a second site together. */
import { hash, randomBytes } from 'node:crypto';
import { mkdir } from 'node:fs/promises';
import { expect, test } from 'vitest';
import type { CheckpointInfo } from '../../../src/contracts/checkpoints/contract.ts';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { startJoinedSites, TestSite } from '../../support/joined-sites.ts';
import { runCommand } from '../../support/run-command.ts';
import { lines, Uploader } from '../hub/uploader.ts';

const patiently = { timeout: 120_000 };
const samples = Array.from({ length: 6 }, () => randomBytes(50_000));

const attempt = ({ directory }: TestSite, line: string) =>
  runCommand([...line.split(' '), '--json', '--dir', directory]);

async function copyset(site: TestSite, line: string) {
  const { code, err, last } = await attempt(site, line);
  expect(code, `${line}: ${err}${JSON.stringify(last)}`).toBe(0);
  return last;
}

async function read(site: TestSite, url: string): Promise<Buffer> {
  const { host: Bucket, pathname } = new URL(url);
  const { Body } = await site.client().getObject({ Bucket, Key: pathname.slice(1) });
  return Buffer.from((await Body?.transformToByteArray()) ?? []);
}

/** The weights depend on every sample so far, and on their order. */
function learn(weights: Buffer, sample: Buffer): Buffer {
  return hash('sha256', Buffer.concat([weights, sample]), 'buffer');
}

type Progress = { readonly data: string; readonly step: number; readonly weights: Buffer };

/** Reads one sample for each step up to `lastStep`, and commits each step. */
async function train(site: TestSite, { data, ...start }: Progress, lastStep: number): Promise<Buffer> {
  let { weights } = start;
  for (let step = start.step + 1; step <= lastStep; step++) {
    weights = learn(weights, await read(site, `${data}/train/${step - 1}`));
    await site.client().putObject({ Bucket: 'runs', Key: `llama/step-${step}/weights`, Body: weights });
    const provenance = `--data ${data} --note loss=${6 / step}`;
    await copyset(site, `checkpoint commit s3://runs/llama/step-${step}/ --step ${step} ${provenance}`);
  }
  return weights;
}

async function start(replicated: readonly string[]) {
  const sites = await startJoinedSites(['east', 'west']);
  const s3 = sites.east.client();
  for (const Bucket of ['data', 'runs', 'hub']) await s3.createBucket({ Bucket });
  for (const [at, Body] of samples.entries()) await s3.putObject({ Bucket: 'data', Key: `train/${at}`, Body });
  for (const bucket of replicated) await copyset(sites.east, `bucket replicate ${bucket} --sites east,west`);
  await copyset(sites.east, 'bucket fork s3://data/train/ train-v3 --read-only');
  return sites;
}

const scratch = { data: 's3://train-v3', step: 0, weights: Buffer.alloc(0) };

test('after the loss of a site, the other one finds the data of the newest checkpoint, and resumes', async () => {
  await using sites = await start(['data', 'runs']);
  const { east, west } = sites;
  for (const at of samples.keys()) await east.client().putObject({ Bucket: 'data', Key: `train/${at}`, Body: 'newer' });
  await train(east, scratch, 3);
  expect(await copyset(east, 'wait s3://runs/llama/step-3/')).toMatchObject({ durableIn: ['east', 'west'] });
  await east.stop();
  await east.erase();

  await attempt(west, 'failover --from east --force');
  const latest = (await copyset(west, 'checkpoint latest s3://runs/llama/')) as unknown as CheckpointInfo;
  expect(latest).toMatchObject({ step: 3, notes: { loss: '2' }, data: [{ state: 'present' }], warnings: [] });
  const resumed = { data: latest.data?.[0]?.url ?? '', step: 3, weights: await read(west, `${latest.url}weights`) };
  expect(await train(west, resumed, samples.length)).toEqual(samples.reduce(learn, scratch.weights));
  expect(await copyset(west, 'wait s3://runs/llama/step-6/ --sites 1')).toMatchObject({ data: latest.data });

  // This site has never seen the request for step 1.
  await copyset(west, 'bucket replicate train-v3 --stop --force');
  const removal = await attempt(west, 'bucket rm train-v3 --yes');
  expect(removal).toMatchObject({ code: 2, err: expect.stringContaining('s3://runs/llama/step-1/') });
});

test('wait refuses data that no other site gets, and waits for data that is on its way', async () => {
  await using sites = await start(['runs']);
  const { east, west } = sites;
  const wait = (flags = '') => attempt(east, `wait s3://runs/llama/step-1/${flags}`);
  await train(east, scratch, 1);
  const { code, err } = await wait();
  const advice = 'bucket replicate train-v3 --sites east,west';
  expect([code, err]).toEqual([2, expect.stringContaining(`is not replicated to site west. Run \`copyset ${advice}`)]);
  const inWest = async () => (await attempt(west, 'checkpoint latest s3://runs/llama/')).last.data;
  await expect.poll(inWest, patiently).toMatchObject([{ state: 'missing' }]);
  expect((await wait(' --sites 1')).last).toMatchObject({ durableIn: ['east'] });
  const recommit = 'checkpoint commit s3://runs/llama/step-1/ --step 1 --data s3://train-v3';
  expect((await attempt(west, recommit)).err).toContain('not replicated to site west');

  await copyset(east, advice);
  expect(await wait()).toMatchObject({ code: 0, last: { durableIn: ['east', 'west'] } });
  expect(await inWest()).toMatchObject([{ state: 'present' }]);
  expect(await copyset(west, recommit)).toMatchObject({ isWritten: false });
});

test('wait outlasts a site that was down when the fork was made', async () => {
  await using sites = await start(['data', 'runs']);
  const { east, west } = sites;
  await west.stop();
  await copyset(east, 'bucket fork s3://data/train/ train-v4 --read-only');
  await train(east, { ...scratch, data: 's3://train-v4' }, 1);
  expect((await attempt(east, 'wait s3://runs/llama/step-1/ --timeout 5s')).code).toBe(3);
  await west.start();
  await copyset(east, 'wait s3://runs/llama/step-1/');
  await east.stop();
  expect((await west.client().listObjectsV2({ Bucket: 'train-v4' })).KeyCount).toBe(samples.length);
});

test('a backup brings back the data and the notes, and a fork with its id', async () => {
  await using sites = await start([]);
  await using other = await TestSite.start('north');
  await train(sites.east, scratch, 1);
  const { data, notes } = await copyset(sites.east, 'checkpoint latest s3://runs/llama/');
  const backup = `${other.directory}-backup`;
  await mkdir(backup);
  await runCommand(['backup', 'create-key', `${backup}.key`]);
  const withKey = `--backup-key-file ${backup}.key`;
  await copyset(sites.east, `backup create ${backup} ${withKey} --new-repository`);
  for (const bucket of ['runs', 'train-v3']) await copyset(other, `backup restore ${backup} s3://${bucket} ${withKey}`);
  expect(await copyset(other, 'checkpoint latest s3://runs/llama/')).toMatchObject({ data, notes, warnings: [] });
});

test('wait does not end while only the checkpoint is in the other site', async () => {
  await using sites = await start(['runs', 'hub']);
  const { east, west } = sites;
  const hub = new Uploader(hubEndpoint(east.server.endpoint, 'hub'), east.server.credentials);
  await hub.create();
  await hub.commit([lines.file('a', '1')]);
  await hub.send('POST', 'tag/main', { tag: 'v1' });
  await east.client().putObject({ Bucket: 'runs', Key: 'llama/1.pt', Body: 'weights' });
  await copyset(east, 'checkpoint commit s3://runs/llama/1.pt --step 1 --data hf://team/model@v1');
  expect(await copyset(east, 'wait s3://runs/llama/1.pt')).toMatchObject({ durableIn: ['east', 'west'] });

  // The repository's document publishes the revision, so the other site must have that document as it is now.
  await west.stop();
  await hub.commit([lines.file('a', '2')]);
  const late = await attempt(east, 'wait s3://runs/llama/1.pt --timeout 5s');
  expect(late).toMatchObject({ code: 3, err: expect.stringContaining('has its data in 1 of 2 sites') });
  await west.start();
  await copyset(east, 'wait s3://runs/llama/1.pt');
});

/** The run is in three sites with its home in east. The fork is made in the first of `ofData`. */
async function startThree(...ofData: readonly ('east' | 'west' | 'north')[]) {
  const sites = await startJoinedSites(['east', 'west', 'north']);
  const [{ east }, home] = [sites, sites[ofData[0] ?? 'east']];
  await east.client().createBucket({ Bucket: 'runs' });
  await copyset(east, 'bucket replicate runs --sites east,west,north');
  await home.client().createBucket({ Bucket: 'data' });
  await home.client().putObject({ Bucket: 'data', Key: 'train/0', Body: 'sample' });
  await copyset(home, `bucket replicate data --sites ${ofData.join()}`);
  await copyset(home, 'bucket fork s3://data/train/ train-v3 --read-only');
  await east.client().putObject({ Bucket: 'runs', Key: 'llama/1.pt', Body: 'weights' });
  const commit = 'checkpoint commit s3://runs/llama/1.pt --step 1 --data s3://train-v3';
  await expect
    .poll(async () => (await attempt(east, commit)).last?.data, patiently)
    .toMatchObject([{ state: 'present' }]);
  return sites;
}

const waitAt = (site: TestSite, count: number) =>
  attempt(site, `wait s3://runs/llama/1.pt --sites ${count} --timeout 30s`);

test('of three sites, only those count that have both the checkpoint and its data', async () => {
  await using sites = await startThree('east', 'north');
  const { east, north } = sites;
  expect(await waitAt(east, 2)).toMatchObject({ code: 0, last: { durableIn: ['east', 'north'] } });
  expect(await waitAt(east, 3)).toMatchObject({ code: 2, err: expect.stringContaining('not replicated to site west') });
  for (const site of [sites.west, north])
    expect(await waitAt(site, 2)).toMatchObject({ code: 0, last: { durableIn: ['east', 'north'] } });

  // The checkpoint reaches west, and the data is in north, but only east has both.
  await north.stop();
  await train(east, scratch, 1);
  expect(await copyset(east, 'checkpoint latest s3://runs/llama/')).toMatchObject({ url: 's3://runs/llama/step-1/' });
  expect((await attempt(east, 'wait s3://runs/llama/step-1/ --sites 2 --timeout 10s')).code).toBe(3);
});

test('data with another home counts in that home and in the home of the run', async () => {
  await using sites = await startThree('west', 'east', 'north');
  for (const site of [sites.east, sites.west, sites.north])
    expect(await waitAt(site, 2)).toMatchObject({ code: 0, last: { durableIn: ['east', 'west'] } });
  expect(await waitAt(sites.east, 3)).toMatchObject({
    code: 2,
    err: expect.stringContaining('the same home as the run'),
  });
});
