/** A home and a replica of three nodes each, and the large versions that a test writes to the home. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { present } from '../../../../src/base/assert.ts';
import { MiB } from '../../../../src/base/units.ts';
import type { SiteNetwork } from '../../../store/cluster/machines/network.ts';
import { patiently } from '../../../store/cluster/machines/site.ts';
import { type Ask, findText } from '../../../support/client.ts';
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
  readonly #network: SiteNetwork;
  #versions = 0;

  private constructor(network: SiteNetwork, home: Site, replica: Site) {
    this.#network = network;
    this.home = home;
    this.replica = replica;
  }

  /** The sites are named `home` and `replica`, and each node has two disks. */
  static async start(network: SiteNetwork, options: { home?: object; replica?: object } = {}): Promise<TwoSites> {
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

  /**
   * Writes through the first node of the home, and repeats a write that fails, as the SDKs do. The last byte of the PUT
   * or of the upload's completion is sent when `endAfter` resolves.
   */
  async write(version: Version, endAfter = Promise.resolve()): Promise<void> {
    const { bucket, key, content, isMultipart } = version;
    const put = { method: 'PUT', target: `/${bucket}/${key}`, body: content };
    const attempt = async () => {
      const last = isMultipart ? await this.#uploadParts(version) : put;
      const { status, body } = await clientOf(this.home).ask({ ...last, lastByteAfter: endAfter });
      return status === 200 && !body.includes('<Error>') ? 'written' : body.toString();
    };
    await expect.poll(attempt, patiently).toBe('written');
    version.acknowledgedMs = Date.now();
  }

  /** Returns the request that completes the upload. It fails if one of the parts has. */
  async #uploadParts({ bucket, key, content }: Version): Promise<Ask> {
    const [client, path] = [clientOf(this.home), `/${bucket}/${key}`];
    const created = await client.ask({ method: 'POST', target: `${path}?uploads=` });
    const upload = `uploadId=${findText(created.body.toString(), 'UploadId')}`;
    let parts = '';
    for (let number = 1; (number - 1) * partBytes < content.length; number++) {
      const body = content.subarray((number - 1) * partBytes, number * partBytes);
      const { etag } = await client.ask({ method: 'PUT', target: `${path}?partNumber=${number}&${upload}`, body });
      parts += `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`;
    }
    const body = Buffer.from(`<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>`);
    return { method: 'POST', target: `${path}?${upload}`, body };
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
