import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { KiB, MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { S3Client } from '../../support/client.ts';
import { startDev } from '../../support/dev-process.ts';
import { runWithText } from '../../support/run-command.ts';
import { copiesOn, flipByte } from '../../support/segment-frames.ts';
import { whole } from '../../support/whole.ts';
import { withFolder } from '../disks/with-folder.ts';

test('4+2 survives a replaced disk and two more fragments that are damaged in different chunks', () =>
  withFolder(async (folder) => {
    const bodies = { read: randomBytes(2 * MiB), unread: randomBytes(2 * MiB) };
    await using first = await startDev(folder, '--volumes', '6');
    await connectAdmin(folder).createBucket({ bucket: 'coded', erasure: '4+2' });
    using writer = new S3Client(first.ready);
    for (const [key, body] of Object.entries(bodies)) await writer.put('coded', key, body);
    const waiting = { timeout: 60_000, interval: 200 };
    await expect.poll(() => first.status(), waiting).toMatchObject({ underReplicatedBlocks: 0 });
    await first.end();
    const [replaced = '', ...others] = first.ready.volumes.map(({ path }) => path);
    await rm(replaced, { recursive: true });
    for (const [chunk, path] of others.slice(0, 2).entries())
      for (const copy of (await copiesOn(path)).values()) await flipByte(copy, chunk * 64 * KiB);

    await using second = await startDev(folder);
    using reader = new S3Client(second.ready);
    const run = (...args: string[]) => runWithText([...args, '--dir', folder]);
    expect((await reader.get('coded', 'read'))?.body.equals(bodies.read)).toBe(true);
    expect(await run('volume', 'replace', replaced)).toMatchObject({ code: 0 });
    await expect.poll(() => second.status(), waiting).toMatchObject({ safety: whole, lost: { objects: 0 } });
    await second.end();

    // Now every one of the three restored fragments is needed.
    for (const path of others.slice(-2))
      for (const copy of (await copiesOn(path)).values()) for (const at of [0, 64 * KiB]) await flipByte(copy, at);
    await using third = await startDev(folder);
    using checker = new S3Client(third.ready);
    for (const [key, body] of Object.entries(bodies))
      expect((await checker.get('coded', key))?.body.equals(body), key).toBe(true);
  }));
