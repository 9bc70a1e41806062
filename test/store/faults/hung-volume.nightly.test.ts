/** All calls to one volume hang in the kernel, under load; see hung-volume.ts. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { whyNoHangs } from '../../support/mounts.ts';
import { sized } from '../../support/size.ts';
import { expectFastRequests, HangingStore } from './hung-volume.ts';

describe.skipIf(whyNoHangs !== undefined)(`a volume that hangs (${whyNoHangs ?? 'with bindfs'})`, () => {
  let folder: string;
  let store: HangingStore;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-hung-'));
    store = await HangingStore.begin(folder);
    await store.objects.put(30, 100_000);
  });

  afterEach(async () => {
    await store[Symbol.asyncDispose]();
    await rm(folder, { recursive: true, force: true });
  });

  test('does not block clients, and is repaired when it works again', async () => {
    expectFastRequests(await store.hangFor(sized({ sample: 10_000, full: 60_000 })));
    expect((await store.objects.dev.status()).underReplicatedBlocks).toBeGreaterThan(0);
    await store.objects.waitForRepairs();
    await store.objects.verify();
  });

  test('is reported by status and scrub, and scrub skips it', async () => {
    store.volume.hang();
    await store.statusOf('suspect');
    const before = performance.now();
    expect((await store.objects.dev.status()).problems.join()).toContain('Not answering');
    const unverified = { problem: 'could not be verified completely: it does not respond' };
    const journal = { where: expect.stringContaining('/v2/journal') as unknown };
    expect(await store.scrub()).toMatchObject({ state: 'done', findings: [unverified, journal] });
    expect(performance.now() - before).toBeLessThan(15_000);
    store.volume.goOn();
    await store.statusOf('active');
    await store.objects.waitForRepairs();
  });

  test('delays a start only for a limited time, and the start can be cancelled', async () => {
    await store.objects.dev.end('SIGKILL');
    store.volume.hang();
    expect(await store.stopWhileStarting()).toBeLessThan(25_000);
    const before = performance.now();
    store = await store.restart();
    const startedMs = performance.now() - before;
    console.log(`started beside a volume that hangs in ${Math.round(startedMs)} ms`);
    expect(startedMs).toBeLessThan(25_000);
    await store.statusOf('suspect');
    await store.objects.verify();
    await store.objects.put(5, 100_000);
    store.volume.goOn();
    await store.objects.waitForRepairs();
    await store.objects.verify();
  });

  test('delays a shutdown only for a limited time', async () => {
    store.volume.hang();
    const ended = store.objects.dev.end();
    await expect.poll(() => store.objects.dev.err, { timeout: 240_000 }).toContain('Volume could not be closed.');
    store.volume.goOn();
    expect(await ended).toBe(0);
    store = await store.restart();
    await store.objects.verify();
  });
});
