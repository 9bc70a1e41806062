/**
 * Objects with known content, to check from outside that a store with a fault has lost nothing that it acknowledged.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { type S3Answer, S3Client } from '../../support/client.ts';
import type { DevProcess } from '../../support/dev-process.ts';
import { bytesOf, type Content } from '../../support/load/content.ts';

export const bucket = 'faults';
const deleteTimeoutMs = 5_000;
const atOnce = 8;
/** The time limit for repairs and recovery. */
const timeoutMs = 120_000;

type Attempt = { readonly answer: S3Answer; readonly key: string; readonly content: Content };

/** Disposing this also stops the server. */
export class KnownObjects {
  readonly dev: DevProcess;
  readonly client: S3Client;
  readonly #known: Map<string, Content>;
  #nextSeed: number;

  private constructor(dev: DevProcess, known: Map<string, Content>, nextSeed: number) {
    this.dev = dev;
    this.client = new S3Client(dev.ready);
    this.#known = known;
    this.#nextSeed = nextSeed;
  }

  /** For a new, empty store. */
  static async begin(dev: DevProcess): Promise<KnownObjects> {
    const objects = new KnownObjects(dev, new Map(), 1);
    await objects.client.createBucket(bucket);
    return objects;
  }

  /** The same objects, for another server process. */
  on(dev: DevProcess): KnownObjects {
    return new KnownObjects(dev, this.#known, this.#nextSeed);
  }

  get keys(): string[] {
    return [...this.#known.keys()];
  }

  /** Every PUT must succeed. */
  async put(count: number, bytes: number): Promise<void> {
    for (let left = count; left > 0; left -= atOnce) {
      const attempts = Array.from({ length: Math.min(left, atOnce) }, () => this.#tryPut(bytes));
      for (const attempt of await Promise.all(attempts)) this.#expectStored(attempt);
    }
  }

  /**
   * Writes until several PUTs in a row fail, wherever their copies would be stored. A journal may become full during
   * one of them; then its result is unknown and the client has to retry.
   */
  async putUntilRefused(bytes: number): Promise<void> {
    let inDoubt = 0;
    for (let refused = 0; refused < 10;) {
      const attempt = await this.#tryPut(bytes);
      if (isInDoubt(attempt) && ++inDoubt === 1) continue;
      if (attempt.answer.status === 200) this.#expectStored(attempt);
      else expectFull(attempt);
      refused = attempt.answer.status === 200 ? 0 : refused + 1;
    }
  }

  async expectRefused(bytes: number): Promise<void> {
    expectFull(await this.#tryPut(bytes));
  }

  /** Retries until a PUT succeeds. */
  async putWithin(ms: number, bytes: number): Promise<void> {
    for (const deadline = performance.now() + ms; ; await sleep(200)) {
      const attempt = await this.#tryPut(bytes).catch(() => undefined); // the server may be restarting
      if (attempt?.answer.status !== 200 && performance.now() < deadline) continue;
      expect(attempt).toBeDefined();
      if (attempt !== undefined) this.#expectStored(attempt);
      return;
    }
  }

  /** A journal may become full during a DELETE as well, so failed ones are retried. */
  async delete(count: number): Promise<void> {
    for (const key of this.keys.slice(0, count)) {
      const ask = { method: 'DELETE', target: `/${bucket}/${key}` };
      const deadline = performance.now() + deleteTimeoutMs;
      let answer = await this.client.ask(ask);
      for (; answer.status === 503 && performance.now() < deadline; answer = await this.client.ask(ask))
        await sleep(50);
      expect([answer.status, answer.body.toString()]).toEqual([204, '']);
      this.#known.delete(key);
    }
  }

  /** Checks that every acknowledged object is listed and has the right content. */
  async verify(): Promise<void> {
    for (let at = 0; at < this.keys.length; at += atOnce)
      await Promise.all(this.keys.slice(at, at + atOnce).map((key) => this.read(key)));
    const listed = (await this.client.list(bucket)).map(({ key }) => key);
    expect(listed).toEqual(expect.arrayContaining(this.keys));
  }

  async read(key: string): Promise<void> {
    const answer = await this.client.get(bucket, key);
    expect(answer?.body.equals(bytesOf(this.#known.get(key) as Content)), key).toBe(true);
  }

  /** Waits until all blocks have all copies again. */
  async waitForRepairs(): Promise<void> {
    await this.waitForStatus(({ underReplicatedBlocks, state }) => underReplicatedBlocks === 0 && state === 'serving');
  }

  /** Waits for this status. The server may be restarting. */
  async waitForStatus(holds: (status: StoreStatus) => boolean): Promise<void> {
    for (const deadline = performance.now() + timeoutMs; ; await sleep(200)) {
      const status = await this.dev.status().catch(() => undefined);
      if (status !== undefined && holds(status)) return;
      expect(performance.now(), JSON.stringify(status)).toBeLessThan(deadline);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client[Symbol.dispose]();
    await this.dev[Symbol.asyncDispose]();
  }

  #expectStored({ answer, key, content }: Attempt): void {
    expect([answer.status, answer.body.toString()]).toEqual([200, '']);
    this.#known.set(key, content);
  }

  async #tryPut(bytes: number): Promise<Attempt> {
    const content = { seed: this.#nextSeed++, bytes };
    const key = `object-${content.seed}`;
    const answer = await this.client.ask({ method: 'PUT', target: `/${bucket}/${key}`, body: bytesOf(content) });
    return { answer, key, content };
  }
}

function isInDoubt({ answer: { status, body } }: Attempt): boolean {
  return status === 503 && body.includes('<Code>ServiceUnavailable</Code>');
}

function expectFull({ answer: { status, body } }: Attempt): void {
  expect([status, body.toString()]).toEqual([503, expect.stringContaining('<Code>InsufficientStorage</Code>')]);
}
