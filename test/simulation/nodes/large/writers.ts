/** Clients that write new objects of one block through the nodes of a large site, and remember what was stored. */
import { equalBytes } from '../../../../src/base/bytes.ts';
import { throwIfBug } from '../../../../src/base/errors.ts';
import { bodyOf, readAll } from '../../../support/bodies.ts';
import { Killed, Violation } from '../../model/violation.ts';
import type { Machine, Request } from '../site/machine.ts';
import { blockBytes } from '../site/node.ts';
import type { LargeSite } from './large-site.ts';

export type Pace = { readonly perNodePerSecond: number; readonly isOver: () => boolean };

const timeoutMs = 30_000;

export class Writers {
  readonly bucket: string;
  /** The content of each object whose write was acknowledged, by key. */
  readonly stored = new Map<string, Uint8Array>();
  /** The errors of the writes that failed. Those objects may exist or not. */
  readonly failures: unknown[] = [];
  readonly #site: LargeSite;
  #count = 0;

  constructor(site: LargeSite, bucket = 'data') {
    this.#site = site;
    this.bucket = bucket;
  }

  async createBucket(): Promise<void> {
    await this.#site.request(({ store }) => store.createBucket(this.bucket, {}), timeoutMs);
  }

  /** Writes through every node at a steady pace, until the node crashes. Resolves when all writes have ended. */
  async write({ perNodePerSecond, isOver }: Pace): Promise<void> {
    const { clock, random } = this.#site.world;
    const pauseMs = 1_000 / perNodePerSecond;
    const writes: Promise<boolean>[] = [];
    const client = async (machine: Machine) => {
      await clock.sleep(random.float() * pauseMs);
      for (; !isOver() && machine.node !== undefined; await clock.sleep(pauseMs)) writes.push(this.put(machine));
    };
    await Promise.all(this.#site.machines.map(client));
    await Promise.all(writes);
  }

  /** Writes one new object through this machine. Resolves with whether the write was acknowledged. */
  async put(machine: Machine): Promise<boolean> {
    const { bucket } = this;
    const [key, bytes] = [`object${this.#count++}`, this.#site.world.random.bytes(blockBytes)];
    const put: Request<unknown> = ({ store }, call) =>
      store.put(bucket, key, { body: bodyOf(bytes), headers: { metadata: {} } }, call);
    try {
      await machine.request(put, timeoutMs);
      this.stored.set(key, bytes);
    } catch (error) {
      if (!(error instanceof Killed)) throwIfBug(error);
      this.failures.push(error);
    }
    return this.stored.has(key);
  }

  /** Deletes this share of the acknowledged objects, the oldest first. Resolves with their number. */
  async deleteShare(share: number): Promise<number> {
    const keys = [...this.stored.keys()].slice(0, Math.floor(share * this.stored.size));
    const remove = (key: string) =>
      this.#site.request(({ store }, call) => store.delete(this.bucket, key, call), timeoutMs);
    await Promise.all(keys.map(remove));
    for (const key of keys) this.stored.delete(key);
    return keys.length;
  }

  /** Reads every acknowledged object through any node. */
  async verify(): Promise<void> {
    const { bucket } = this;
    const check = async ([key, bytes]: readonly [string, Uint8Array]) => {
      const get: Request<Buffer> = async ({ store }, call) => readAll(await store.get(bucket, key, call));
      if (!equalBytes(await this.#site.request(get, timeoutMs), bytes)) throw new Violation(`${key} has other content`);
    };
    await Promise.all([...this.stored].map(check));
  }
}
