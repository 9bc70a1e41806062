/**
 * All calls to one volume hang in the kernel for a minute, under load; see hung-volume.ts. In CI, hung-volume.test.ts
 * replaces this one.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { isFullRun } from '../../../tools/long-share.ts';
import { whyNoHangs } from '../../support/mounts.ts';
import { expectFastRequests, HangingStore } from './hung-volume.ts';

describe.skipIf(whyNoHangs !== undefined || !isFullRun)(`a volume that hangs (${whyNoHangs ?? 'with bindfs'})`, () => {
  let folder: string;

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-hung-'));
  });

  afterEach(() => rm(folder, { recursive: true, force: true }));

  test('for a minute does not block clients', async () => {
    const seconds = 60;
    await using store = await HangingStore.begin(folder);
    await store.objects.put(100, 100_000);
    const report = await store.hangFor(seconds * 1000);
    expectFastRequests(report);
    const missingCopies = (await store.objects.dev.status()).underReplicatedBlocks;
    const startedMs = performance.now();
    await store.objects.waitForRepairs();
    await store.objects.verify();
    const repairedMs = Math.round(performance.now() - startedMs);
    console.log(`hung for ${seconds} s: ${JSON.stringify({ ...report, missingCopies, repairedMs })}`);
    expect(missingCopies).toBeGreaterThan(0);
  });

  test('delays a shutdown only for a limited time', async () => {
    await using store = await HangingStore.begin(folder);
    await store.objects.put(30, 100_000);
    store.volume.hang();
    const ended = store.objects.dev.end();
    while (!store.objects.dev.err.includes('Volume could not be closed.')) await sleep(500);
    store.volume.goOn();
    expect(await ended).toBe(0);
    const { objects } = await store.restart();
    await objects.verify();
    await objects[Symbol.asyncDispose]();
  });
});
