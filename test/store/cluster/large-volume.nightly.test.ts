import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import { indexBytesPerBlock } from '../../../src/contracts/storage/memory-needs.ts';
import { startDevSite } from '../../support/dev-site.ts';
import { addSparseBlocks } from '../../support/sparse-volume.ts';

const blocks = 6_000_000;

test.runIf(process.platform === 'linux')(
  'a node with millions of blocks on one volume restarts, keeps its lease, and needs little more than their index',
  async () => {
    await using site = await startDevSite('--log-level', 'info');
    const [, , node] = site.nodes;
    await node.s3.createBucket('models');
    await node.s3.put('models', 'kept', Buffer.alloc(100_000, 'kept'));
    const ownVolume = async () => (await node.admin.status()).volumes.find((volume) => volume.node === node.name);
    const { path = '', blocks: before = 0 } = (await ownVolume()) ?? {};
    await node.kill('SIGTERM');
    await addSparseBlocks(path, { blocks, classId: 3 });
    const logFrom = site.program.err.length;
    await site.restartNodes();
    const [, peakKiB] = /VmHWM:\s+(\d+)/.exec(await readFile(`/proc/${node.pid}/status`, 'utf8')) ?? [];
    expect(1024 * Number(peakKiB)).toBeLessThan(blocks * indexBytesPerBlock + 300 * MiB);
    expect(await ownVolume()).toMatchObject({ path, state: 'active', blocks: before + blocks });
    expect((await node.s3.get('models', 'kept'))?.body.equals(Buffer.alloc(100_000, 'kept'))).toBe(true);
    const log = site.program.err.slice(logFrom);
    expect(log).toContain('Volume is being opened');
    expect(log).not.toMatch(/expelled|lease/i);
  },
  600_000,
);
