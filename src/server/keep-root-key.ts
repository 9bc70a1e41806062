/** Keeps the shares of the root key in line with the volumes, while they come and go. */
import type { Host } from '../api/admin/feature.ts';
import { raceAbort } from '../base/async/abort.ts';
import { Semaphore } from '../base/async/semaphore.ts';
import { deadline, systemClock } from '../base/clock.ts';
import { diskNamesOfNew } from '../base/mounts.ts';
import { systemRandom } from '../base/random.ts';
import type { VolumeEntry } from '../store/catalog/records/volume-entry.ts';
import { spreadRootKey } from '../store/startup/directory/root-key.ts';
import { chooseHolders, keyPlacesOf } from '../store/startup/directory/root-key-holders.ts';
import type { StoreDirectory } from '../store/startup/directory/store-directory.ts';
import type { ServerOptions } from './running-server.ts';

/** So many data directories keep the key safe enough, so that the volumes of a larger site need nothing. */
const enoughNodes = 3;
const pauseMs = 2_000;
/** How soon the volumes are read again if nothing has changed. */
const repeatMs = { done: 600_000, unfinished: 60_000 };

/** Starts the job. The returned function does a round at once, for a command that takes a volume out. */
export function keepRootKey(host: Host<ServerOptions>, directory: StoreDirectory): () => Promise<void> {
  const { options, storage, account, dataKey, runner, log } = host;
  const rounds = new Semaphore('renewals of the shares of the root key', 1, Number.POSITIVE_INFINITY);
  let last = { state: '', untilMs: 0 };
  const round = async () => {
    // This root key may be a mistake, and the volumes may have the right one.
    if (options.rootKey !== undefined && dataKey === undefined) return;
    const { registry } = storage;
    const nodes = options.managed?.file.record.nodes.length ?? new Set(registry.all().map(({ node }) => node)).size;
    const isWanted = options.rootKey === undefined && nodes < enoughNodes;
    const entries = isWanted ? directory.local.flatMap(({ id }) => registry.get(id)?.entry ?? []) : [];
    const { key } = account.current;
    const seen = entries.map(({ id, state, cause, domain }) => [state, cause, domain, registry.isAvailable(id)]);
    const state = JSON.stringify([key, nodes, directory.local, seen]);
    if (state === last.state && systemClock.monotonicMs() < last.untilMs) return;
    const candidates = options.managed !== undefined && nodes === 1 ? await offSystemDisk(host, entries) : entries;
    const local = directory.local.filter(({ id }) => registry.get(id)?.isOnOtherNode !== true);
    const places = keyPlacesOf({ local, identifyVolume: (path) => directory.identifyVolume(path) }, log);
    const isDone = await spreadRootKey(chooseHolders(places, candidates), key, systemRandom);
    last = { state, untilMs: systemClock.monotonicMs() + repeatMs[isDone ? 'done' : 'unfinished'] };
  };
  const renew = () => rounds.use(1, round);
  runner.every('shares of the root key', { on: 'every-node', withOldCatalog: 'run', pauseMs }, renew);
  return renew;
}

/**
 * A site of one node needs the root key to read the copies of its catalog. So it must be able to rebuild that key
 * without the disk of its data directory, even if only one volume is left then.
 */
async function offSystemDisk({ options }: Host<ServerOptions>, entries: readonly VolumeEntry[]) {
  using limit = deadline(systemClock, pauseMs, 'finding the disks of the volumes');
  const disksOf = (path: string) => raceAbort(diskNamesOfNew(path), limit.signal).catch((): readonly string[] => []);
  const system = await disksOf(options.directory);
  const disks = await Promise.all(entries.map(({ path }) => disksOf(path)));
  const elsewhere = entries.filter((_, at) => !disks[at]?.some((disk) => system.includes(disk)));
  return elsewhere.some(({ state }) => state === 'active') ? elsewhere : entries;
}
