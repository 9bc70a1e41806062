/**
 * Runs the commands of docs/operating/edges.md with real processes. COPYSET_TEST_MODEL can name a directory with the
 * files of a real model; otherwise the model is random bytes.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { S3 } from '@aws-sdk/client-s3';
import { expect, onTestFinished, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { NewEdge } from '../../../src/contracts/admin/edge-service.ts';
import { digestOf } from '../../support/dev-fleet.ts';
import { CopysetProgram, startDev, whenReady } from '../../support/dev-process.ts';
import { runCommand } from '../../support/run-command.ts';
import { sized } from '../../support/size.ts';
import { SlowLink } from '../../support/slow-link.ts';

test('eight cold readers load a model once, and again after a silent cut and a crash', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-edge-model-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const model = process.env.COPYSET_TEST_MODEL ?? join(folder, 'model');
  if (process.env.COPYSET_TEST_MODEL === undefined)
    await mkdir(model).then(() =>
      writeFile(join(model, 'weights'), randomBytes(sized({ sample: 48, full: 200 }) * MiB)),
    );
  const files = await readdir(model);
  const contents = await Promise.all(files.map((file) => readFile(join(model, file))));
  const [digests, bytes] = [
    await Promise.all(contents.map((content) => digestOf([content]))),
    contents.reduce((sum, { byteLength }) => sum + byteLength, 0),
  ];
  const [home, far] = [join(folder, 'home'), join(folder, 'edge')];
  const run = async (line: string, dir = home) => {
    const { code, err, last } = await runCommand([...line.split(' '), '--dir', dir]);
    expect(code, `${line}: ${err}`).toBe(0);
    return last;
  };
  await using _ = await startDev(home, '--volumes', '1', '--replicas', '1');
  for (const line of ['bucket create models', 'bucket create tokenizers', `cp -r ${model} s3://models/llama/`])
    await run(line);
  const grant = (await run('edge add paris --buckets models')) as NewEdge;
  using link = new SlowLink({ bytesPerSecond: 50e6, delayMs: 25 });
  const upstream = await link.expose('near', Number(grant.addresses[0]?.split(':')[1]));
  const ports = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];
  const serve = (...args: string[]) =>
    whenReady(new CopysetProgram(['edge', 'serve', '--dir', far, ...ports, ...args]));
  const load = async (endpoint: string) => {
    const credentials = { accessKeyId: grant.accessKeyId, secretAccessKey: grant.secretAccessKey };
    const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true });
    onTestFinished(() => client.destroy());
    const found: string[] = [];
    // The link runs in this process, so hashing a whole file at once would stall it.
    for (const file of files)
      found.push(await digestOf((await client.getObject({ Bucket: 'models', Key: `llama/${file}` })).Body as Readable));
    expect(found).toEqual(digests);
  };

  await using first = await serve('--budget', '1GiB', '--token', grant.token, '--upstream', upstream);
  await Promise.all(Array.from({ length: 8 }, () => load(first.ready.endpoint)));
  const fetched = Number((await run('status', far)).receivedBytes);
  console.log(`The model has ${bytes} bytes. The edge fetched ${fetched}; the link carried ${link.arrived.far}.`);
  expect(link.arrived.far).toBeLessThan(1.01 * bytes);
  for (const flags of ['', '--check ']) await run(`warmup ${flags}s3://models/llama`, far);

  link.cut('silent');
  await first.end('SIGKILL');
  await using second = await serve();
  await load(second.ready.endpoint);

  link.heal();
  await run('edge set paris --buckets models,tokenizers');
  await run('warmup --evict s3://models/llama', far);
  expect(await run('edge ls')).toMatchObject({ name: 'paris', buckets: ['models', 'tokenizers'] });
  await run('edge rm paris');
  expect(await second.end()).toBe(0);
});
