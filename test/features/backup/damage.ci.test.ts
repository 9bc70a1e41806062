/** Backups that are damaged, stolen, or interrupted by a power cut. */
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { CopysetError } from '../../../src/base/errors.ts';
import { pick } from '../../../src/base/random.ts';
import type { Snapshot } from '../../../src/features/backup/snapshot.ts';
import { noteDamage, verifySnapshot } from '../../../src/features/backup/verify.ts';
import { sized } from '../../support/size.ts';
import { Backups, stateOf, withHook } from './in-memory.ts';

async function withTwoBackups() {
  const backups = await Backups.start();
  await backups.storage.store.changeBucket('runs', { versioning: 'enabled', policy: 'secret policy' });
  for (const [at, bytes] of [0, 40, 1500, 5000, 9000].entries()) await backups.put(`secret name ${at}`, bytes);
  await backups.backUp();
  await backups.put('secret name 1', 'secret content '.repeat(30));
  return { backups, snapshot: await backups.backUp(), state: await stateOf(backups.storage.store) };
}

const [flipCount, roundCount] = [sized({ sample: 30, full: 200 }), sized({ sample: 12, full: 60 })];

test(`each of ${flipCount} flipped bits is detected, and costs only the objects that are named`, async () => {
  const { backups, snapshot, state } = await withTwoBackups();
  const { random, disk, files } = backups;
  const { snapshots } = await backups.repository.snapshots();
  const isOfSnapshot = (name: string) => /^(packs|catalog)\//.test(name) || name.startsWith(`snapshots/${snapshot.id}`);
  const sizes = [...(await backups.fileSizes())].filter(([name]) => isOfSnapshot(name));
  const outcomes = { identical: 0, named: 0 };
  for (let flips = 0; flips < flipCount; flips++) {
    const [name, bytes] = pick(random, sizes);
    // Headers and indexes are small, so they get more than their share.
    const at = pick(random, [
      random.integer(bytes),
      random.integer(Math.min(bytes, 16)),
      bytes - 1 - random.integer(16),
    ]);
    const original = present(await files.get(name, { from: at, to: at + 1 }, {}), 'the byte');
    disk.corrupt(
      name,
      at,
      original.map((byte) => byte ^ (1 << random.integer(8))),
    );
    const repository = backups.open();
    expect(await repository.snapshots()).toEqual({ snapshots, damaged: [] });
    const verified = await verifySnapshot(repository, snapshot, { share: 1 });
    const restored = await backups.restore(snapshot, {}, repository);
    const isNamed = (line: string) =>
      restored.report.damage.some(({ key, versionId }) => line.startsWith(`runs/${key} ${versionId}`));
    expect([verified.damagedFiles, verified.damage]).toEqual([[name], restored.report.damage]);
    expect(restored.state).toEqual(state.filter((line) => !isNamed(line)));
    outcomes[verified.damage.length === 0 ? 'identical' : 'named'] += 1;
    disk.corrupt(name, at, original);
  }
  expect(Math.min(outcomes.identical, outcomes.named)).toBeGreaterThan(0);
});

test('the files reveal no names, settings, content or hashes', async () => {
  const { backups } = await withTwoBackups();
  const { volume } = backups;
  const hashes = (await volume.list({ limit: 100 })).map(({ address }) =>
    Buffer.from(address.name.slice(0, 16), 'hex'),
  );
  for (const name of (await backups.fileSizes()).keys()) {
    const file = Buffer.from(present(await backups.files.get(name, undefined, {}), name));
    expect(['secret', 'runs', 'original', ...hashes].filter((known) => file.includes(known))).toEqual([]);
  }
});

test.each(['damaged', 'missing'])(
  'after a drill has found a %s pack, the next backup heals the repository',
  async (kind) => {
    const { backups, snapshot, state } = await withTwoBackups();
    const [name, bytes] = present(
      [...(await backups.fileSizes())].find(([each]) => each.startsWith('packs/')),
      'a pack',
    );
    if (kind === 'missing') await backups.files.delete(name, {});
    else backups.disk.corrupt(name, Math.floor(bytes / 2), new Uint8Array(8));
    const { damage, damagedFiles } = await verifySnapshot(backups.open(), snapshot, { share: 1 });
    expect(damage).not.toEqual([]);
    await noteDamage(backups.open(), backups.source, damagedFiles);
    await backups.backUp(backups.open());
    await backups.prune(backups.open(), snapshot);
    expect(await verifySnapshot(backups.open(), snapshot, { share: 1 })).toMatchObject({
      damage: [],
      damagedFiles: [],
    });
    expect((await backups.restore(snapshot)).state).toEqual(state);
  },
);

test('nothing is pruned while a backup cannot be read', async () => {
  const { backups, snapshot } = await withTwoBackups();
  for (const copy of [1, 2]) backups.disk.corrupt(`snapshots/${snapshot.id}.${copy}`, 20, new Uint8Array(8));
  const files = await backups.fileSizes();
  await expect(backups.prune()).rejects.toThrow('Nothing was pruned');
  expect(await backups.fileSizes()).toEqual(files);
  const old = present((await backups.repository.snapshots()).snapshots[0], 'the first backup');
  expect((await backups.restore(old)).report).toMatchObject({ damage: [] });
});

test(`power cuts during ${roundCount} backups and prunes leave every listed backup restorable`, async () => {
  const backups = await Backups.start();
  const { random, storage } = backups;
  const states = new Map<string, string[]>();
  let kept: Snapshot | undefined;
  const cuts = { backup: 0, prune: 0 };
  for (let round = 0; round < roundCount; round++) {
    for (let count = 0; count < 5; count++)
      await backups.put(`key ${random.integer(12)}`, pick(random, [100, 1000, 4000]));
    const state = await stateOf(storage.store);
    let [left, step] = [random.integer(24), 'backup' as keyof typeof cuts];
    const files = withHook(backups.files, () => {
      if (left-- === 0) {
        backups.disk = backups.disk.powerCut(random);
        cuts[step] = cuts[step] + 1;
      }
      if (left < 0) throw new CopysetError('disk.io', 'the power is cut');
    });
    const repository = backups.open({ files });
    const work = async () => {
      const [previous, snapshot] = [kept, await backups.backUp(repository)];
      kept = snapshot;
      step = 'prune';
      await backups.prune(repository, previous);
    };
    await work().catch((error: unknown) => (left < 0 ? undefined : Promise.reject(error as Error)));
    const { snapshots, damaged } = await backups.open().snapshots();
    expect([damaged, kept === undefined || snapshots.some(({ id }) => id === kept?.id)]).toEqual([[], true]);
    for (const snapshot of snapshots) {
      if (!states.has(snapshot.id)) states.set(snapshot.id, state);
      expect((await backups.restore(snapshot)).state).toEqual(states.get(snapshot.id));
    }
  }
  expect(Math.min(cuts.backup, cuts.prune)).toBeGreaterThanOrEqual(Math.floor(roundCount / 15));
});
