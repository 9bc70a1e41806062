/** A home and a replica of three nodes each, and the large versions that a test writes to the home. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { MiB } from '../../../../src/base/units.ts';
import type { Network } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { command, joinGroup } from '../../../support/linked-sites.ts';
import {
  clientOf,
  machinesOf,
  type Site,
  type SiteNode,
  startSite,
  untilInSync,
} from '../../../support/machine-sites.ts';
import { untilSafe } from '../../../support/until-safe.ts';

export type Version = {
  readonly bucket: string;
  readonly key: string;
  readonly content: Buffer;
  readonly isMultipart: boolean;
  /** When the home acknowledged the write. It is undefined until then. */
  acknowledgedMs?: number;
};

export const partBytes = 5 * MiB;

export class TwoSites {
  readonly home: Site;
  readonly replica: Site;
  readonly #network: Network;
  #versions = 0;

  private constructor(network: Network, home: Site, replica: Site) {
    this.#network = network;
    this.home = home;
    this.replica = replica;
  }

  /** The sites are named `home` and `replica`, and each node has two disks. */
  static async start(network: Network, options: { home?: object; replica?: object } = {}): Promise<TwoSites> {
    const start = (name: 'home' | 'replica') =>
      startSite(network, { name, catalog: 'etcd', nodes: 3, options: { volumes: 2, threads: 1, ...options[name] } });
    const [home, replica] = await Promise.all([start('home'), start('replica')]);
    await Promise.all([home, replica].map(untilSafe));
    return new TwoSites(network, home, replica);
  }

  get both(): Site[] {
    return [this.home, this.replica];
  }

  join(): Promise<void> {
    return joinGroup(this.home, this.replica);
  }

  /** Creates a bucket, and waits until it is in sync. `flags` are those of `copyset bucket replicate`. */
  async replicate(bucket: string, ...flags: readonly string[]): Promise<void> {
    await clientOf(this.home).createBucket(bucket);
    await command(this.home, 'bucket', 'replicate', bucket, '--sites', 'home,replica', ...flags);
    await untilInSync(this.both, bucket);
  }

  /** Returns a version with a new key and random bytes, which is not written yet. */
  newVersion(bucket: string, bytes: number, { isMultipart = false } = {}): Version {
    return { bucket, key: `version-${++this.#versions}`, content: randomBytes(bytes), isMultipart };
  }

  /** Writes through the first node of the home, and repeats a write that fails, as the SDKs do. */
  async write(version: Version): Promise<void> {
    const { bucket, key, content, isMultipart } = version;
    const client = clientOf(this.home);
    const parts = Array.from({ length: Math.ceil(content.length / partBytes) }, (_, at) =>
      content.subarray(at * partBytes, (at + 1) * partBytes),
    );
    const attempt = () => (isMultipart ? client.putParts(bucket, key, parts) : client.put(bucket, key, content));
    await expect.poll(attempt, patiently).toBeDefined();
    version.acknowledgedMs = Date.now();
  }

  /** Returns the versions that the replica does not list. */
  async lacking(versions: readonly Version[], { client } = this.replica.nodes[0]): Promise<Version[]> {
    const lacking: Version[] = [];
    for (const [bucket, inBucket] of Map.groupBy(versions, (version) => version.bucket)) {
      const keys = (await client.list(bucket)).map(({ key }) => key);
      lacking.push(...inBucket.filter(({ key }) => !keys.includes(key)));
    }
    return lacking;
  }

  async untilArrived(versions: readonly Version[], node?: SiteNode): Promise<void> {
    const keys = async () => (await this.lacking(versions, node)).map(({ bucket, key }) => `${bucket}/${key}`);
    await expect
      .poll(keys, { ...patiently, interval: 100, message: 'the versions that the replica lacks' })
      .toEqual([]);
  }

  /** Compares the bytes while the replica is cut off, so that the home can neither answer for it nor repair it. */
  async expectWhole(versions: readonly Version[], { client } = this.replica.nodes[0]): Promise<void> {
    await this.#network.cut(machinesOf(this.home), machinesOf(this.replica));
    try {
      for (const { bucket, key, content } of versions)
        expect((await client.get(bucket, key))?.body.equals(content), `${bucket}/${key} is whole`).toBe(true);
    } finally {
      await this.#network.heal();
    }
  }

  /** Returns the bytes of blocks that each node of the replica has received from the home since the node started. */
  receivedBytes(): Promise<number[]> {
    return Promise.all(this.replica.nodes.map(async ({ admin }) => (await admin.status()).receivedBytes?.home ?? 0));
  }

  async coordinatorOfReplica(): Promise<SiteNode> {
    const { nodes } = this.replica;
    const name = (await nodes[0].admin.status()).nodes?.find(({ isCoordinator }) => isCoordinator)?.name;
    return present(
      nodes.find(({ machine }) => machine.name === name),
      'a coordinator',
    );
  }
}
