/**
 * Adds checksums to the entries in etcd, in place. Each transaction also moves a cursor, so that any node can continue.
 * The head key stays empty until the last one, and so the driver refuses the catalog until then.
 */
import { present } from '../../../base/assert.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { emptyBytes, equalBytes, successor } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { KiB } from '../../../base/units.ts';
import { bytesOfEntry } from '../../kv/change-codec.ts';
import { verifiedValue } from '../../kv/checksum.ts';
import type { EtcdRecord, Page } from '../../kv/etcd/answers.ts';
import { secretBytes } from '../../kv/etcd/boundary-secret.ts';
import { Endpoint, generated } from '../../kv/etcd/endpoint.ts';
import type { EtcdKvOptions } from '../../kv/etcd/etcd-kv.ts';
import { KV } from '../../kv/etcd/generated/rpc_pb.js';
import { isUnchecked, layoutReads } from '../../kv/etcd/layout.ts';
import { transactionCall } from '../../kv/etcd/member.ts';
import { readSpace } from '../../kv/etcd/space.ts';
import {
  boundaryEffects,
  cutLog,
  deleteOf,
  KeySpace,
  putOf,
  readOf,
  type Transaction,
  unchangedSince,
} from '../../kv/etcd/transaction.ts';
import type { Entry, RangeQuery, RangeResult, Revision } from '../../kv/kv.ts';
import { etcdTimeoutMs } from '../../kv/members.ts';
import { bytesPerTrim } from '../catalog.ts';
import { type Conversion, changedMeanwhile, type UncheckedDatabase } from './database.ts';

const callTimeoutMs = 30_000;
/** etcd visits all later keys for each page, so the pages are large. */
const recordsPerPage = 5_000;
/** With one more record of maximum size, a transaction stays below etcd's limits of 128 operations and 1.5 MiB. */
const batchLimits = { records: 96, bytes: 512 * KiB };

/** `cursor` has the key of the next entry to convert. */
type State = {
  readonly head: Revision;
  readonly secret: EtcdRecord | undefined;
  readonly cursor: EtcdRecord | undefined;
};

/** Uses the first member that answers. Rejects with `conflict` if the conversion has ended. */
export async function openUncheckedEtcd({
  endpoints,
  managed,
  prefix,
  tls,
  user,
}: EtcdKvOptions): Promise<UncheckedDatabase> {
  const space = new KeySpace(prefix);
  const calling = { tls, user, clock: systemClock, callTimeoutMs };
  const measure = (call: CallOptions) => readSpace({ ...calling, endpoints, callTimeoutMs: etcdTimeoutMs }, call);
  let failure: unknown;
  for (const address of endpoints) {
    const endpoint = new Endpoint(address, calling);
    try {
      const success = layoutReads(space).map(readOf);
      const { cluster, pages } = await endpoint.call(transactionCall, { success }, { needsLeader: true });
      if (cluster === (managed?.cluster ?? cluster))
        return new UncheckedEtcd(endpoint, space, { hasBegun: stateOf(pages).cursor !== undefined, space: measure });
      throw new CopysetError('kv.unreachable', `etcd at ${address} belongs to another cluster than this node`);
    } catch (error) {
      endpoint.close();
      if (!isCopysetError(error, 'kv.unreachable', 'timeout')) throw error;
      failure = error;
    }
  }
  throw failure;
}

function stateOf(pages: readonly Page[]): State {
  if (!isUnchecked(pages)) throw changedMeanwhile();
  const [head, secret, cursor] = pages.map(({ records }) => records[0]);
  return { head: present(head, 'the head key').revision, secret, cursor };
}

type Opened = Required<Pick<UncheckedDatabase, 'hasBegun' | 'space'>>;

class UncheckedEtcd implements UncheckedDatabase {
  readonly hasBegun: boolean;
  readonly space: Opened['space'];
  readonly #endpoint: Endpoint;
  readonly #space: KeySpace;

  constructor(endpoint: Endpoint, space: KeySpace, opened: Opened) {
    this.#endpoint = endpoint;
    this.#space = space;
    this.hasBegun = opened.hasBegun;
    this.space = opened.space;
  }

  async range(query: RangeQuery, call: CallOptions = {}): Promise<RangeResult> {
    const { state, entries, more } = await this.#read(query, call);
    if (state.cursor !== undefined) throw changedMeanwhile();
    return { entries, more, revision: state.head };
  }

  async addChecksums(conversion: Conversion): Promise<void> {
    if (!this.hasBegun) await this.#begin(conversion);
    const space = this.#space;
    const { head, secret, cursor } = (await this.#read({ from: emptyBytes, limit: 1 }, conversion)).state;
    if (secret === undefined || cursor === undefined) throw changedMeanwhile();
    space.secret = verifiedValue(space.secretKey, secret.value);
    let [from, movedAt] = [verifiedValue(space.unchecked, cursor.value), cursor.revision];
    let [done, uncompactedBytes] = [0, 0];
    const send = (success: Transaction['success']) => this.#write({ head, movedAt }, success, conversion);
    for (let more = true; more;) {
      const page = await this.#read({ from, limit: recordsPerPage }, conversion);
      // The mark got its checksum in the transaction that created the cursor.
      for (const batch of batchesOf(page.entries.filter(({ revision }) => revision !== cursor.created))) {
        movedAt = await send(this.#withChecksums(batch));
        uncompactedBytes += batch.reduce((sum, entry) => sum + bytesOfEntry(entry), 0);
      }
      more = page.more;
      from = successor(page.entries.at(-1)?.key ?? from);
      done += page.entries.length;
      conversion.onProgress?.(done);
      if (uncompactedBytes < bytesPerTrim) continue;
      uncompactedBytes = 0;
      await this.#compact(movedAt, conversion);
    }
    // A comparison of the members reads their history too, which must not have values without checksums.
    const ended = await send([deleteOf(space.addresses), deleteOf(space.unchecked), ...cutLog(space)]);
    await this.#compact(ended, conversion);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#endpoint.close();
  }

  /** The first entries are the leases. Once they have changed, a process that was only paused cannot commit. */
  async #begin({ revision, mark, signal }: Conversion): Promise<void> {
    const space = this.#space;
    const { entries } = await this.#read({ from: emptyBytes, limit: batchLimits.records }, { signal });
    const [first = []] = batchesOf(entries.filter(({ key }) => mark === undefined || !equalBytes(key, mark.key)));
    space.secret = systemRandom.bytes(secretBytes);
    const marking = mark === undefined ? [] : [putOf(space.inside(mark.key), mark.value)];
    const success = [putOf(space.secretKey, space.secret), ...marking, ...this.#withChecksums(first)];
    await this.#write({ head: revision, movedAt: 0 }, success, { signal });
  }

  #withChecksums(put: readonly Entry[]): Transaction['success'] {
    const space = this.#space;
    const last = put.at(-1);
    return [
      ...put.map(({ key, value }) => putOf(space.inside(key), value)),
      ...boundaryEffects({ put }, space),
      putOf(space.unchecked, last === undefined ? emptyBytes : successor(last.key)),
    ];
  }

  async #read({ from, to, limit }: RangeQuery, { signal }: CallOptions) {
    const space = this.#space;
    const rangeEnd = to === undefined ? space.end : space.inside(to);
    const success = [...layoutReads(space), { key: space.inside(from), rangeEnd, limit: BigInt(limit) }].map(readOf);
    const { pages } = await this.#endpoint.call(transactionCall, { success }, { signal, needsLeader: true });
    const { records, more } = present(pages.at(-1), 'the answer to a read');
    return { state: stateOf(pages), entries: records.map((record) => space.entryOf(record)), more };
  }

  /** Every commit of an earlier release writes the head key, and every step of another node writes the cursor. */
  async #write(
    { head, movedAt }: { readonly head: Revision; readonly movedAt: Revision },
    success: Transaction['success'],
    { signal }: CallOptions,
  ): Promise<Revision> {
    const compare = [unchangedSince(this.#space.head, head), unchangedSince(this.#space.unchecked, movedAt)];
    const { succeeded, revision } = await this.#endpoint.call(transactionCall, { compare, success }, { signal });
    if (!succeeded) throw changedMeanwhile();
    return revision;
  }

  async #compact(revision: Revision, { signal }: CallOptions): Promise<void> {
    try {
      await this.#endpoint.call(generated(KV.method.compact), { revision: BigInt(revision) }, { signal });
    } catch (error) {
      if (!isCopysetError(error, 'kv.compacted')) throw error;
    }
  }
}

function* batchesOf(entries: readonly Entry[]): Generator<Entry[]> {
  let [batch, bytes]: [Entry[], number] = [[], 0];
  for (const entry of entries) {
    batch.push(entry);
    bytes += bytesOfEntry(entry);
    if (batch.length < batchLimits.records && bytes < batchLimits.bytes && entry !== entries.at(-1)) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
}
