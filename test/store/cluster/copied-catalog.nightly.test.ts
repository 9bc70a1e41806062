/** A second store starts on a copy of the catalog, while both can reach the volumes. */

import { cp, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { type LocalPostgres, startLocalPostgres } from '../../../tools/engines/local-postgres.ts';
import { whyNoPostgres } from '../../../tools/engines/postgres.ts';
import { expectDiagnosis, followAdvice, followDiagnosis, untilReported } from '../../support/advice.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { volumesIn } from '../../support/remote-volumes.ts';
import { runCommand } from '../../support/run-command.ts';
import { whole } from '../../support/whole.ts';
import { dumpPostgres, eagerCollection, expectObjects, put, run } from '../catalog/old-catalog.ts';
import { type ServedNode, ServedSite } from './served-site.ts';

const missing = whyNoPostgres();
const waiting = { timeout: 60_000, interval: 250 };

async function startEngine(stack: AsyncDisposableStack, folder: string) {
  await mkdir(folder);
  const { ready } = stack.use(await startDev(join(folder, 'data'), '--volumes', '1'));
  const client = stack.use(new S3Client(ready));
  const read = async (name: string) => JSON.parse(String((await client.get('volumes', `v1/${name}`))?.body));
  const usedAtMs = async () =>
    Math.max((await read('catalog-claim.json')).atMs, (await read('catalog-mark.json')).atMs);
  return { client, read, usedAtMs, url: (await volumesIn(ready, folder))('v1'), list: () => client.list('volumes') };
}

let postgres: LocalPostgres;
let databases = 0;

async function createDatabase(): Promise<string> {
  const name = `catalog${++databases}`;
  await run('psql', ['--command', `CREATE DATABASE ${name}`, postgres.url]);
  return Object.assign(new URL(postgres.url), { pathname: `/${name}` }).href;
}

/** `copy` dumps the catalog, and returns the URL of a database that has the dump. */
async function startDatabase(stack: AsyncDisposableStack) {
  const site = stack.use(await ServedSite.create(''));
  const catalog = await createDatabase();
  const copy = async () => {
    const url = await createDatabase();
    await (await dumpPostgres(catalog, site.folder))(url);
    return url;
  };
  return { site, catalog, copy };
}

async function startRealSite(stack: AsyncDisposableStack) {
  const { site, catalog, copy } = await startDatabase(stack);
  const engine = await startEngine(stack, join(site.folder, 'engine'));
  const args = ['--volumes', engine.url, ...eagerCollection];
  const start = (name: string, url = catalog) => site.start(name, { catalog: url, args });
  const real = await start('real');
  await real.client.createBucket('models');
  await put(real, 'early');
  return { site, engine, start, real, copy };
}

const untilOpen = (node: ServedNode) =>
  expect.poll(async () => (await node.status()).volumes.map(({ state }) => state), waiting).toEqual(['active']);
type Stop = { readonly signal: 'SIGKILL' | 'SIGTERM'; readonly later: readonly string[] };
const take = ['catalog', 'take-volumes', '--other-site-is-gone'];

describe.skipIf(missing !== undefined)(`a copy of the catalog${missing ? `, skipped: ${missing}` : ''}`, () => {
  beforeAll(async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-copied-'));
    postgres = await startLocalPostgres({ directory: join(folder, 'postgres'), settings: ['fsync=off'] });
    return async () => {
      await postgres.stop();
      await rm(folder, { recursive: true });
    };
  });

  test('takes no volume of a site that runs or is stopped, until that site is declared gone', async () => {
    await using stack = new AsyncDisposableStack();
    const { engine, start, real, copy } = await startRealSite(stack);
    const copied = await copy();
    await put(real, 'later');
    const trial = await start('trial', copied);
    const inTrial = (...args: string[]) => runCommand([...args, '--dir', trial.directory]);
    await untilReported('volume.withheld', trial.directory);
    expect((await inTrial(...take)).err).toContain('If it still runs, stop this store');

    await real.stop();
    const [before, last] = [await engine.list(), await engine.usedAtMs()];
    const admin = connectAdmin(trial.directory);
    await expect.poll(() => admin.takeVolumes({}), waiting).toMatchObject({ volumes: [{ usedAtMs: last }] });
    expect((await inTrial('catalog', 'accept-old', '--yes')).err).toContain('stop this store');
    await expect(admin.acceptOldCatalog({})).rejects.toMatchObject({ code: 'precondition_failed' });
    expect((await inTrial('catalog', 'take-volumes')).last).toMatchObject({ taken: false });
    const status = await trial.status();
    expect(status).toMatchObject({ safety: 'unknown', oldCatalog: {} });
    expect(status.issues?.filter(({ severity }) => severity === 'problem')).toMatchObject([
      { code: 'volume.withheld' },
    ]);
    expect(await engine.list()).toEqual(before);

    const restarted = await start('real');
    await untilOpen(restarted);
    await expectObjects(restarted, ['early', 'later']);
    await restarted.stop();
    const atMs = await engine.usedAtMs();
    await expect.poll(() => admin.takeVolumes({}), waiting).toMatchObject({ volumes: [{ usedAtMs: atMs }] });
    await followDiagnosis('volumes_withheld', trial.directory);
    await untilReported('catalog.old', trial.directory);
    await expectObjects(trial, ['early']);
    await followAdvice('catalog.old', trial.directory);
    await expect.poll(async () => (await trial.status()).problems, waiting).toEqual([]);
  });

  test('takes no volume of a site that was idle until it crashed', async () => {
    await using stack = new AsyncDisposableStack();
    const { engine, start, real, copy } = await startRealSite(stack);
    const copied = await copy();
    const copiedAtMs = Date.now();
    await expect.poll(async () => (await engine.read('catalog-claim.json')).atMs, waiting).toBeGreaterThan(copiedAtMs);
    await real.stop('SIGKILL');
    await untilReported('volume.withheld', (await start('trial', copied)).directory);
  });

  test.each<Stop>([
    { signal: 'SIGKILL', later: ['later'] },
    { signal: 'SIGTERM', later: [] },
  ])('takes no volume on a shared file system after $signal and writes $later', async ({ signal, later }) => {
    await using stack = new AsyncDisposableStack();
    const { site, catalog, copy } = await startDatabase(stack);
    const shared = join(site.folder, 'shared');
    const args = ['--volumes', shared, '--replicas', '1', ...eagerCollection];
    const real = await site.start('real', { catalog, args });
    const readMark = () => readFile(join(shared, 'catalog-mark.json'), 'utf8').catch(() => '');
    await real.client.createBucket('models');
    await put(real, 'early');
    const copied = await copy();
    const copiedAtMs = Date.now();
    for (const key of later) await put(real, key);
    if (later.length > 0)
      await expect
        .poll(async () => JSON.parse((await readMark()) || '{}').atMs ?? 0, waiting)
        .toBeGreaterThanOrEqual(copiedAtMs);
    await real.stop(signal);
    const lastMark = await readMark();

    const trial = await site.start('trial', { catalog: copied, args });
    await untilReported('volume.withheld', trial.directory);
    expect(JSON.stringify((await trial.status()).issues)).not.toContain('accept-old');
    await expect(connectAdmin(trial.directory).acceptOldCatalog({})).rejects.toThrow('stop this store');
    expect(await readMark()).toBe(lastMark);
    const restarted = await site.start('real', { catalog, args });
    await untilOpen(restarted);
    await expectObjects(restarted, ['early', ...later]);
    await restarted.stop();

    const files = [await readFile(join(shared, 'catalog-claim.json'), 'utf8'), (await readMark()) || '{}'];
    const atMs = Math.max(...files.map((text) => JSON.parse(text).atMs ?? 0));
    const usedAtMs = async () => (await connectAdmin(trial.directory).takeVolumes({})).volumes[0]?.usedAtMs;
    await expect.poll(usedAtMs, waiting).toBeGreaterThanOrEqual(atMs);
    await followAdvice('volume.withheld', trial.directory);
    await expectObjects(trial, ['early']);
  });

  test('takes no volume whose last user has left only a mark', async () => {
    await using stack = new AsyncDisposableStack();
    const { engine, start, real, copy } = await startRealSite(stack);
    const copied = await copy();
    await put(real, 'later');
    await real.stop();
    await engine.client.delete('volumes', 'v1/catalog-claim.json');
    await followAdvice('volume.withheld', (await start('trial', copied)).directory);
  });

  test('takes no volume whose last user has left the claim as it was', async () => {
    await using stack = new AsyncDisposableStack();
    const { engine, start, real, copy } = await startRealSite(stack);
    const stale = await engine.client.get('volumes', 'v1/catalog-claim.json');
    const copied = await copy();
    await put(real, 'later');
    await real.stop();
    await engine.client.put('volumes', 'v1/catalog-claim.json', stale?.body as Buffer);
    await followAdvice('volume.withheld', (await start('trial', copied)).directory);
  });

  test('can be tried on a copy of the volumes, as recover-the-catalog.md says', async () => {
    await using stack = new AsyncDisposableStack();
    const { site, engine, real, copy } = await startRealSite(stack);
    const copied = await copy();
    await put(real, 'later');
    const spare = await startEngine(stack, join(site.folder, 'spare'));
    for (const { key } of await engine.list()) {
      const object = await engine.client.get('volumes', key);
      if (object !== undefined) await spare.client.put('volumes', key, object.body);
    }
    // The trial's machine lacks the file with the credentials. The real site has read it already.
    await rm(join(site.folder, 'engine', 'credentials'));
    const { holder } = await engine.read('owner.json');
    const trial = await site.start('trial', { catalog: copied, args: ['--volumes', '0', ...eagerCollection] });
    const inTrial = (...args: string[]) => runCommand([...args, '--dir', trial.directory]);
    expect(await trial.client.list('models')).toMatchObject([{ key: 'early' }]);
    await expect.poll(async () => (await trial.status()).nodes, waiting).toMatchObject([{ state: 'down' }, {}]);
    expect((await inTrial('volume', 'add', spare.url)).err).toContain(take.join(' '));
    for (const command of [take, ['volume', 'add', spare.url], ['catalog', 'accept-old', '--yes']])
      expect(await inTrial(...command)).toMatchObject({ code: 0 });
    await expectObjects(trial, ['early']);
    expect(await engine.read('owner.json')).toMatchObject({ holder });
    await expectObjects(real, ['early', 'later']);
  });

  test.each(['replaced', 'added'] as const)('from before a disk was %s gets advice that works', async (change) => {
    await using stack = new AsyncDisposableStack();
    const { site, catalog, copy } = await startDatabase(stack);
    let node = await site.start('node', { catalog });
    await node.client.createBucket('models');
    await put(node, 'early');
    const { id, path } = (await node.status()).volumes[0] ?? { id: '', path: '' };
    const copied = await copy();
    if (change === 'replaced') await rm(path, { recursive: true });
    const command = change === 'replaced' ? ['replace', id] : ['add', `${path} new`];
    expect(await runCommand(['volume', ...command, '--dir', node.directory])).toMatchObject({ code: 0 });
    await node.stop();

    node = await site.start('node', { catalog: copied });
    await untilReported('volume.unlisted', node.directory);
    await expectDiagnosis('degraded', node.directory);
    expect(JSON.stringify(await node.status())).not.toContain('node replace');
    await followAdvice('volume.unlisted', node.directory);
    await connectAdmin(node.directory).acceptOldCatalog({});
    await expect.poll(() => node.status(), waiting).toMatchObject({ problems: [], safety: whole });
    await expectObjects(node, ['early']);
  });
});

test('a clone of a single server does not take its volume in S3', async () => {
  await using stack = new AsyncDisposableStack();
  const { folder } = stack.use(await ServedSite.create(''));
  const engine = await startEngine(stack, join(folder, 'engine'));
  const [real, clone] = [join(folder, 'real'), join(folder, 'clone')];
  let server = stack.use(await startDev(real, '--volumes', '2'));
  await connectAdmin(real).addVolume({ path: engine.url });
  await server.end();
  await cp(real, clone, { recursive: true });
  server = stack.use(await startDev(real));
  const states = async () => (await server.status()).volumes.map(({ state }) => state);
  await expect.poll(states, waiting).toEqual(Array(3).fill('active'));
  await server.end();
  const before = await engine.list();
  stack.use(await startDev(clone));
  await untilReported('volume.withheld', clone);
  expect(await engine.list()).toEqual(before);
  await followAdvice('volume.withheld', clone);
});
