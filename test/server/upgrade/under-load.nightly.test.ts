/**
 * The promise of docs/operating/upgrade.md: two sites and an edge upgrade one process at a time while clients read and
 * write, and one node goes back in between. Each version continues and restores the backups of the other. After
 * `format enable`, the previous release refuses to start.
 */

import { describe, expect, test } from 'vitest';
import { hex } from '../../../src/base/bytes.ts';
import { scanRecords } from '../../../src/store/catalog/stored.ts';
import { openCatalogAt } from '../../../src/store/startup/catalog/catalog-url.ts';
import { withEtcd } from '../../store/cluster/operated-site.ts';
import { whole } from '../../support/whole.ts';
import { hashFiles } from './hash-files.ts';
import { Installation, type Member, members, nodes, runWith } from './installation.ts';
import { expectObjects, Load, type Objects } from './load.ts';
import { buildNext, nextFormatLevel, nextVersion, unpackPrevious, whyNoUpgrade } from './programs.ts';

const missing = whyNoUpgrade();
const waiting = { timeout: 180_000, interval: 500 };

type Backup = { readonly id: string; readonly objects: Objects };

async function untilHealthy(all: Installation, node: Member = 'node0'): Promise<void> {
  const healthy = { safety: whole, isRebalancing: false, problems: [], survives: { nodesForWrites: 1 } };
  await expect.poll(() => all.admin(node).status(), waiting).toMatchObject(healthy);
  await expect.poll(() => all.admin('west').status(), waiting).toMatchObject({ safety: whole, problems: [] });
}

async function restart(all: Installation, order: readonly Member[], program: string): Promise<void> {
  for (const member of order) {
    await all.stop(member);
    await all.start(member, program);
    if (member === 'edge') continue;
    await untilHealthy(all, member === 'west' ? 'node0' : member);
  }
}

/** Runs `work` under load, prints the numbers, and then reads every acknowledged object everywhere. */
async function runPhase(all: Installation, load: Load, name: string, work: () => Promise<void>): Promise<void> {
  const { requests, repeated, failures, longestMs } = await load.during(work);
  const numbers = `${requests} requests, ${repeated} repeated, ${failures.length} failed`;
  process.stdout.write(`${name}: ${numbers}, longest ${Math.ceil(longestMs / 1000)} s, ${load.objects.size} objects\n`);
  expect(failures).toEqual([]);
  await Promise.all(
    (['node1', 'west', 'edge'] as const).map(async (member) => {
      using client = all.client(member);
      await expectObjects(client, load.objects);
    }),
  );
}

async function backUp(all: Installation, { objects }: Load): Promise<Backup> {
  const { result } = await all.run<{ result: { snapshot: { id: string } } }>('node0', 'backup', 'create');
  return { id: result.snapshot.id, objects: new Map(objects) };
}

/** Restores a whole store into a new directory, and reads all its objects. */
async function expectRestore(all: Installation, { id, objects }: Backup, program: string): Promise<void> {
  const name = `restored-${id.slice(0, 8)}`;
  const from = [all.path('backups'), '--backup-key-file', all.path('backup-key'), '--at', id];
  await runWith(program, 'backup', 'restore', ...from, '--dir', all.path(name), '--volumes', '1');
  const restored = await all.servers.start(name, { root: program });
  using client = restored.client;
  await expectObjects(client, objects);
  await restored.stop();
}

/** Checks what reads do not show: every copy in both sites, and the records of the replicas. */
async function expectIntact(all: Installation): Promise<void> {
  await Promise.all([all.run('node0', 'scrub'), all.run('west', 'scrub')]);
  await all.run('west', 'site', 'verify');
  await untilHealthy(all);
}

/** The records of the shared catalog, and a hash of each file. Locks and SQLite's shared memory are left out. */
async function contentOf(all: Installation, catalog: string): Promise<Record<string, unknown>> {
  const content: Record<string, unknown> = {};
  for (const member of members) Object.assign(content, await hashFiles(all.path(member)));
  const kv = await openCatalogAt(catalog);
  try {
    const everything = { from: Uint8Array.of(0), to: Uint8Array.of(255) };
    for await (const { key, record } of scanRecords(kv, { decode: hex }, everything, {})) content[hex(key)] = record;
    return content;
  } finally {
    await kv.close();
  }
}

describe.skipIf(missing !== undefined)(`two sites and an edge${missing ? `, skipped: ${missing}` : ''}`, () => {
  const catalog = withEtcd();

  test('upgrade and roll back under load, until a new format is enabled', async () => {
    await using all = await Installation.create(catalog('east'));
    const previous = await unpackPrevious(all.servers.folder);
    const next = await buildNext(all.servers.folder);
    await all.setUp(previous);
    const load = new Load(all);
    const phase = (name: string, work: () => Promise<void>) => runPhase(all, load, name, work);
    await phase('previous release', () => untilHealthy(all));
    const oldBackup = await backUp(all, load);

    await phase('upgrade', () => restart(all, members, next));
    for (const member of [...nodes, 'west'] as const)
      expect((await all.admin(member).status()).version).toBe(nextVersion);
    const newBackup = await backUp(all, load);

    await phase('rollback', () => restart(all, ['node0'], previous));
    await expect(all.run('west', 'format', 'enable')).rejects.toThrow('do not support format level');
    await backUp(all, load);
    await all.run('node0', 'backup', 'verify');

    await phase('format enable', async () => {
      await restart(all, ['node0'], next);
      const enable = () => all.admin('node0').formatLevel({ enable: true });
      await expect.poll(enable, waiting).toMatchObject({ enabled: nextFormatLevel });
      await expect.poll(() => all.admin('west').formatLevel({}), waiting).toMatchObject({ enabled: nextFormatLevel });
    });
    await expectIntact(all);

    for (const member of members.toReversed()) await all.stop(member);
    const before = await contentOf(all, catalog('east'));
    for (const member of ['node0', 'west'] as const)
      await expect(all.start(member, previous)).rejects.toThrow(/ended with 2.*format level/s);
    expect(await contentOf(all, catalog('east'))).toEqual(before);

    await all.start('west', next);
    await Promise.all([expectRestore(all, oldBackup, next), expectRestore(all, newBackup, previous)]);
  }, 1_200_000);
});
