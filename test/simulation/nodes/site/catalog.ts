/** The database that the nodes of a site share: a store in memory, behind the network. */
import type { CallOptions } from '../../../../src/base/async/abort.ts';
import { CopysetError } from '../../../../src/base/errors.ts';
import { keyPrefixes } from '../../../../src/store/catalog/codec.ts';
import type { Commit, Kv, Put } from '../../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../../src/store/kv/memory/memory-kv.ts';
import type { Count, Meter } from '../meter.ts';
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
    const { host: callee } = this;
    const kv = countedKv(this.kv, this.#world.meter, process.host);
    let isClosed = false;
    const call = async <T>(kind: string, serve: () => Promise<T>, { signal }: CallOptions = {}) => {
      if (isClosed) throw new CopysetError('closed', 'the store was closed');
      const code = kind.startsWith('commit') ? 'kv.unknown_outcome' : 'kv.unreachable';
      const failure = () => new CopysetError(code, `the catalog did not answer (${kind})`);
      return await this.#world.network.call(process, { callee, kind, serve, failure, timeoutMs, signal });
    };
    return {
      limits: this.kv.limits,
      get: (key, options) => call(`get ${kindOfKey(key)}`, () => kv.get(key), options),
      range: (query, options) => call(`range ${kindOfKey(query.from)}`, () => kv.range(query), options),
      commit: (commit, options) => {
        return call(kindOfCommit(commit), () => this.#commit(kv, commit, process.host), options);
      },
      changes: (after, limit, options) => call('changes', () => kv.changes(after, limit), options),
      trim: (upTo, options) => call('trim', () => kv.trim(upTo), options),
      status: (options) => call('status', () => kv.status(), options),
      verify: (options) => call('verify', () => kv.verify(options), options),
      confirmReads: (since, options) => call('confirmReads', () => kv.confirmReads(since), options),
      close: async () => {
        isClosed = true;
      },
    };
  }

  async #commit(kv: KvCalls, commit: Commit, host: string): ReturnType<Kv['commit']> {
    const result = await kv.commit(commit);
    if (result.committed) this.onCommit(commit, host);
    return result;
  }
}

function kindOfCommit(commit: Commit): string {
  return `commit ${kindOfKey(commit.put?.[0]?.key ?? commit.delete?.[0]) ?? 'nothing'}`;
}

export type KvCalls = Omit<Kv, 'limits' | 'close'>;

/** Counts the calls of one node. The real nodes of `npm run bench -- scale` use this too. */
export function countedKv(kv: KvCalls, meter: Meter, caller: string): KvCalls {
  const read = async <T>(kind: string, answer: Promise<T>, entriesOf: (answer: T) => readonly Put[]) => {
    addEntries(meter.count(caller, 'read', kind), entriesOf(await answer));
    return answer;
  };
  return {
    get: (key, call) => read(`get ${kindOfKey(key)}`, kv.get(key, call), (entry) => (entry ? [entry] : [])),
    range: (query, call) => read(`range ${kindOfKey(query.from)}`, kv.range(query, call), ({ entries }) => entries),
    changes: (...request) => read('changes', kv.changes(...request), (changes) => changes.flatMap(({ puts }) => puts)),
    status: (call) => read('status', kv.status(call), () => []),
    verify: (call) => read('verify', kv.verify(call), () => []),
    confirmReads: (since, call) => read('confirmReads', kv.confirmReads(since, call), () => []),
    trim: (upTo, call) => {
      meter.count(caller, 'commit', 'trim');
      return kv.trim(upTo, call);
    },
    commit: async (commit, call) => {
      const count = meter.count(caller, 'commit', kindOfCommit(commit));
      addEntries(count, commit.put ?? []);
      const result = await kv.commit(commit, call);
      if (!result.committed) count.conflicts += 1;
      return result;
    },
  };
}

function addEntries(count: Count, entries: readonly Put[]): void {
  count.entries += entries.length;
  for (const { key, value } of entries) count.bytes += key.byteLength + value.byteLength;
}
