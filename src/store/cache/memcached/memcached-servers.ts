/**
 * Spreads blocks over several Memcached servers by rendezvous hashing: every client selects the same server, and a
 * change to the server list moves only the blocks of the servers that were added or removed.
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { CopysetError } from '../../../base/errors.ts';
import type { BlockName } from '../../../contracts/storage/block-name.ts';
import { scorerOf, seedOf } from '../../../contracts/storage/rendezvous.ts';
import { type CacheServers, keyOfPart, type PartName } from '../cache-servers.ts';
import { CacheConnection, type ClientTls, type Frame, type Protocol, type ServerAddress } from '../connection.ts';

export type MemcachedOptions = {
  readonly servers: readonly ServerAddress[];
  readonly tls?: ClientTls | undefined;
  readonly ttlSeconds: number;
};

type Server = { readonly name: string; readonly address: ServerAddress; connection?: CacheConnection<Frame> };

/** The meta protocol (https://docs.memcached.org/protocols/meta/): one frame per reply, with a value after `VA`. */
export const metaProtocol: Protocol<Frame> = {
  name: 'Memcached',
  valueLength: (line) => (line.startsWith('VA ') ? line.split(' ')[1] : undefined),
  toReply: (reply) => ({ reply }),
};

/** The longest TTL. Memcached interprets a larger number as a Unix timestamp. */
const maxTtlSeconds = 30 * 86_400;

export class MemcachedServers implements CacheServers {
  readonly #servers: ReadonlyMap<string, Server>;
  readonly #tls: ClientTls | undefined;
  readonly #ttlSeconds: number;

  constructor({ servers, tls, ttlSeconds }: MemcachedOptions) {
    if (servers.length === 0) throw new CopysetError('request.invalid', 'no Memcached server is given');
    const named = servers.map((address) => ({ name: `${address.host}:${address.port}`, address }));
    this.#servers = new Map(named.map((server) => [server.name, server]));
    this.#tls = tls;
    this.#ttlSeconds = Math.min(ttlSeconds, maxTtlSeconds);
  }

  serverOf(name: BlockName): string {
    return selectServer([...this.#servers.keys()], name);
  }

  receivedBytes(name: BlockName): number {
    return this.#connectionOf(name).receivedBytes;
  }

  async get(part: PartName): Promise<Uint8Array | undefined> {
    return expectReply(await this.#send(part.block, `mg ${keyOfPart(part)} v`), 'VA', 'EN').value;
  }

  async set(
    part: PartName,
    bytes: Uint8Array,
    { isPinned }: { readonly isPinned: boolean },
  ): Promise<string | undefined> {
    const line = `ms ${keyOfPart(part)} ${bytes.byteLength} T${isPinned ? 0 : this.#ttlSeconds}`;
    const reply = await this.#send(part.block, line, bytes);
    const refusal = /^SERVER_ERROR (.*)/.exec(reply.line)?.[1];
    if (refusal === undefined) expectReply(reply, 'HD', 'NS');
    return refusal;
  }

  async delete(part: PartName): Promise<undefined> {
    expectReply(await this.#send(part.block, `md ${keyOfPart(part)}`), 'HD', 'NF');
  }

  async has(part: PartName): Promise<boolean> {
    return expectReply(await this.#send(part.block, `mg ${keyOfPart(part)}`), 'HD', 'EN').line.startsWith('HD');
  }

  async probe(name: BlockName, { signal }: CallOptions): Promise<void> {
    const connection = this.#connectionOf(name);
    const onAbort = () => connection.close('it does not answer');
    signal?.addEventListener('abort', onAbort);
    try {
      expectReply(await connection.send('mn'), 'MN');
    } finally {
      signal?.removeEventListener('abort', onAbort);
    }
  }

  close(): void {
    for (const { connection } of this.#servers.values()) connection?.close('the client was closed');
  }

  #send(name: BlockName, ...lines: readonly (string | Uint8Array)[]): Promise<Frame> {
    return this.#connectionOf(name).send(...lines);
  }

  #connectionOf(name: BlockName): CacheConnection<Frame> {
    const server = this.#servers.get(this.serverOf(name)) as Server;
    if (server.connection === undefined || server.connection.isClosed) {
      server.connection = new CacheConnection(server.address, this.#tls, metaProtocol);
    }
    return server.connection;
  }
}

/** The server with the highest score for the block. */
export function selectServer(servers: readonly string[], name: BlockName): string {
  const scoreOf = scorerOf(name);
  const scored = servers.map((server) => ({ server, score: scoreOf(seedOf(server)) }));
  return scored.reduce((best, other) => (other.score > best.score ? other : best)).server;
}

function expectReply(reply: Frame, ...expected: readonly string[]): Frame {
  if (expected.some((start) => reply.line.startsWith(start))) return reply;
  throw new CopysetError('cache.unreachable', `Memcached answered ${reply.line}`);
}
