import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { JobRunner } from '../../../src/base/jobs/runner.ts';
import { silentLog as log } from '../../../src/base/observe/log.ts';
import { hourMs } from '../../../src/base/units.ts';
import type { VolumeId } from '../../../src/contracts/storage/ids.ts';
import { CatalogCopies } from '../../../src/features/backup/catalog-copy/copies.ts';
import { cursorPrefixOf, removeFormerCursors } from '../../../src/features/backup/catalog-copy/cursors.ts';
import { allCursors, openCursor } from '../../../src/store/catalog/positions.ts';
import { Backups, secret } from './in-memory.ts';

const waiting = { timeout: 20_000 };

async function prepare(stack: AsyncDisposableStack) {
  const path = stack.adopt(await mkdtemp(join(tmpdir(), 'copyset-copy-')), (made) => rm(made, { recursive: true }));
  const { source, storage, volume } = await Backups.start();
  const { registry } = storage;
  const entry = { ...present(registry.all()[0], 'the volume').entry, path };
  registry.set(entry, volume);
  const options = {
    source,
    registry,
    history: { isOld: false, guardPass: async () => async () => undefined },
    isCoordinator: () => true,
    rootSecret: () => secret,
    usesDisks: true,
    periodMs: 100,
    workDir: join(path, 'server'),
    clock,
    log,
    runner: new JobRunner({ clock, log, facts: { isCoordinator: () => true, isCatalogOld: () => false } }),
  };
  return { source, registry, entry, volume, options };
}

test('a catalog copy keeps the change log only until its volume is lost, or copies are turned off', async () => {
  await using stack = new AsyncDisposableStack();
  const { source, registry, entry, volume, options } = await prepare(stack);
  const readers = async () => {
    const { entries } = await source.kv.range({ ...allCursors, limit: 10 });
    return entries.map(({ key }) => Buffer.from(key.subarray(1)).toString());
  };
  await openCursor(source.kv, 'collector');
  const copies = new CatalogCopies(options);
  stack.defer(() => copies.stop());
  await expect.poll(() => copies.status(), waiting).toMatchObject([{ exists: true }]);
  await removeFormerCursors(source.kv, () => [entry], {});
  expect(await readers()).toHaveLength(2);

  registry.set({ ...entry, state: 'lost' }, volume);
  await expect.poll(readers, waiting).toEqual(['collector']);

  await copies.stop();
  registry.set(entry, volume);
  await openCursor(source.kv, cursorPrefixOf(entry.id));
  stack.adopt(new CatalogCopies({ ...options, periodMs: 0 }), (turnedOff) => turnedOff.stop());
  await expect.poll(readers, waiting).toEqual(['collector']);
});

test('a base that is being written is given up when its volume is lost', async () => {
  await using stack = new AsyncDisposableStack();
  const { source, registry, entry, volume, options } = await prepare(stack);
  let confirmation: AbortSignal | undefined;
  source.kv.confirmReads = (_, call) => {
    confirmation = call?.signal;
    registry.set({ ...entry, state: 'lost' }, volume);
    return clock.sleep(hourMs, call);
  };
  stack.adopt(new CatalogCopies(options), (copies) => copies.stop());
  await expect.poll(() => confirmation?.aborted, waiting).toBe(true);
}, 30_000);

test('a new holder gets its copy while another one is writing a base', async () => {
  await using stack = new AsyncDisposableStack();
  const { source, registry, entry, volume, options } = await prepare(stack);
  const addHolder = async (number: number) => {
    const id = String(number).repeat(entry.id.length) as VolumeId;
    const path = await mkdtemp(join(entry.path, 'disk-'));
    const domain = ['site', 'zone', 'rack', `node${number}`, 'disk'] as const;
    registry.set({ ...entry, id, path, domain, addedAtMs: entry.addedAtMs + number }, volume);
  };
  const copies = stack.adopt(new CatalogCopies(options), (each) => each.stop());
  await expect.poll(() => copies.status(), waiting).toMatchObject([{ exists: true }]);
  const confirm = source.kv.confirmReads.bind(source.kv);
  const began = Promise.withResolvers<void>();
  source.kv.confirmReads = (_, call) => {
    source.kv.confirmReads = confirm;
    began.resolve();
    return clock.sleep(hourMs, call);
  };
  await addHolder(1);
  await began.promise;

  registry.set({ ...entry, state: 'lost' }, volume);
  await addHolder(2);
  await expect.poll(() => copies.status(), waiting).toMatchObject([{ exists: false }, { exists: true }]);
});
