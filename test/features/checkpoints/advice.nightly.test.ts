/** The advice about changed and conflicting checkpoints works as it is printed. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { GiB, MiB } from '../../../src/base/units.ts';
import { openS3Client } from '../../../src/clients/s3/open-s3-client.ts';
import { awsEnvironment, pythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { followAdvice } from '../../support/advice.ts';
import { putHugeObject } from '../../support/huge-object.ts';
import { startJoinedSites, type TestSite } from '../../support/joined-sites.ts';
import { runCommand, runHere } from '../../support/run-command.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';

const start = () => startJoinedSites(['a', 'b'], { threads: 2 });
let sites: Awaited<ReturnType<typeof start>>;
const run = (site: TestSite, line: string) => runHere(...line.split(' '), '--dir', site.directory);

beforeAll(async () => {
  sites = await start();
  await sites.a.client().createBucket({ Bucket: 'runs' });
  await run(sites.a, 'checkpoint rule s3://runs/*/step-{step}/ --last-file .metadata --keep 9 --grace 1s --yes');
  await sites.a.admin.replicateBucket({ bucket: 'runs', sites: ['a', 'b'] });
});

afterAll(() => sites[Symbol.asyncDispose]());

const steps = [900, 1000, 1100];
const write = (Key: string) => sites.a.client().putObject({ Bucket: 'runs', Key, Body: 'data' });

async function save(name: string) {
  for (const step of steps) for (const file of ['shard', '.metadata']) await write(`${name}/step-${step}/${file}`);
  await run(sites.a, `wait s3://runs/${name}/step-1100/`);
}

async function pasteFrom(text: string, site: TestSite) {
  const line = /`copyset (checkpoint accept [^`]*)`/.exec(text)?.[1] ?? expect.unreachable(text);
  expect(await run(site, `${line} --yes`)).toMatchObject({ code: 0 });
}

async function expectInOrder(name: string) {
  await run(sites.a, `wait s3://runs/${name}/step-1100/ --timeout 30s`);
  for (const site of [sites.a, sites.b]) {
    const latest = await run(site, `checkpoint latest s3://runs/${name}/`);
    expect(latest).toEqual({ code: 0, out: `s3://runs/${name}/step-1100/\n`, err: '' });
    expect((await run(site, `checkpoint ls s3://runs/${name}/`)).out).not.toContain('conflict');
  }
}

test.each(['.metadata', 'eval.json'])(
  'status ends the conflict after %s was written into an old step',
  async (file) => {
    await save(file);
    await write(`${file}/step-900/${file}`);
    await followAdvice('data.checkpoints_conflict', sites.a.directory, { answer: 'yes' });
    await expectInOrder(file);
  },
);

test.each([
  ['whole', ''],
  ['old', 'step-900/'],
])('the advice of latest works in the replica after an undo of %s/%s', async (name, part) => {
  await save(name);
  await run(sites.a, `rm -r s3://runs/${name}/${part} --yes`);
  expect(await run(sites.b, `undo s3://runs/${name}/ --since 1h`)).toMatchObject({ code: 0 });
  await pasteFrom((await run(sites.b, `checkpoint latest s3://runs/${name}/`)).err, sites.b);
  expect((await run(sites.a, `checkpoint latest s3://runs/${name}/`)).out).toContain('step-1100');
  expect(await run(sites.b, `checkpoint accept s3://runs/${name}/ --force --yes`)).toMatchObject({ code: 0 });
  await expectInOrder(name);
});

function orders(items: readonly string[]): string[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((first, at) => orders(items.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

test('the advice of latest leads to the highest step, in whatever order a run was copied', async () => {
  for (const [at, files] of orders(['1/shard', '1/.metadata', '2/shard', '2/.metadata']).entries()) {
    for (const file of files) await write(`copy${at}/step-${file}`);
    const latest = () => run(sites.a, `checkpoint latest s3://runs/copy${at}/`);
    const { err } = await latest();
    if (err !== '') await pasteFrom(err, sites.a);
    expect(await latest(), files.join()).toEqual({ code: 0, out: `s3://runs/copy${at}/step-2/\n`, err: '' });
  }
});

describeClient('awscli', await pythonTool('awscli'), ({ python }) => {
  test('one command repairs a run that `aws s3 sync` has copied', async () => {
    const { directory, server } = sites.a;
    const folder = join(directory, '../local');
    for (const step of steps) {
      await mkdir(`${folder}/step-${step}`, { recursive: true });
      await writeFile(`${folder}/step-${step}/.metadata`, 'data');
      await writeFile(`${folder}/step-${step}/shard`, new Uint8Array(9 * MiB));
    }
    const environment = awsEnvironment({ endpoint: server.endpoint, ...server.credentials });
    await output(python, ['-m', 'awscli', 's3', 'sync', folder, 's3://runs/synced/'], environment);
    expect(await run(sites.a, 'checkpoint accept s3://runs/synced/ --force --yes')).toMatchObject({ code: 0 });
    await expectInOrder('synced');
  });
});

test('a checkpoint that is one object of 10 GiB is accepted', async () => {
  await using api = await startTestS3Api();
  const endpoint = `http://127.0.0.1:${api.server.address.port}`;
  const client = openS3Client({ endpoint, credentials: testKey, clock: systemClock, random: systemRandom });
  await client.changeCheckpointRules('bucket', { put: { pattern: '{step}.pt' } });
  await putHugeObject(
    client,
    { bucket: 'bucket', key: '2.pt' },
    { seed: new Uint8Array(5 * MiB), rounds: [8, 8, 16, 2] },
  );
  await api.put('/bucket/1.pt', 'data');
  await runCommand(['checkpoint', 'accept', 's3://bucket', '--yes'], { AWS_ENDPOINT_URL: endpoint });
  expect(await client.latestCheckpoint('bucket', '')).toMatchObject({ checkpoint: { step: 2, bytes: 10 * GiB } });
});
