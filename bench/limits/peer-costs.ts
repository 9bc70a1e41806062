/** What one other node costs an idle node: the connections in both directions, and the checks of its volumes. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { systemClock } from '../../src/base/clock.ts';
import { newId, type VolumeId } from '../../src/base/ids.ts';
import { systemRandom } from '../../src/base/random.ts';
import { MemoryVolume } from '../../src/store/volume/memory/memory-volume.ts';
import { nodeVolume } from '../../src/store/volume/node/node-volume.ts';
import { volumeHandlers } from '../../src/store/volume/node/volume-handlers.ts';
import { startTestRpc } from '../../test/support/rpc.ts';
import { cpuTimeOf } from './cpu-time.ts';

const peers = 100;

/** This process is both the caller and the callee, as every node is. */
export async function measurePeers(disksPerNode: number): Promise<{ checkUs: number; peerBytes: number }> {
  const volume = new MemoryVolume({ id: newId<VolumeId>(systemRandom), clock: systemClock });
  const rpc = await startTestRpc(volumeHandlers(() => volume));
  try {
    const before = usedBytes();
    const volumes = Array.from({ length: peers }, (_, at) => rpc.connect({ caller: `node${at}` })).flatMap(
      (connection) => Array.from({ length: disksPerNode }, () => nodeVolume(volume.id, connection)),
    );
    for (const each of volumes) await each.check();
    const peerBytes = (usedBytes() - before) / peers;
    const { nodeUs } = await cpuTimeOf(10, () => Promise.all(volumes.map((each) => each.check())));
    return { checkUs: nodeUs / volumes.length, peerBytes };
  } finally {
    await rpc.close();
  }
}

function usedBytes(): number {
  setFlagsFromString('--expose-gc');
  (runInNewContext('gc') as () => void)();
  return process.memoryUsage.rss();
}
