/**
 * The edges of this site. They call the listener for other sites, but are not members of its group: they have their own
 * kind of key and their own methods (serve-edges.ts). docs/design/edges.md explains the design.
 */

import type { Forward } from '../../../api/s3/forwarded-request.ts';
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex, totalBytes, utf8 } from '../../../base/bytes.ts';
import { readValue } from '../../../base/config/value.ts';
import { CopysetError, throwIfBug, unlessNotFound } from '../../../base/errors.ts';
import { dayMs } from '../../../base/units.ts';
import type { EdgeGrant, EdgeService, EdgeStatus, NewEdge } from '../../../contracts/admin/edge-service.ts';
import { throwIfUnconfirmed } from '../../../contracts/admin/unconfirmed-sites.ts';
import { nodeName } from '../../../contracts/options/values.ts';
import { newId } from '../../../contracts/storage/ids.ts';
import { type Credentials, edgeOfKey, SecretBox } from '../../../store/access/credentials.ts';
import {
  additionKey,
  allEdges,
  type EdgeRecord,
  edgeCodec,
  edgeKey,
  edgeReportKey,
  isGranted,
  maxEdges,
} from '../../../store/catalog/records/attachment.ts';
import {
  asRead,
  collectRecords,
  deleteRange,
  isEmptyRange,
  readRecord,
  type Stored,
  scanRecords,
  transact,
  unchanged,
} from '../../../store/catalog/stored.ts';
import type { OtherCallers } from '../../sites/group/dependencies.ts';
import type { Caller } from '../../sites/group/wire/answer.ts';
import { type BlockMethod, maxEdgeRequestBytes, type Peer, type PeerMethod } from '../../sites/peers.ts';
import { refuseWhileStarting } from '../../sites/requests/forward.ts';
import { readerKeyOf, readerOf } from '../reader-key.ts';
import { machinesOf, readEdgeStatus, readReports } from './edge-status.ts';
import { findGrantable, grantOf, namesOf, refuseSuccessors } from './grants.ts';
import { findFleets, membersOf } from './member-records.ts';
import { edgeMethodPrefix } from './messages.ts';
import type { Roster } from './roster.ts';
import type { EdgeMethods, EdgesDependencies, Upstream } from './serve-edges.ts';
import { linkKeyOf, printToken } from './token.ts';
import { keepPins, type WarmedEdge, warmUp } from './warm-up.ts';

/** A removed edge that calls within this time is told to delete its data. */
const keepRemovedMs = 30 * dayMs;
const streamedNames = ['sync', 'forward'].map((name) => edgeMethodPrefix + name);
const blocksName = `${edgeMethodPrefix}blocks`;
const methodNames = [...streamedNames, blocksName];

export class Edges implements OtherCallers, Upstream {
  readonly deps: EdgesDependencies;
  readonly reportedMs = new Map<string, number>();
  readonly rosters = new Map<string, Roster>();
  readonly methods: readonly PeerMethod[];
  readonly blockMethods: readonly BlockMethod[];
  /** The server sets this when its S3 API has started. */
  s3: Forward = refuseWhileStarting;
  /** The callers by their TLS identity. */
  #callers = new Map<string, Caller>();
  /** The names of the edges by their id. */
  #names = new Map<string, string>();
  #hasSearchedForFleets = false;

  constructor(deps: EdgesDependencies) {
    this.deps = deps;
    // The code that answers edges is loaded when the first one calls.
    let loading: Promise<EdgeMethods> | undefined;
    const load = () => {
      loading ??= import('./serve-edges.ts').then(({ serveEdges }) => serveEdges(this));
      return loading;
    };
    const sentTo = ({ name: id }: Peer) => deps.sentToEdges?.with({ edge: this.#names.get(id) ?? id });
    this.methods = streamedNames.map((name) => ({
      name,
      maxRequestBytes: maxEdgeRequestBytes,
      async *answer(peer, ...call) {
        const method = (await load()).methods.find((each) => each.name === name);
        for await (const piece of method?.answer(peer, ...call) ?? []) {
          sentTo(peer)?.add(piece.byteLength);
          yield piece;
        }
      },
    }));
    const answer: BlockMethod['answer'] = async (peer, ...call) => {
      const pieces = await (await load()).blocks.answer(peer, ...call);
      sentTo(peer)?.add(totalBytes(pieces));
      return pieces;
    };
    this.blockMethods = [{ name: blocksName, answer }];
  }

  async refresh(options: CallOptions): Promise<boolean> {
    const edges = (await this.#readAll(options)).filter((edge) => !this.#isForgotten(edge));
    const known = new Map(this.#callers.values().map((caller) => [caller.peer.name, caller]));
    const entryOf = (edge: EdgeRecord): [string, Caller][] => {
      const peer = { name: edge.id, number: 0 };
      const isNew = !known.has(edge.id) && this.#box.canDecrypt(edge.id, edge.encryptedSecret);
      const key = isNew ? linkKeyOf(this.open(edge)).key : known.get(edge.id)?.key;
      const isEdge = edge.removedAtMs === undefined;
      const machines = this.rosters.get(edge.id)?.list?.members.length;
      const caller = { peer, team: `edge:${edge.name}`, onlyMethods: methodNames, isEdge, machines };
      return key === undefined ? [] : [[`edge-${edge.id}`, { ...caller, key }]];
    };
    this.#callers = new Map(edges.flatMap(entryOf));
    this.#names = new Map(edges.map(({ id, name }) => [id, name]));
    await this.#dropFormerMembers(edges, options).catch(throwIfBug);
    return edges.length > 0;
  }

  async mayHaveAny(options: CallOptions): Promise<boolean> {
    return !(await isEmptyRange(this.deps.context.kv, allEdges, options));
  }

  /** Deletes the members of the edges that were removed or taken over, also before this process started. */
  async #dropFormerMembers(edges: readonly EdgeRecord[], options: CallOptions): Promise<void> {
    const { kv } = this.deps.context;
    const active = new Set(edges.filter(({ removedAtMs }) => removedAtMs === undefined).map(({ id }) => id));
    const earlier = this.#hasSearchedForFleets ? [] : await findFleets(kv, options);
    for (const id of [...earlier, ...this.rosters.keys()].filter((each) => !active.has(each))) {
      // The edge may have been added after the list was read.
      const stored = await readRecord(kv, edgeCodec, edgeKey(id), options);
      if (stored !== undefined && stored.record.removedAtMs === undefined) continue;
      await deleteRange(kv, membersOf(id), [asRead(edgeKey(id), stored)], options);
      this.rosters.delete(id);
    }
    this.#hasSearchedForFleets = true;
  }

  findCaller(identity: string): Caller | undefined {
    return this.#callers.get(identity);
  }

  /** Reads the record of the edge that has called. Members of the group have a number, and are refused. */
  async find({ name, number }: Peer, options: CallOptions): Promise<EdgeRecord> {
    await this.deps.whenCurrent(options);
    const edge = number === 0 ? await readRecord(this.deps.context.kv, edgeCodec, edgeKey(name), options) : undefined;
    if (edge !== undefined) return edge.record;
    throw new CopysetError('site.refused', 'The caller is not an edge of this site');
  }

  /** Decrypts the secret of an edge. */
  open({ id, name, encryptedSecret }: EdgeRecord) {
    return { id, name, secret: this.#box.decrypt(id, encryptedSecret) };
  }

  /** The access keys of the edges. Only the S3 API for their forwarded requests may know them. */
  readonly credentials: Credentials = {
    find: async (accessKeyId, options) => {
      const id = edgeOfKey(accessKeyId);
      const edge = id && (await readRecord(this.deps.context.kv, edgeCodec, edgeKey(id), options))?.record;
      if (!edge || edge.removedAtMs !== undefined) return undefined;
      return readerOf(this.open(edge), this.deps.account.current.accountId);
    },
  };

  async status(options: CallOptions): Promise<EdgeStatus[]> {
    const { context, clock } = this.deps;
    const edges = (await this.#readAll(options)).filter(({ removedAtMs }) => removedAtMs === undefined);
    if (edges.length === 0) return [];
    const bucketsByName = new Map((await context.buckets.all(options)).map((bucket) => [bucket.name, bucket]));
    const describe = (edge: EdgeRecord) =>
      readEdgeStatus(context.kv, edge, { nowMs: clock.wallMs(), bucketsByName }, options);
    return Promise.all(edges.sort((left, right) => left.name.localeCompare(right.name)).map(describe));
  }

  readonly service: EdgeService = {
    addEdge: (grant, options = {}) => this.#add(grant, options),
    setEdge: async ({ name, buckets: given, force }, options = {}) => {
      const { kv, random } = this.deps.context;
      const wanted = await findGrantable(kv, given, options);
      const change = (edge: EdgeRecord) => {
        if (force !== true) refuseSuccessors(edge, wanted);
        const staying = namesOf(wanted.filter((bucket) => isGranted(edge.buckets, bucket)));
        return { buckets: wanted.map(grantOf), ...keepPins(edge, (pin) => staying.includes(pin.bucket), random) };
      };
      return this.#change(name, change, options);
    },
    removeEdge: ({ name }, options = {}) => this.#remove(name, options),
    warmEdgeFromSite: (input, options = {}) => warmUp(this.#warmed(input.name, options), input, options),
    statusAtEdge: async () => refuseAsStore(),
    warmEdge: refuseAsStore,
  };

  async #add({ name, buckets: given }: EdgeGrant, options: CallOptions): Promise<NewEdge> {
    const { context, clock } = this.deps;
    const { kv, random } = context;
    readValue(nodeName, name, 'the name of an edge');
    const buckets = (await findGrantable(kv, given, options)).map(grantOf);
    const id = newId<string>(random);
    const secret = hex(random.bytes(32));
    const encryptedSecret = this.#box.encrypt(id, secret, random);
    const value = edgeCodec.encode({ id, name, buckets, encryptedSecret, createdAtMs: Math.floor(clock.wallMs()) });
    const attempt = async () => {
      const before = await kv.get(additionKey, options);
      const all = await this.#readAll(options);
      const active = all.filter(({ removedAtMs }) => removedAtMs === undefined);
      if (active.some((edge) => edge.name === name))
        throw new CopysetError('already_exists', `Edge ${name} exists. For a new token, remove it and add it again`);
      if (active.length >= maxEdges)
        throw new CopysetError('request.too_large', `A site has at most ${maxEdges} edges`);
      const forgotten = all.filter((edge) => this.#isForgotten(edge)).slice(0, 16);
      for (const edge of forgotten) await deleteRange(kv, membersOf(edge.id), [], options);
      const commit = {
        expect: [asRead(additionKey, before && { ...before, record: undefined })],
        put: [
          { key: edgeKey(id), value },
          { key: additionKey, value: utf8(id) },
        ],
        delete: forgotten.flatMap((edge) => [edgeKey(edge.id), edgeReportKey(edge.id)]),
      };
      return { commit, value: undefined };
    };
    await transact(kv, attempt, options);
    const addresses = await this.deps.listen(options).catch(async (error: unknown) => {
      // Nobody has the token, so the name is free again.
      await kv.commit({ delete: [edgeKey(id)] });
      throw error;
    });
    const token = { id, name, secret, addresses };
    return { name, buckets: namesOf(buckets), addresses, token: printToken(token), ...readerKeyOf(token) };
  }

  async #remove(name: string, options: CallOptions): Promise<EdgeGrant> {
    const { clock, findUnconfirmed } = this.deps;
    const removal = this.#change(name, () => ({ removedAtMs: Math.floor(clock.wallMs()), pins: undefined }), options);
    // A repetition finds no such edge, but must still report who has not heard of its removal.
    await removal.catch(unlessNotFound);
    const [latest] = (await this.#readAll(options))
      .filter((edge) => edge.name === name && edge.removedAtMs !== undefined)
      .sort((left, right) => (right.removedAtMs ?? 0) - (left.removedAtMs ?? 0));
    if (latest !== undefined) throwIfUnconfirmed(await findUnconfirmed(latest.id, options), `edge ${name}`);
    return await removal;
  }

  async #change(
    name: string,
    change: (edge: EdgeRecord) => Partial<EdgeRecord>,
    options: CallOptions,
  ): Promise<EdgeGrant> {
    const { kv } = this.deps.context;
    const attempt = async () => {
      const stored = await this.#findByName(name, options);
      const record = { ...stored.record, ...change(stored.record) };
      const put = [{ key: stored.key, value: edgeCodec.encode(record) }];
      return { commit: { expect: [unchanged(stored)], put }, value: { name, buckets: namesOf(record.buckets) } };
    };
    const grant = await transact(kv, attempt, options);
    await this.refresh(options);
    return grant;
  }

  async #findByName(name: string, options: CallOptions): Promise<Stored<EdgeRecord>> {
    for await (const stored of scanRecords(this.deps.context.kv, edgeCodec, allEdges, options))
      if (stored.record.name === name && stored.record.removedAtMs === undefined) return stored;
    throw new CopysetError('not_found', `There is no edge ${name}; \`copyset edge ls\` shows the names`);
  }

  #warmed(name: string, options: CallOptions): WarmedEdge {
    const { context, clock } = this.deps;
    const { kv, random } = context;
    return {
      kv,
      clock,
      random,
      read: async () => (await this.#findByName(name, options)).record,
      change: (change) => this.#change(name, change, options),
      readMachines: async ({ id }) => machinesOf(name, await readReports(kv, id, options), clock.wallMs()),
    };
  }

  get #box(): SecretBox {
    return new SecretBox({ dataKey: this.deps.dataKey, rootSecret: this.deps.account.current.key.secretAccessKey });
  }

  #isForgotten({ removedAtMs }: EdgeRecord): boolean {
    return removedAtMs !== undefined && this.deps.clock.wallMs() - removedAtMs > keepRemovedMs;
  }

  #readAll(options: CallOptions): Promise<EdgeRecord[]> {
    return collectRecords(this.deps.context.kv, edgeCodec, allEdges, options);
  }
}

function refuseAsStore(): never {
  throw new CopysetError('precondition_failed', 'This server is a store, not an edge');
}
