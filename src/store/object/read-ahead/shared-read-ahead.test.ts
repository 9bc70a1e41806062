import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { bodyOf } from '../../../../test/support/bodies.ts';
import { newFileVolume, sentParts } from '../../../../test/support/file-volumes.ts';
import { startMemoryStorage } from '../../../../test/support/memory-storage.ts';
import { BlockMemory } from '../../../base/memory/block-memory.ts';
import { MetricRegistry } from '../../../base/observe/metrics/registry.ts';
import { libc } from '../../../base/os/libc.ts';
import { seededRandom } from '../../../base/random.ts';
import { MiB } from '../../../base/units.ts';

test.runIf(libc !== undefined)(
  'prefetched data of large blocks is sent from the page cache and not kept in memory',
  async () => {
    const root = await mkdtemp(join(tmpdir(), 'copyset-ahead-'));
    const metrics = new MetricRegistry();
    const memory = new BlockMemory({ budgetBytes: 4 * MiB });
    const storage = await startMemoryStorage({
      volumes: 1,
      blockMemory: memory,
      readAhead: { metrics },
      openVolume: (id) => newFileVolume(join(root, id), id, memory),
      bucketDefaults: { copies: 1, writeQuorum: 1, blockBytes: 8 * MiB },
    });
    const content = seededRandom(7).bytes(6 * MiB);
    await storage.store.createBucket('bucket');
    await storage.store.put('bucket', 'key', { body: bodyOf(content, MiB), headers: { metadata: {} } });
    const kinds: string[] = [];
    for (let first = 0; first < content.byteLength; first += MiB / 2) {
      const range = { kind: 'from', first, last: first + MiB / 2 - 1 } as const;
      kinds.push((await sentParts(await storage.store.get('bucket', 'key', { range }))).kinds.join());
      await storage.context.readAhead?.settled();
    }
    // A block that was just read is shared as well, by the same rule: what tells is who read it.
    expect(kinds.slice(2)).toEqual(kinds.slice(2).map(() => 'file'));
    const used = Number(/^copyset_read_ahead_used_bytes_total (.*)$/m.exec(metrics.print())?.[1]);
    expect(used).toBe(content.byteLength - MiB);
    await storage.context.readAhead?.stop();
    await storage.registry.all()[0]?.volume?.close();
    await rm(root, { recursive: true });
  },
);
