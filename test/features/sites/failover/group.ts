/** Sites whose buckets have a synchronous standby and fail over automatically, and the writes that probe them. */
import { expect } from 'vitest';
import type { AnyMachine } from '../../../store/cluster/machines/machine.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { recordedBuckets } from '../../../store/linearizability/recorded-clients.ts';
import { command, joinGroup } from '../../../support/linked-sites.ts';
import { clientOf, type Site, type SiteNode } from '../../../support/machine-sites.ts';
import { type SteadyWrite, SteadyWrites } from '../../../support/steady-writes.ts';

/** All nodes together get one probe in this time, so that a larger group does not overload the machine. */
const probeEveryMs = 200;

export class Group {
  readonly network: SiteNetwork;
  readonly arbiter: AnyMachine;
  readonly sites: readonly Site[];
  /** The roles that all buckets should have now. */
  home: Site;
  standby: Site;
  /** The sites that are neither. */
  readonly others: readonly Site[];
  readonly #probes = new Map<SiteNode, SteadyWrites>();

  constructor(network: SiteNetwork, arbiter: AnyMachine, sites: readonly Site[]) {
    this.network = network;
    this.arbiter = arbiter;
    this.sites = sites;
    [this.home, this.standby, ...this.others] = sites as [Site, Site, ...Site[]];
  }

  /** Connects the sites, replicates the buckets, and starts to write through every node. */
  async start(reads: 'latest' | 'local'): Promise<void> {
    const { home, standby, sites } = this;
    for (const guest of sites.slice(1)) await joinGroup(home, guest);
    const roles = ['--sites', sites.map(({ name }) => name).join(), '--standby', standby.name];
    const replicate = async (bucket: string) => {
      await clientOf(home).createBucket(bucket);
      await command(home, 'bucket', 'replicate', bucket, ...roles, '--reads', reads, '--failover', 'automatic');
    };
    await Promise.all(recordedBuckets.map(replicate));
    await this.untilProtected();
    const allNodes = sites.flatMap(({ nodes }) => nodes);
    const everyMs = probeEveryMs * allNodes.length;
    for (const node of allNodes) {
      const options = { buckets: recordedBuckets, prefix: `probes/${node.machine.name}`, everyMs };
      this.#probes.set(node, new SteadyWrites(node.client, options));
    }
  }

  /** Waits until all nodes report the expected roles, a ready standby and no problem. */
  async untilProtected(): Promise<void> {
    const expected = { home: this.home.name, standby: { site: this.standby.name, state: 'ready' }, problem: undefined };
    for (const node of this.sites.flatMap(({ nodes }) => nodes)) {
      const roles = async () =>
        (await node.replication()).map(({ home, standby, problem }) => ({ home, standby, problem }));
      const options = { ...patiently, message: `the roles that ${node.machine.name} reports` };
      await expect.poll(roles, options).toEqual(recordedBuckets.map(() => expected));
    }
  }

  /** Returns the probes that began after this time, and that one of the sites has acknowledged. */
  acknowledgedBy(sites: readonly Site[], sinceMs: number): SteadyWrite[] {
    return sites.flatMap(({ nodes }) => nodes).flatMap((node) => this.#probes.get(node)?.begunAfter(sinceMs) ?? []);
  }

  /** Waits until each of the sites has acknowledged, in every bucket, a write that began after this call. */
  async untilWritable(sites: readonly Site[]): Promise<void> {
    const sinceMs = performance.now();
    for (const site of sites) {
      const written = () => new Set(this.acknowledgedBy([site], sinceMs).map(({ bucket }) => bucket));
      const options = { ...patiently, interval: 50, message: `the buckets that accept writes in ${site.name}` };
      await expect.poll(written, options).toEqual(new Set(recordedBuckets));
    }
  }

  /** Expects that the site has every probe that was acknowledged anywhere, and returns their number. */
  async expectAllProbesIn(site: Site): Promise<number> {
    const probes = this.acknowledgedBy(this.sites, 0);
    for (const [bucket, written] of Map.groupBy(probes, (probe) => probe.bucket)) {
      const sizes = new Map((await clientOf(site).list(bucket)).map(({ key, bytes }) => [key, bytes]));
      const lost = written.filter(({ key }) => sizes.get(key) !== key.length);
      expect(lost, `acknowledged writes that ${site.name} lacks`).toEqual([]);
    }
    return probes.length;
  }

  [Symbol.dispose](): void {
    for (const probes of this.#probes.values()) probes[Symbol.dispose]();
  }
}
