/** Clients that write, overwrite, delete and read during an upgrade, and remember what was acknowledged. */
import { randomBytes } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import { expect } from 'vitest';
import { present } from '../../../src/base/assert.ts';
import { MiB } from '../../../src/base/units.ts';
import type { S3Client } from '../../support/client.ts';
import { sha256Hex } from '../../support/s3-signer.ts';
import { until } from '../../support/until.ts';
import { buckets, type Installation, type Member, nodes } from './installation.ts';

/** The digest of each object, by `BUCKET/KEY`. */
export type Objects = ReadonlyMap<string, string>;

/** A multipart upload counts as one request. `repeated` counts the requests whose first attempt has failed. */
export type Counts = { requests: number; repeated: number; longestMs: number; readonly failures: string[] };

type Route = {
  readonly bucket: string;
  /** The client uses these in turn, like a load balancer. */
  readonly members: readonly Member[];
  /** The requests need a single process, so they must wait while it restarts. All others get one more attempt. */
  readonly mayWait: boolean;
};

const writers: readonly Route[] = [
  { bucket: 'models', members: nodes, mayWait: false },
  { bucket: 'results', members: nodes, mayWait: false },
  { bucket: 'runs', members: nodes, mayWait: true },
  { bucket: 'models', members: ['west'], mayWait: true },
  { bucket: 'results', members: ['west'], mayWait: true },
];
const edgeReader: Route = { bucket: 'models', members: ['edge'], mayWait: true };

const longestWaitMs = 120_000;
/** Each client pauses this long after a round, so that a small machine can keep up. */
const pauseMs = 2_000;
/** Every phase has at least this many requests after its last restart. */
const finalRequests = 20;

type Send = <Result>(request: (client: S3Client) => Promise<Result>) => Promise<Result>;

export class Load {
  readonly objects = new Map<string, string>();
  readonly #installation: Installation;
  #phases = 0;

  constructor(installation: Installation) {
    this.#installation = installation;
  }

  /** Runs the clients during `work`. A client ends at its first failure. */
  async during(work: () => Promise<void>): Promise<Counts> {
    const counts: Counts = { requests: 0, repeated: 0, longestMs: 0, failures: [] };
    const done = new AbortController();
    const phase = this.#phases++;
    const kept = [...this.objects].filter(([path]) => path.startsWith(`${edgeReader.bucket}/`));
    const run = async (route: Route, step: (send: Send, round: number) => Promise<void>) => {
      using cleanup = new DisposableStack();
      const clients = route.members.map((member) => cleanup.use(this.#installation.client(member)));
      const send = sender(clients, route, counts);
      try {
        for (let round = 0; !done.signal.aborted; round++, await wait(pauseMs)) await step(send, round);
      } catch (error) {
        counts.failures.push(`${route.bucket} at ${route.members.join(', ')}: ${(error as Error).message}`);
      }
    };
    const running = writers.map((route, at) =>
      run(route, (send, round) => this.#write(send, `${route.bucket}/${phase}-${at}`, round)),
    );
    if (kept.length > 0)
      running.push(run(edgeReader, (send, round) => read(send, present(kept[round % kept.length], 'an object'))));
    try {
      await work();
      const enough = counts.requests + finalRequests;
      await until('the last requests', () => counts.requests >= enough || counts.failures.length > 0);
    } finally {
      done.abort();
      await Promise.all(running);
    }
    return counts;
  }

  /** Every four calls write one permanent object, and then create, overwrite and delete a temporary one. */
  async #write(send: Send, prefix: string, round: number): Promise<void> {
    const path = `${prefix}/${Math.floor(round / 4)}${round % 4 === 0 ? '' : '-scratch'}`;
    const [bucket, key] = split(path);
    if (round % 4 === 3) {
      await send((client) => client.delete(bucket, key));
      this.objects.delete(path);
    } else {
      const isLarge = round % 100 === 4;
      const body = randomBytes(isLarge ? 6 * MiB : round % 5 === 0 ? 300_000 : 10_000);
      const parts = [body.subarray(0, 5 * MiB), body.subarray(5 * MiB)];
      await send<unknown>((client) => (isLarge ? client.putParts(bucket, key, parts) : client.put(bucket, key, body)));
      this.objects.set(path, sha256Hex(body));
    }
    await read(send, [path, this.objects.get(path)]);
  }
}

function sender(clients: readonly S3Client[], { mayWait }: Route, counts: Counts): Send {
  let sent = 0;
  return async (request) => {
    const beganMs = performance.now();
    counts.requests += 1;
    for (let attempt = 0; ; attempt++) {
      try {
        return await request(present(clients[sent++ % clients.length], 'a client'));
      } catch (error) {
        // An error such as 403 or 404 is wrong at any time, and no client would repeat the request.
        if (((error as { status?: number }).status ?? 500) < 500) throw error;
        if (attempt === 0) counts.repeated += 1;
        else if (mayWait && performance.now() < beganMs + longestWaitMs) await wait(pauseMs);
        else throw error;
      } finally {
        counts.longestMs = Math.max(counts.longestMs, performance.now() - beganMs);
      }
    }
  };
}

function split(path: string): [bucket: string, key: string] {
  return [path.slice(0, path.indexOf('/')), path.slice(path.indexOf('/') + 1)];
}

async function read(send: Send, [path, digest]: readonly [string, string | undefined]): Promise<void> {
  const answer = await send((client) => client.get(...split(path)));
  if ((answer && sha256Hex(answer.body)) !== digest) throw new Error(`${path} is not what was acknowledged`);
}

/** Waits until a server lists exactly these objects, and reads each of them once. */
export async function expectObjects(client: S3Client, objects: Objects): Promise<void> {
  const listed = async (bucket: string) => (await client.list(bucket)).map(({ key }) => `${bucket}/${key}`);
  const paths = async () => (await Promise.all(buckets.map(listed))).flat().sort();
  await expect.poll(paths, { timeout: longestWaitMs, interval: 1_000 }).toEqual([...objects.keys()].sort());
  for (const object of objects) await read((request) => request(client), object);
}
