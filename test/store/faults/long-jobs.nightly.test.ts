/** A long scrub in a real process, whose reads the kernel counts. */
import { randomBytes } from 'node:crypto';
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { patiently } from '../../support/dev-site.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';

async function bytesRead({ ready }: DevProcess): Promise<number> {
  return Number(/rchar: (\d+)/.exec(await readFile(`/proc/${ready.pid}/io`, 'utf8'))?.[1]);
}

async function scrubTime({ ready }: DevProcess): Promise<number> {
  const metrics = await (await fetch(new URL('/metrics', ready.metrics))).text();
  return Number(/^copyset_volume_scrubbed_timestamp_seconds\S* (\S+)/m.exec(metrics)?.[1]);
}

test('a scrub ends although the server restarts after every third of it', { timeout: 300_000 }, async () => {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-scrub-'));
  const start = () => startDev(folder.path, '--volumes', '1', '--block-bytes', '1MiB');
  await using first = await start();
  using writer = new S3Client(first.ready);
  await writer.createBucket('models');
  await writer.put('models', 'damaged', randomBytes(100_000));
  const damaged = await copiesOn(first.ready.volumes[0]?.path ?? '');
  for (let at = 0; at < 10; at++) await writer.put('models', `${at}`, randomBytes(60 * MiB));
  const addedAt = await scrubTime(first);
  await first.end();
  for (const copy of damaged.values()) await flipByte(copy, 0);
  let hasEnded = false;
  for (let starts = 0; starts < 5 && !hasEnded; starts++) {
    await using dev = await start();
    using reader = new S3Client(dev.ready);
    const limitBytes = (await bytesRead(dev)) + 200 * MiB;
    // The damage makes the scrub begin early.
    if (starts === 0) await expect(reader.get('models', 'damaged')).rejects.toThrow('damaged');
    const isDue = async () => (await bytesRead(dev)) > limitBytes || (await scrubTime(dev)) > addedAt;
    await vi.waitUntil(isDue, { ...patiently, interval: 20 });
    hasEnded = (await scrubTime(dev)) > addedAt;
    expect(await dev.end()).toBe(0);
  }
  expect(hasEnded).toBe(true);
});
