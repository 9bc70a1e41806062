/**
 * The copies of the catalog are useless without the root key. A site of one or two nodes therefore keeps that key on
 * its disks, as a single server does. Three data directories are enough, so a larger site removes it, and a disk that
 * is stolen or sent back opens nothing.
 */
import { systemClock } from '../../base/clock.ts';
import type { BackgroundJob } from '../../base/jobs/runner.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { readRootKey, setRootKeyCopies } from '../startup/directory/root-key.ts';
import type { StoreDirectory } from '../startup/directory/store-directory.ts';
import type { ManagedNode } from './managed-node.ts';

const enoughNodes = 3;
const pauseMs = 2_000;
/** A disk that was offline is put right after this time. */
const repeatMs = 600_000;

export function keepRootKeyCopies(node: ManagedNode, directory: StoreDirectory): BackgroundJob {
  const { log } = node;
  let done = '';
  const round = async () => {
    const isWanted = node.file.record.nodes.length < enoughNodes;
    const key = isWanted ? await readRootKey(openOsDisk(node.directory)) : undefined;
    // If the data directory has just failed, the copies are all that is left.
    if (isWanted && key === undefined) return;
    const wanted = JSON.stringify([key, directory.local, Math.floor(systemClock.monotonicMs() / repeatMs)]);
    if (wanted !== done) await setRootKeyCopies({ volumes: directory.local, log }, key);
    done = wanted;
  };
  return node.runner.every('copies of the root key', { on: 'every-node', withOldCatalog: 'run', pauseMs }, round);
}
