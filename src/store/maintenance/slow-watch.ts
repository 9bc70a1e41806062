/**
 * Finds the disks and nodes that stay slow, from the calls that this process makes to them. Volumes in storage engines
 * are left out, because two engines of one kind need not be equally fast.
 */

import type { Log } from '../../base/observe/log.ts';
import type { Observations } from '../../contracts/admin/early-warnings.ts';
import type { VolumeId } from '../../contracts/storage/ids.ts';
import { isUrl } from '../../contracts/storage/volume-location.ts';
import { kindOf } from '../catalog/records/volume-entry.ts';
import { copysetOfPartition } from '../layout/layout.ts';
import { Outliers, type Subject } from '../replica/core/outliers.ts';
import type { Speed } from '../replica/core/speed.ts';
import type { RegisteredVolume } from '../replica/volume-registry.ts';
import type { Storage } from '../startup/storage.ts';

export type SlowWatchOptions = {
  readonly storage: Storage;
  readonly log: Log;
  /** How long a disk or node must stay slow. */
  readonly warnAfterMs: number;
};

type Part = Subject & { readonly volume?: VolumeId; readonly node: string | undefined };

/** Limits the size of a node's report. */
const maxReported = 100;

export class SlowWatch {
  readonly #options: SlowWatchOptions;
  readonly #outliers: Outliers;
  #slow: Observations['slow'] = [];

  constructor(options: SlowWatchOptions) {
    this.#options = options;
    this.#outliers = new Outliers(options.warnAfterMs);
  }

  /** What was slow in the last round. */
  get slow(): Observations['slow'] {
    return this.#slow;
  }

  round(): void {
    const { storage, log } = this.#options;
    const nowMs = storage.repair.clock.monotonicMs();
    // An operator has already dealt with a disk that is being drained.
    const disks = storage.registry
      .holding()
      .filter(({ entry, isOffline }) => entry.state === 'active' && !isOffline && !isUrl(entry.path));
    const incoming = countIncoming(storage);
    const partOf = (speed: Speed, members: readonly RegisteredVolume[]): Part => {
      const [{ entry, node, isOnOtherNode }] = members as [RegisteredVolume];
      const partitions = members.reduce((sum, member) => sum + (incoming.get(member.entry.id) ?? 0), 0);
      return { speed, node, kind: kindOf(entry), isRemote: isOnOtherNode, disks: members.length, incoming: partitions };
    };
    const volumes = disks.map((disk) => ({ ...partOf(disk.speed.own, [disk]), volume: disk.entry.id }));
    const nodes = [...Map.groupBy(disks, ({ speed }) => speed.node)].flatMap(([speed, members]) =>
      speed === undefined ? [] : partOf(speed, members),
    );
    const found: [Part, Observations['slow'][number]][] = [
      ...this.#outliers.round(nodes, nowMs),
      ...this.#outliers.round(volumes, nowMs),
    ];
    const slow = found.slice(0, maxReported).map(([{ volume, node }, slowness]) => ({ volume, node, ...slowness }));
    for (const part of slow)
      if (!this.#slow.some(({ volume, node }) => volume === part.volume && node === part.node))
        log.warn(`A ${part.volume === undefined ? 'node' : 'disk'} stays much slower than the others.`, part);
    this.#slow = slow;
  }
}

/** The number of partitions that are being moved to each volume. */
function countIncoming({ layouts }: Storage): Map<VolumeId, number> {
  const incoming = new Map<VolumeId, number>();
  for (const layout of layouts.allCached())
    for (const [partition, previous] of layout.moving)
      for (const id of copysetOfPartition(layout, partition))
        if (!previous.includes(id)) incoming.set(id, (incoming.get(id) ?? 0) + 1);
  return incoming;
}
