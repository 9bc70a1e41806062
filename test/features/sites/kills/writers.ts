/**
 * Clients that write, overwrite and delete objects through all sites, and record when each change was acknowledged.
 *
 * A key has one writer, which repeats a request until it succeeds. An attempt that failed may still take effect later,
 * so the writer then leaves that key alone. This makes the order of a key's changes certain.
 */
import { setTimeout as wait } from 'node:timers/promises';
import { pick, type Random, seededRandom } from '../../../../src/base/random.ts';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { type S3Client, S3Refusal } from '../../../support/client.ts';
import { bytesOf, type Content } from '../../../support/load/content.ts';
import type { Site } from '../../../support/machine-sites.ts';

export const bucket = 'runs';

export type Change = {
  readonly key: string;
  /** The position among the changes of the key. */
  readonly index: number;
  /** Undefined for a delete. The contents of a key differ in size, so a listing shows which of them it has. */
  readonly content: Content | undefined;
  /** The system time at which the client had the answer. It is infinite until then. */
  acknowledgedMs: number;
};

const keysPerWriter = 8;
const partBytes = 5 * MiB;
const maxPauseMs = 200;
const retryMs = 200;

export class Writers {
  /** The changes of each key, in their order. A change is recorded before it is sent. */
  readonly history = new Map<string, Change[]>();
  /** The changes in the order of their answers. */
  readonly acknowledged: Change[] = [];
  /** Errors that a client would not retry. */
  readonly refusals: string[] = [];
  readonly #running: Promise<void>[];
  #keys = 0;
  #state: 'writing' | 'finishing' | 'ended' = 'writing';

  /** Starts one writer for each entry of `sites`. It sends each request to any node of its site. */
  constructor(sites: readonly Site[], random: Random) {
    this.#running = sites.map((site) => this.#write(site, seededRandom(random.integer(2 ** 32))));
  }

  /** Resolves when every change that was begun has been acknowledged. */
  async finish(): Promise<void> {
    this.#state = 'finishing';
    await Promise.all(this.#running);
  }

  [Symbol.dispose](): void {
    this.#state = 'ended';
  }

  async #write({ nodes }: Site, random: Random): Promise<void> {
    const newKey = () => `objects/${++this.#keys}`;
    const keys = Array.from({ length: keysPerWriter }, newKey);
    while (this.#state === 'writing') {
      const slot = random.integer(keys.length);
      const { change, send } = this.#plan(keys[slot] as string, random);
      const attempts = await this.#untilDone(() => send(pick(random, nodes).client));
      if (attempts === undefined) return;
      change.acknowledgedMs = Date.now();
      this.acknowledged.push(change);
      if (attempts > 1) keys[slot] = newKey();
      await wait(random.integer(maxPauseMs));
    }
  }

  #plan(key: string, random: Random): { change: Change; send: (client: S3Client) => Promise<unknown> } {
    const changes = this.history.get(key) ?? [];
    this.history.set(key, changes);
    const record = (content?: Content) => {
      const change = { key, index: changes.length, content, acknowledgedMs: Number.POSITIVE_INFINITY };
      changes.push(change);
      return change;
    };
    if (changes.at(-1)?.content !== undefined && random.float() < 0.3)
      return { change: record(), send: (client) => client.delete(bucket, key) };
    const isLarge = random.float() < 0.08;
    const bytes = isLarge ? MiB + random.integer(6 * MiB) : random.integer(pick(random, [KiB, 16 * KiB, 200 * KiB]));
    const content = { seed: random.integer(2 ** 32), bytes };
    while (changes.some((earlier) => earlier.content?.bytes === content.bytes)) content.bytes++;
    const [body, isMultipart] = [bytesOf(content), random.float() < (isLarge ? 0.5 : 0.1)];
    const parts = body.length > partBytes ? [body.subarray(0, partBytes), body.subarray(partBytes)] : [body];
    const send = (client: S3Client) =>
      isMultipart ? client.putParts(bucket, key, parts) : client.put(bucket, key, body);
    return { change: record(content), send };
  }

  /** Returns the number of attempts, or undefined if the test has ended. */
  async #untilDone(send: () => Promise<unknown>): Promise<number | undefined> {
    for (let attempts = 1; this.#state !== 'ended'; attempts++) {
      try {
        await send();
        return attempts;
      } catch (error) {
        if (error instanceof S3Refusal && error.status < 500) this.refusals.push(error.message);
        await wait(retryMs);
      }
    }
    return undefined;
  }
}
