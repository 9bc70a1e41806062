/** Runs the commands of docs/operating/cache-a-bucket.md, with MinIO and the site behind relays that count bytes. */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { systemRandom } from '../../src/base/random.ts';
import { MiB } from '../../src/base/units.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import type { S3Client, S3Credentials } from '../../src/clients/s3/client.ts';
import { openS3Client } from '../../src/clients/s3/open-s3-client.ts';
import { freePort } from '../../src/store/managed-etcd/addresses.ts';
import { minio as minioService, serviceKey, startS3Service } from '../../tools/engines/s3-services.ts';
import { describeClient, output } from '../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../project/deploy/conda.ts';
import { behind, digestOf } from '../support/dev-fleet.ts';
import { CopysetProgram, startDev, whenReady } from '../support/dev-process.ts';
import { putInParts } from '../support/put-in-parts.ts';
import { runHere } from '../support/run-command.ts';
import { elementTexts } from '../support/s3-api.ts';
import { SlowLink } from '../support/slow-link.ts';
import { UnrulyProxy } from '../support/unruly-proxy.ts';
import { until } from '../support/until.ts';

const root = join(import.meta.dirname, '../..');
const page = await readFile(join(root, 'docs/operating/cache-a-bucket.md'), 'utf8');
const scripts = [...page.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, script = '']) => script);
const [setUp = '', serve = '', storeKey = '', fetchModel = '', removeModel = ''] = scripts;

const stack = new AsyncDisposableStack();
const newLink = () => stack.use(new SlowLink({ bytesPerSecond: 1e10, delayMs: 0 }));
const [fromMinio, fromSite] = [newLink(), newLink()];
let folder: string;
let proxy: UnrulyProxy;
let minio: S3Client;
let site: S3Client;
let siteKey: S3Credentials;

function clientOf(endpoint: string, credentials: S3Credentials): S3Client {
  const client = openS3Client({ endpoint, credentials, clock: systemClock, random: systemRandom });
  return stack.adopt(client, () => client.close());
}

function run(script: string): Promise<string> {
  const text = script.replace('http://minio:9000', proxy.endpoint);
  const environment = { PATH: `${folder}/bin:${process.env.PATH}`, HOME: folder };
  return output('bash', ['-c', 'cd "$0" && exec bash -euc "$1"', folder, text], environment);
}

const here = () => ['--dir', join(folder, 'copyset-data')];
const importOf = (name: string) => [
  ...['import', `s3://prod/${name}`, `s3://${name}/run`, ...here(), '--state-dir', join(folder, 'state')],
  ...['--from-endpoint', proxy.endpoint, '--from-credentials', join(folder, 'source-key')],
];
const atSource = (key: string) => ({ bucket: 'prod', key });

/** Stores a temporary key that may only list and read. */
async function storeSourceKey(endpoint: string): Promise<void> {
  const statement = { Effect: 'Allow', Action: ['s3:ListBucket', 's3:GetObject'], Resource: ['arn:aws:s3:::prod*'] };
  const Policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  const form = new URLSearchParams({ Action: 'AssumeRole', Version: '2011-06-15', Policy });
  const signing = [
    '--aws-sigv4',
    'aws:amz:us-east-1:sts',
    '-u',
    `${serviceKey.accessKeyId}:${serviceKey.secretAccessKey}`,
  ];
  const reply = await output('curl', ['-sSf', '--noproxy', '*', ...signing, '-d', String(form), `${endpoint}/`], {});
  const field = (name: string) => elementTexts(reply, name).join();
  const secrets = `${field('SecretAccessKey')}\naws_session_token = ${field('SessionToken')}`;
  await run(storeKey.replace('SOURCE_KEY', field('AccessKeyId')).replace('SOURCE_SECRET', secrets));
}

async function startMember(name: string, token: string): Promise<S3Client> {
  const dir = join(folder, name);
  const address = `127.0.0.1:${await freePort('127.0.0.1')}`;
  const own: Record<string, string> = {
    '/mnt/nvme/copyset': dir,
    '500GiB': '1GiB',
    '0.0.0.0:9006': address,
    TOKEN: token,
  };
  const [, ...args] = serve
    .trim()
    .split(' ')
    .map((word) => own[word] ?? word);
  const local = ['--machine', name, '--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0', '--json'];
  const member = stack.use(await whenReady(new CopysetProgram([...args, ...local])));
  await until('the fleet', async () => (await connectAdmin(dir).statusAtEdge({})).fleet?.members.length === 4);
  return clientOf(member.ready.endpoint, siteKey);
}

describeClient('MinIO', await programsOf('minio', [minioService.condaPackage]), ({ bin }) => {
  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-cache-'));
    stack.defer(() => rm(folder, { recursive: true, force: true }));
    const { endpoint } = stack.adopt(await startS3Service(minioService, bin), (server) => server.stop());
    const relay = await fromMinio.expose('near', Number(new URL(endpoint).port));
    proxy = stack.adopt(await UnrulyProxy.start(Number(relay.split(':')[1])), (started) => started.close());
    const { ready } = stack.use(await startDev(join(folder, 'copyset-data'), ...(await behind(fromSite))));
    minio = clientOf(endpoint, serviceKey);
    site = clientOf(ready.endpoint, ready);
    siteKey = ready;
    await minio.createBucket('prod');
    await mkdir(join(folder, 'bin'));
    const program = `#!/bin/sh\nexec "${process.execPath}" "${root}/bin/copyset.mjs" "$@"\n`;
    await writeFile(join(folder, 'bin/copyset'), program, { mode: 0o755 });
    await storeSourceKey(endpoint);
  }, 120_000);

  afterAll(() => stack.disposeAsync());

  test('MinIO and the site each send a model once to four members, and a second run only lists', async () => {
    expect(scripts).toHaveLength(5);
    const model = new Map([['llama-v7/config.json', randomBytes(1000)]]);
    for (const [key, content] of model) await minio.put(atSource(key), content);
    // The last shard has a part that is too large to be buffered.
    const kinds = [undefined, { kind: 'sha256', isComposite: true }, { kind: 'crc32c', isComposite: false }] as const;
    for (const [at, announced] of kinds.entries()) {
      const [key, content] = [`llama-v7/model-${at}.safetensors`, randomBytes(16 * (at + 1) * MiB)];
      model.set(key, content);
      await putInParts(minio, atSource(key), { content, announced });
    }
    const token = /"token":"(.*?)"/.exec(await run(setUp))?.[1] ?? '';
    const members = await Promise.all([1, 2, 3, 4].map((number) => startMember(`gpu${number}`, token)));
    expect(await run(fetchModel)).toContain('"asOf"');
    for (const member of members)
      for (const [key, content] of model)
        expect(await digestOf((await member.get({ bucket: 'models', key })).chunks)).toBe(await digestOf([content]));
    const modelBytes = model.values().reduce((sum, { length }) => sum + length, 0);
    const sent = { minio: fromMinio.arrived.far / modelBytes, site: fromSite.arrived.far / modelBytes };
    proxy.asked.length = 0;
    await run(fetchModel);
    process.stdout.write(`${JSON.stringify({ modelBytes, ...sent, requestsOfSecondRun: proxy.asked.length })}\n`);
    expect(Math.min(sent.minio, sent.site)).toBeGreaterThan(0.99);
    expect(sent.minio).toBeLessThan(1.05);
    expect(sent.site).toBeLessThan(1.2);
    expect(proxy.asked.filter(({ target }) => !/list-type|view=layouts/.test(target))).toEqual([]);
    await run(removeModel);
    expect(await Array.fromAsync(site.list('models'))).toMatchObject([{ objects: [] }]);
  });

  test('a source beyond the quota changes nothing, and one that barely fits is copied after a kill', async () => {
    const args = [...importOf('tight'), '--as-cache'];
    const keys = async () => (await Array.fromAsync(site.list('tight')))[0]?.objects.map(({ key }) => key);
    await putInParts(minio, atSource('tight/weights'), { content: randomBytes(12 * MiB) });
    await minio.put(atSource('tight/old'), randomBytes(1));
    expect(await runHere(...args)).toMatchObject({ code: 0 });
    const content = randomBytes(13 * MiB);
    await putInParts(minio, atSource('tight/weights'), { content });
    await minio.delete(atSource('tight/old'));
    await runHere('bucket', 'quota', 'tight', '12500KiB', ...here());
    expect(await runHere(...args)).toMatchObject({ code: 3, err: expect.stringContaining('exceeds the quota') });
    expect(await keys()).toEqual(['run/old', 'run/weights']);

    await runHere('bucket', 'quota', 'tight', '13320KiB', ...here());
    const killed = new CopysetProgram([...args, '--parallel', '1']);
    let reads = 0;
    proxy.decide = ({ method, target }) => {
      if (method !== 'GET' || !target.endsWith('/weights') || ++reads !== 2) return undefined;
      killed.signal('SIGKILL');
      return 'hang';
    };
    expect(await killed.ended).toBeNull();
    expect(await runHere(...args)).toMatchObject({ code: 0 });
    const { chunks } = await site.get({ bucket: 'tight', key: 'run/weights' });
    expect(await digestOf(chunks)).toBe(await digestOf([content]));
  });
});
