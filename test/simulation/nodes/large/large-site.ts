/**
 * A simulated site of many nodes with four disks each, in racks. Its nodes have the timings and the periodic jobs of
 * real ones (site/server-jobs.ts). `world.meter` counts what they do, and `ledger` checks every copy.
 *
 *     const site = new LargeSite({ nodes: 16 });
 *     await site.run(async () => {
 *       await site.installInRacks();
 *       await site.bootAll();
 *       const { rows } = await site.measure(() => site.world.clock.sleep(4_000));
 *     });
 */

import { allVolumes, volumeCodec } from '../../../../src/store/catalog/records/volume-entry.ts';
import { allRepairs } from '../../../../src/store/catalog/repair-queue.ts';
import { collectRecords } from '../../../../src/store/catalog/stored.ts';
import type { Row } from '../meter.ts';
import type { Machine } from '../site/machine.ts';
import type { Node } from '../site/node.ts';
import { type Production, productionDefaults } from '../site/server-jobs.ts';
import { SimulatedSite } from '../site/site.ts';
import { type Trace, World } from '../world.ts';

export type LargeSiteOptions = Partial<Production> & {
  readonly nodes: number;
  readonly seed?: number;
  readonly trace?: Trace;
};

export type Measurement = {
  readonly rows: readonly Row[];
  readonly simulatedMs: number;
  /** The CPU time of this process: all nodes, the catalog in memory, and the simulation itself. */
  readonly cpuMs: number;
};

export const disksPerNode = 4;
const nodesPerRack = 10;
/** A site gives up no node while more than a quarter of them are down. */
const minRacks = 4;
/** A history that takes longer hangs. */
const maxMs = 3_600_000;
const patienceMs = 300_000;

export function racksFor(nodes: number): number {
  return Math.max(minRacks, Math.ceil(nodes / nodesPerRack));
}

export class LargeSite extends SimulatedSite {
  constructor({ nodes, seed = 1, trace, ...settings }: LargeSiteOptions) {
    const disks = Array.from({ length: nodes }, () => disksPerNode);
    const production = { ...productionDefaults, ...settings };
    super(new World(seed, trace), { disks, engines: [], joiningDisks: 0, production });
  }

  /** The nodes that have started, and have not crashed since. */
  get nodes(): Node[] {
    return this.machines.flatMap(({ node }) => node ?? []);
  }

  /** Simulated time passes only during this call. */
  run<T>(history: () => Promise<T>): Promise<T> {
    return this.world.run(history(), maxMs);
  }

  installInRacks(): Promise<void> {
    const racks = racksFor(this.plan.disks.length);
    return this.install((at) => `rack${(at % racks) + 1}`);
  }

  /** Starts all nodes at once, and waits until each of them serves and can use the volumes of all others. */
  async bootAll(): Promise<void> {
    for (const machine of this.machines) machine.boot();
    await this.world.until(() => this.findAbsentNode() ?? this.#findUnusedVolume(), patienceMs);
  }

  /**
   * Ends in the same state as `bootAll` with far less CPU time. The nodes join in turn over a very fast network, so
   * that none waits for the catalog's lock. They hear from each other only when all serve, and not after each single
   * join.
   */
  async bootQuietly(): Promise<void> {
    const { clock, network } = this.world;
    const allServe = Promise.withResolvers<void>();
    {
      using _ = network.apply(({ kind }) => {
        if (kind === 'node.notify') return { breaksAfterMs: 0 };
        return kind === 'node.ping' || kind === 'volume.check' ? { heldUntil: allServe.promise } : undefined;
      });
      network.speed = 100;
      for (const machine of this.machines) {
        machine.boot();
        await clock.sleep(1);
      }
      await this.world.until(() => this.findAbsentNode(), patienceMs);
      network.speed = 1;
    }
    allServe.resolve();
    await this.bootAll();
  }

  /** Counts what all nodes do while `work` runs. Measurements must not overlap. */
  async measure(work: () => Promise<unknown>): Promise<Measurement> {
    const { world } = this;
    const [startMs, cpu] = [world.nowMs, process.cpuUsage()];
    world.meter.take();
    await work();
    const { user, system } = process.cpuUsage(cpu);
    return { rows: world.meter.take(), simulatedMs: world.nowMs - startMs, cpuMs: (user + system) / 1000 };
  }

  /** The machines in the rack with this number. The first rack is number 1. */
  rack(number: number): Machine[] {
    return this.machines.filter(({ rack }) => rack === `rack${number}`);
  }

  /** Waits until all disks of these crashed machines count as lost. */
  untilGivenUp(crashed: readonly Machine[]): Promise<void> {
    const names = new Set(crashed.map(({ name }) => name));
    return this.world.until(async () => {
      const volumes = await collectRecords(this.catalog.kv, volumeCodec, allVolumes);
      const awaited = volumes.find(({ domain, state }) => state !== 'lost' && names.has(domain.at(-2) ?? ''));
      return awaited && `${awaited.path} is still ${awaited.state}`;
    }, patienceMs);
  }

  /** Waits until the site has given up these crashed machines, and has restored their copies on the others. */
  async untilReplaced(crashed: readonly Machine[]): Promise<void> {
    await this.untilGivenUp(crashed);
    await this.world.until(async () => {
      if (this.ledger.isMoving) return 'partitions are still moving';
      const { entries } = await this.catalog.kv.range({ ...allRepairs, limit: 1 });
      return entries.length > 0 ? 'repairs are queued' : undefined;
    }, patienceMs);
  }

  #findUnusedVolume(): string | undefined {
    const { nodes } = this;
    const volumes = nodes.reduce((sum, { directory }) => sum + directory.held.length, 0);
    const behind = nodes.find(({ storage }) => storage.registry.answering().length < volumes);
    return behind && `${behind.name} cannot use all volumes`;
  }
}
