/** A fuzz target that sends each input to the S3 API of a store in memory. */
import { seededRandom } from '../../src/base/random.ts';
import { MemoryKv } from '../../src/store/kv/memory/memory-kv.ts';
import { startMemoryStorage } from '../support/memory-storage.ts';
import { startTestS3Api, type TestS3Api } from '../support/s3-api.ts';
import { exchange } from './exchange.ts';
import type { Message } from './judge.ts';
import { requestsOf, signRequest } from './script.ts';
import type { FuzzTarget } from './target.ts';

/** Turns an input into the bytes of each of its connections. */
type Connections = (input: Buffer) => readonly Buffer[];

type Options = {
  readonly seeds: readonly Uint8Array[];
  /** Fills a new store, which has an empty bucket named `bucket`. */
  readonly prepare: (api: TestS3Api) => Promise<Connections>;
};

/** Sends each request of a script on a connection of its own, followed by `reads`, which fetch what it has stored. */
export function scriptWith(...reads: readonly string[]): Connections {
  return (input) => [...requestsOf(input), ...reads].map(signRequest);
}

export function serverTarget({ seeds, prepare }: Options): FuzzTarget {
  const server = new Server(prepare);
  return {
    seeds,
    check: async (input) => (await server.send(input)).flat().map(({ status }) => status),
    close: () => server.stop(),
  };
}

/** Planning a layout takes longer than all the rest of a start, so each server gets a copy of this catalog. */
const { entries: emptyCatalog } = await (await startMemoryStorage({ volumes: 4 })).kv.range({
  from: Uint8Array.of(0),
  limit: 1000,
});

type Running = { readonly api: TestS3Api; readonly connections: Connections; readonly revision: number };

/** Starts again after each input that has changed the store, so that a finding can be repeated from its input alone. */
class Server {
  readonly #prepare: Options['prepare'];
  #running: Running | undefined;

  constructor(prepare: Options['prepare']) {
    this.#prepare = prepare;
  }

  async send(input: Buffer): Promise<(readonly Message[])[]> {
    this.#running ??= await this.#start();
    const { api, connections, revision } = this.#running;
    const responses = [];
    for (const bytes of connections(input)) responses.push(await exchange(api.server.address.port, bytes));
    api.records.length = 0;
    if ((await api.storage.kv.status()).revision !== revision) await this.stop();
    return responses;
  }

  async stop(): Promise<void> {
    await this.#running?.api.server.abort();
    this.#running = undefined;
  }

  async #start(): Promise<Running> {
    const kv = new MemoryKv({ random: seededRandom(1) });
    for (const { key, value } of emptyCatalog) await kv.commit({ put: [{ key, value }] });
    const api = await startTestS3Api({ kv, isFormatted: true });
    const connections = await this.#prepare(api);
    return { api, connections, revision: (await api.storage.kv.status()).revision };
  }
}
