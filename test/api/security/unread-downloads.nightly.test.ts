import { randomBytes } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { whenReady } from '../../support/dev-process.ts';
import { startOnDisks, whyNoPrivateDisks } from '../../support/private-disks.ts';
import { RawConnection } from '../../support/raw-http.ts';
import { presign } from '../../support/s3-signer.ts';

const objectBytes = 8 * MiB;
const rangeBytes = 512 * KiB;
const objectsPerSegment = 32;

// tmpfs accepts direct writes, but writes through the page cache. The disk is large, so that it never lacks space.
test.skipIf(whyNoPrivateDisks)(
  'a download that is read late has its own bytes, although they were deleted',
  async () => {
    await using stack = new AsyncDisposableStack();
    const args = ['--replicas', '1', '--threads', '2', '--collect-period', '1s', '--keep-deleted', '0s'];
    const { folder, program, client } = await startOnDisks(stack, { sizes: [20 * 1024], volumes: ['d0/v'], args });
    const { ready } = await whenReady(program);
    const { host, port } = new URL(ready.endpoint);
    const upload = async (bucket: string, prefix: string, count: number) => {
      const keys = Array.from({ length: count }, (_, at) => `${prefix}${at}`);
      const starts = new Map<string, Buffer>();
      for (const key of keys) {
        const body = randomBytes(objectBytes);
        await client.put(bucket, key, body);
        starts.set(key, Buffer.from(body.subarray(0, rangeBytes)));
      }
      return starts;
    };
    await client.createBucket('other');
    const own = await upload('models', 'own', 1.5 * objectsPerSegment);
    await upload('other', 'before', 2.25 * objectsPerSegment);

    const downloads = new Map<string, RawConnection>();
    for (const key of own.keys()) {
      await client.get('models', key); // Only data that was verified recently is sent without a copy.
      const connection = stack.adopt(await RawConnection.open(Number(port)), (each) => each.end());
      const headers = [['host', host] as const];
      const request = { method: 'GET', target: `/models/${key}`, headers, payload: 'UNSIGNED-PAYLOAD' };
      const { target } = presign(ready, { ...request, amzDate: amzDate(systemClock.wallMs()) });
      connection.sendHead('GET', target, [...headers, ['range', `bytes=0-${rangeBytes - 1}`]]);
      await connection.readAtLeast(1);
      downloads.set(key, connection);
    }
    for (const key of own.keys()) await client.delete('models', key);
    const segments = () => readdir(`/proc/${program.pid}/root${folder}/d0/v/segments`);
    await expect.poll(segments, { timeout: 120_000 }).not.toContain('00000001.seg');
    await upload('other', 'after', 2 * objectsPerSegment);

    const wrong: string[] = [];
    for (const [key, connection] of downloads) {
      connection.resume();
      const { status, body } = await connection.receive();
      if (status !== 206 || !own.get(key)?.equals(body)) wrong.push(`${key}: ${status}`);
    }
    expect(wrong).toEqual([]);
  },
);
