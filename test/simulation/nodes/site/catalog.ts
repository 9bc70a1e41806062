/** The database that the nodes of a site share: a store in memory, behind the network. */
import type { CallOptions } from '../../../../src/base/async/abort.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import { keyPrefixes } from '../../../../src/store/catalog/codec/keys.ts';
import type { Commit, Kv } from '../../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../../src/store/kv/memory/memory-kv.ts';
import type { Process } from '../process.ts';
import type { World } from '../world.ts';

/** The drivers for PostgreSQL and etcd give up after this time. */
const timeoutMs = 5_000;

const kindsByPrefix = new Map(Object.entries(keyPrefixes).map(([kind, prefix]) => [prefix.charCodeAt(0), kind]));

/** The kind of record that has this key, such as `object` or `trash`. */
export function kindOfKey(key: Uint8Array | undefined): string | undefined {
  return kindsByPrefix.get(key?.[0] ?? 0);
}

export class Catalog {
  readonly host: string;
  /** The store without the network, for checks. */
  readonly kv: Kv;
  /** Called at the moment at which a commit has taken effect. */
  onCommit: (commit: Commit, host: string) => void = () => undefined;
  readonly #world: World;

  constructor(world: World, host: string) {
    this.#world = world;
    this.host = host;
    this.kv = new MemoryKv({ random: world.random });
  }

  /** The kinds of its messages are the method and the kind of the first key, such as `range trash`. */
  connect(process: Process): Kv {
    const { kv, host: callee } = this;
    let isClosed = false;
    const call = async <T>(kind: string, serve: () => Promise<T>, { signal }: CallOptions = {}) => {
      if (isClosed) throw new CopysetError('closed', 'the store was closed');
      const code = kind.startsWith('commit') ? 'kv.unknown_outcome' : 'kv.unreachable';
      const failure = () => new CopysetError(code, `the catalog did not answer (${kind})`);
      return await this.#world.network.call(process, { callee, kind, serve, failure, timeoutMs, signal });
    };
    return {
      limits: kv.limits,
      get: (key, options) => call(`get ${kindOfKey(key)}`, () => kv.get(key), options),
      range: (query, options) => call(`range ${kindOfKey(query.from)}`, () => kv.range(query), options),
      commit: (commit, options) => {
        const kind = kindOfKey(commit.put?.[0]?.key ?? commit.delete?.[0]) ?? 'nothing';
        return call(`commit ${kind}`, () => this.#commit(commit, process.host), options);
      },
      changes: (after, limit, options) => call('changes', () => kv.changes(after, limit), options),
      trim: (upTo, options) => call('trim', () => kv.trim(upTo), options),
      status: (options) => call('status', () => kv.status(), options),
      close: async () => {
        isClosed = true;
      },
    };
  }

  async #commit(commit: Commit, host: string): ReturnType<Kv['commit']> {
    const result = await this.kv.commit(commit);
    if (result.committed) this.onCommit(commit, host);
    return result;
  }
}
