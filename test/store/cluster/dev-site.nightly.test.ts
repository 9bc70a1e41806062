/** How `copyset dev --nodes` starts, stops and starts again. */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { copyset, startDev } from '../../support/dev-process.ts';
import { openDevSite, patiently } from '../../support/dev-site.ts';
import { runCommand } from '../../support/run-command.ts';
import { untilSafe } from '../../support/until-safe.ts';

const content = Buffer.from('weights');
let folder: string;
let directory: string;

beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-site-'));
  directory = join(folder, 'a name that makes the path too long for a socket'.repeat(2));
});

afterEach(() => rm(folder, { recursive: true }));

const dev = (...args: readonly string[]) => copyset('dev', '--listen', '127.0.0.1:0', '--dir', directory, ...args);
const refusal = (text: string) => ({ code: 2, out: '', err: expect.stringContaining(text) as unknown });

test('a site keeps its data when it is killed, stopped, given a new root key, and grown', async () => {
  await using first = await openDevSite(directory, ['--nodes', '2', '--volumes', '3']);
  expect(first.ready.volumes).toHaveLength(6);
  await first.nodes[0].s3.createBucket('models');
  await first.nodes[1].s3.put('models', 'a', content);
  expect(await dev()).toMatchObject(refusal('already locked'));
  first.program.signal('SIGKILL');
  await first.program.ended;
  expect(existsSync(join(directory, 'catalog.sock'))).toBe(true);
  await expect.poll(() => existsSync(join(directory, 'postgres/data/postmaster.pid')), { timeout: 30_000 }).toBe(false);
  expect(await first.command('status')).toMatchObject({ code: 3, err: expect.stringContaining('start it with') });

  await using second = await openDevSite(directory, []);
  expect(second.ready).toMatchObject({ accessKeyId: first.ready.accessKeyId, volumes: first.ready.volumes });
  expect((await second.nodes[0].s3.get('models', 'a'))?.body).toEqual(content);
  const replaced = await second.command('key', 'replace-root');
  second.nodes[1].pause();
  second.program.signal('SIGINT');
  expect(await second.program.ended).toBe(0);
  expect(second.events).toEqual([]);

  expect(await dev('--nodes', '1')).toMatchObject(refusal('has 2 nodes'));
  expect(await dev('--catalog', 'etcd://127.0.0.1:1')).toMatchObject(refusal('leave out --catalog'));
  expect(await copyset('serve', '--dir', directory)).toMatchObject(refusal('Start it with `copyset dev`'));
  const asNode = ['serve', '--dir', second.nodes[0].directory, '--metrics-listen', '127.0.0.1:0'];
  expect(await copyset(...asNode)).toMatchObject(refusal('is a node of a development site'));
  const onSocket = await copyset(...asNode, '--catalog', `socket:${join(directory, 'catalog.sock')}`);
  expect(onSocket).toMatchObject(refusal('--catalog'));

  await using third = await openDevSite(directory, ['--nodes', '3']);
  expect(third.ready.accessKeyId).toBe(replaced.last.accessKeyId);
  await untilSafe(third);
  expect((await third.nodes[2].s3.get('models', 'a'))?.body).toEqual(content);
});

test('a killed node returns on its endpoint by itself, also if its port is taken at first', async () => {
  const config = join(folder, 'copyset.yaml');
  await writeFile(config, `dir: ${directory}\nnodes: 3\nrestart-after: 2s\nregion: eu-west-1\n`);
  await using site = await openDevSite(directory, ['--config', config]);
  const [node] = site.nodes;
  const { name, endpoint, pid } = node;
  await node.s3.createBucket('models');
  await node.kill();
  const intruder = createServer().listen(Number(new URL(endpoint).port), '127.0.0.1');

  const { accessKeyId: AWS_ACCESS_KEY_ID, secretAccessKey: AWS_SECRET_ACCESS_KEY } = site.ready;
  const pasted = { AWS_ENDPOINT_URL: endpoint, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, COPYSET_DIR: directory };
  expect(await runCommand(['cp', config, 's3://models/a'], pasted)).toMatchObject({ code: 0 });
  expect(await runCommand(['ls', 's3://models', '--config', config])).toMatchObject({ lines: [{ key: 'a' }] });

  await expect.poll(() => site.events.at(-1)?.reason, patiently).toMatch(/^could not start: .*in use/);
  await once(intruder.close(), 'close');
  await expect.poll(() => node.isRunning, patiently).toBe(true);
  expect(site.events[0]).toMatchObject({ event: 'down', name, pid, reason: 'was killed by SIGKILL' });
  expect(site.events.at(-1)).toEqual({ event: 'up', name, endpoint, pid: node.pid });
  expect(node.pid).not.toBe(pid);
  const location = await node.s3.ask({ method: 'GET', target: '/models?location=' });
  expect(location.body.toString()).toContain('eu-west-1');
});

test('the nodes take consecutive ports, and all of them stop if one port is in use', async () => {
  await using taken = createServer().listen(0, '127.0.0.1');
  await once(taken, 'listening');
  const { port } = taken.address() as { port: number };
  const ran = await dev('--nodes', '2', '--listen', `127.0.0.1:${port - 1}`);
  // Another test may happen to use the first port.
  expect(ran).toMatchObject({ code: 2, out: '', err: expect.stringMatching(`(${port}|${port - 1}).* in use`) });
});

test('--nodes refuses the store of a single server, and options that cannot be shared', async () => {
  expect(await dev('--nodes', '3', '--volumes', '/mnt/a,/mnt/b')).toMatchObject(refusal('number of volumes'));
  expect(await dev('--nodes', '3', '--node-name', 'a')).toMatchObject(refusal('node-name'));
  await (await startDev(directory)).end();
  const before = await readdir(directory);
  expect(await dev('--nodes', '3')).toMatchObject(refusal('From one server to a site'));
  expect(await readdir(directory)).toEqual(before);
});

const missing = whyNoPostgres();
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

test.skipIf(missing !== undefined)(`a site in PostgreSQL does not start without its catalog${skipped}`, async () => {
  directory = join(folder, 'site');
  const postgres = await startLocalPostgres({ directory: join(folder, 'postgres'), settings: ['fsync=off'] });
  await using _ = { [Symbol.asyncDispose]: () => postgres.stop() };
  await using site = await openDevSite(directory, ['--nodes', '2', '--catalog', postgres.url]);
  try {
    await site.nodes[0].s3.createBucket('models');
    expect(await site.nodes[1].s3.list('models')).toEqual([]);
  } finally {
    site.program.signal('SIGTERM');
    await site.program.ended;
  }
  expect(await dev()).toMatchObject(refusal(`:${postgres.port}/postgres; start it with --catalog`));
  expect(existsSync(join(directory, 'site.sqlite'))).toBe(false);
});
