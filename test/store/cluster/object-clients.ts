/**
 * Clients that check that acknowledged objects stay intact while garbage is collected.
 *
 * - One client per node writes new objects and reads earlier ones. These clients measure how long requests take.
 * - Other clients store the same content again and again, with pauses in which it has no reference. Their writes
 *   therefore meet blocks that are in the trash or are just being deleted.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, vi } from 'vitest';
import { raceAbort } from '../../../src/base/async/abort.ts';
import { eachBounded } from '../../../src/base/async/promises.ts';
import { pick, type Random } from '../../../src/base/random.ts';
import { KiB, MiB } from '../../../src/base/units.ts';
import type { S3Client } from '../../support/client.ts';
import { patiently, type SiteNode } from './machines/site.ts';

const bucket = 'objects';
/** Blocks above 64 KiB use other connections between nodes than smaller ones, and bypass the memory cache. */
const newBytes = [100, 4 * KiB, 70 * KiB];
const reusedBytes = [...Array.from({ length: 5 }, () => 70 * KiB), 4 * KiB, 4 * KiB, MiB + 70 * KiB];
const maxUnusedMs = 6_000;
const maxUsedMs = 1_500;
const pauseMs = 250;

type Content = { readonly seed: string; readonly bytes: number };

/** How long a client waited for one request, including all attempts. */
export type Wait = {
  readonly node: SiteNode;
  readonly kind: 'write' | 'read' | 'setting';
  readonly ms: number;
  readonly failedAttempts: number;
};

function bytesOf({ seed, bytes }: Content): Buffer {
  return createHash('shake128', { outputLength: bytes }).update(seed).digest();
}

export class ObjectClients {
  readonly waits: Wait[] = [];
  /** Reads that returned no object or other bytes than were written. */
  readonly wrongReads: string[] = [];
  requests = 0;
  /** How often content was stored again after its object had been deleted. */
  reuses = 0;
  readonly #nodes: readonly SiteNode[];
  readonly #clients: ReadonlyMap<SiteNode, S3Client>;
  readonly #random: Random;
  /** The objects that were acknowledged, and for which no delete has been sent. */
  readonly #stored = new Map<string, Content>();
  readonly #permanent: string[] = [];
  readonly #stop = new AbortController();
  #running: Promise<unknown> = Promise.resolve();
  #buckets = 0;

  constructor(nodes: readonly SiteNode[], random: Random) {
    this.#nodes = nodes;
    this.#clients = new Map(nodes.map((node) => [node, node.client()]));
    this.#random = random;
  }

  async start(): Promise<void> {
    await this.#insist((client) => client.createBucket(bucket));
    const reusing = reusedBytes.map((bytes, at) => this.#reuse({ seed: `reused-${at}`, bytes }));
    this.#running = Promise.allSettled([...this.#nodes.map((node) => this.#writeAndRead(node)), ...reusing]);
  }

  /** Resolves when one of the nodes has created a bucket, and each has served a write and a read that began now. */
  async servedBy(nodes: readonly SiteNode[]): Promise<void> {
    const [from, name] = [this.waits.length, `bucket-${++this.#buckets}`];
    const creating = this.#measure('setting', pick(this.#random, nodes), (client) => client.createBucket(name));
    creating.catch(() => undefined); // The clients were stopped.
    await this.answeredBy(nodes);
    const isCreated = () => this.waits.slice(from).some(({ kind }) => kind === 'setting');
    await expect.poll(isCreated, { ...patiently, message: 'a new bucket' }).toBe(true);
  }

  /** Resolves when each of the nodes has served a write and a read that began now. */
  async answeredBy(nodes: readonly SiteNode[]): Promise<void> {
    const from = this.waits.length;
    const reads = (node: SiteNode) =>
      this.waits.slice(from).filter((wait) => wait.kind === 'read' && wait.node === node);
    const silent = () => nodes.flatMap((node) => (reads(node).length > 1 ? [] : node.name));
    await expect.poll(silent, { ...patiently, message: 'the nodes that serve no requests' }).toEqual([]);
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    for (const client of this.#clients.values()) client[Symbol.dispose]();
  }

  /**
   * Reads every object through every node, and verifies all its copies. Returns the number of objects. Failed requests
   * are repeated, because a lease can lapse on an overloaded machine.
   */
  async verify(): Promise<number> {
    const verifyOn = async (node: SiteNode) => {
      using client = node.client();
      const listed = new Set((await vi.waitFor(() => client.list(bucket), patiently)).map(({ key }) => key));
      expect([...this.#stored.keys()].filter((key) => !listed.has(key))).toEqual([]);
      await this.#forEachStored((key, content) => this.#read(client, key, content));
    };
    await Promise.all(this.#nodes.map(verifyOn));
    const verifyCopies = async (key: string) => {
      const blocks = await Array.fromAsync(pick(this.#random, this.#nodes).admin.verifyObject({ bucket, key }));
      const states = blocks.map(({ copies }) => copies.map(({ state }) => state).join());
      expect(new Set(states), `the copies of ${key}`).toEqual(new Set(['good,good,good']));
    };
    await this.#forEachStored(verifyCopies);
    return this.#stored.size;
  }

  #forEachStored(check: (key: string, content: Content) => Promise<void>): Promise<void> {
    const bounds = { atOnce: 8, maxBytes: 1, bytesOf: () => 0 };
    return eachBounded(this.#stored, bounds, ([key, content]) => vi.waitFor(() => check(key, content), patiently));
  }

  async #writeAndRead(node: SiteNode): Promise<void> {
    for (let count = 1; ; count++) {
      const key = `${node.name}/${count}`;
      const content = { seed: key, bytes: pick(this.#random, newBytes) };
      await this.#measure('write', node, (client) => client.put(bucket, key, bytesOf(content)));
      this.#stored.set(key, content);
      this.#permanent.push(key);
      const earlier = pick(this.#random, this.#permanent);
      await this.#measure('read', node, (client) => this.#read(client, earlier, this.#stored.get(earlier) as Content));
      await this.#sleep(pauseMs + this.#random.integer(pauseMs));
    }
  }

  /** If a block is lost, the read never succeeds. The object then stays, and `verify` reports it. */
  async #reuse(content: Content): Promise<void> {
    const body = bytesOf(content);
    for (let count = 1; ; count++) {
      const key = `${content.seed}/${count}`;
      const isInParts = this.#random.integer(4) === 0;
      await this.#insist((client) =>
        isInParts ? client.putParts(bucket, key, [body]) : client.put(bucket, key, body),
      );
      this.#stored.set(key, content);
      if (count > 1) this.reuses += 1;
      await this.#sleep(this.#random.integer(maxUsedMs));
      await this.#insist((client) => this.#read(client, key, content));
      this.#stored.delete(key);
      await this.#insist((client) => client.delete(bucket, key));
      await this.#sleep(this.#random.integer(maxUnusedMs));
    }
  }

  async #read(client: S3Client, key: string, content: Content): Promise<void> {
    const answer = await client.get(bucket, key);
    if (answer?.body.equals(bytesOf(content)) !== true) this.wrongReads.push(`${key}: ${answer?.body.length} bytes`);
  }

  async #measure(kind: Wait['kind'], node: SiteNode, request: (client: S3Client) => Promise<unknown>): Promise<void> {
    const startedMs = performance.now();
    const failedAttempts = await this.#insist(request, node);
    this.waits.push({ node, kind, ms: performance.now() - startedMs, failedAttempts });
  }

  /** Repeats a request until it succeeds, by default through random nodes. Returns the number of failed attempts. */
  async #insist(request: (client: S3Client) => Promise<unknown>, node?: SiteNode): Promise<number> {
    for (let failed = 0; ; failed++) {
      this.requests += 1;
      try {
        await raceAbort(
          request(this.#clients.get(node ?? pick(this.#random, this.#nodes)) as S3Client),
          this.#stop.signal,
        );
        return failed;
      } catch {
        await this.#sleep(200);
      }
    }
  }

  /** Rejects when the clients are stopped, which ends their loops. */
  #sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: AbortSignal.any([this.#stop.signal]) });
  }
}
