/**
 * Calls etcd's KV and Watch services on one endpoint at a time. If that endpoint does not answer, the next call uses
 * the next one; the caller decides whether to retry. A connection is used only after it has been shown to lead to the
 * store's own cluster (own-cluster.ts).
 *
 * If a call takes long and another member is clearly faster, later calls go to that member. Calls that were sent are
 * neither cancelled nor repeated, so the move cannot make the outcome of a commit unknown, or apply it twice.
 */
import type { DescMessage, MessageInitShape } from '@bufbuild/protobuf';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { RangeResult } from '../kv.ts';
import type { DatabaseMembers } from '../members.ts';
import { type Call, type Endpoint, generated, type HistoryRequest } from './endpoint.ts';
import { Cluster, KV, type WatchResponse } from './generated/rpc_pb.js';
import { decodeRange, decodeRanges } from './ranges.ts';
import { Survey, type SurveyOptions } from './survey.ts';

/** An endpoint, and the number of its connection that was checked. */
type Checked = { readonly endpoint: Endpoint; readonly connection: number };

/** A call that takes longer starts a comparison of the members. This must be a small part of a node's lease. */
const slowCallMs = 200;
/** The pause after a comparison, which keeps its cost low while the whole cluster is slow. */
const comparisonPauseMs = 1_000;

export class EtcdClient {
  readonly options: SurveyOptions;
  readonly #survey: Survey;
  /** The address of the endpoint to use. The first one applies if this one is not among the endpoints. */
  #current = '';
  #checked: Checked | undefined;
  #checking: Promise<Checked> | undefined;
  /** No call is timed before this time. Only one is timed at once, which saves a timer for each of the others. */
  #nextTimingMs = Number.NEGATIVE_INFINITY;

  constructor(options: SurveyOptions) {
    if (options.endpoints.length === 0) throw new CopysetError('request.invalid', 'no etcd endpoint is given');
    this.options = options;
    this.#survey = new Survey(options);
  }

  /** The `host:port` of each member that calls may go to now. */
  get endpoints(): readonly string[] {
    return this.#survey.addresses;
  }

  range(request: MessageInitShape<typeof KV.method.range.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.range), request, options);
  }

  txn(request: MessageInitShape<typeof KV.method.txn.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.txn), request, options);
  }

  /** Reads ranges from one revision, with one call. `keyOf` converts the keys. */
  async readRanges(
    requests: readonly MessageInitShape<typeof KV.method.range.input>[],
    keyOf: (etcdKey: Uint8Array) => Uint8Array,
  ): Promise<readonly RangeResult[]> {
    const [first] = requests;
    if (requests.length === 1 && first !== undefined)
      return [await this.#call({ method: KV.method.range, decode: (bytes) => decodeRange(bytes, keyOf) }, first)];
    const success = requests.map((value) => ({ request: { case: 'requestRange' as const, value } }));
    const decode = (bytes: Uint8Array) => decodeRanges(bytes, keyOf);
    const ranges = await this.#call({ method: KV.method.txn, decode }, { success });
    if (ranges.length !== requests.length) throw new CopysetError('bug', 'etcd answered a read with something else');
    return ranges;
  }

  compact(request: MessageInitShape<typeof KV.method.compact.input>, options?: CallOptions) {
    return this.#call(generated(KV.method.compact), request, options);
  }

  /** Yields past events from one watch, which may take longer than the call timeout. */
  async *history(request: HistoryRequest, options: CallOptions = {}): AsyncGenerator<WatchResponse> {
    const checked = this.#connected() ?? (await this.#connect(options));
    try {
      for await (const response of checked.endpoint.history(request, options)) {
        refuseOtherConnection(checked);
        yield response;
      }
    } catch (error) {
      this.#leave(checked.endpoint.address, error);
      throw error;
    }
  }

  /** Asks all members of the cluster, and all endpoints, for their state. */
  members(): Promise<DatabaseMembers> {
    return this.#survey.members();
  }

  async voters(options: CallOptions): Promise<string[]> {
    const { members } = await this.#call(generated(Cluster.method.memberList), {}, options);
    const urls = members.flatMap(({ isLearner, clientURLs }) => (isLearner ? [] : clientURLs));
    return urls.map((url) => url.replace(/^\w+:\/\//, '')).toSorted();
  }

  close(): void {
    this.#checked = undefined;
    this.#survey.close();
  }

  async #call<I extends DescMessage, Answer>(
    call: Call<I, Answer>,
    request: MessageInitShape<I>,
    options: CallOptions = {},
  ): Promise<Answer> {
    const checked = this.#connected() ?? (await this.#connect(options));
    try {
      const answering = checked.endpoint.call(call, request, options);
      if (this.options.clock.monotonicMs() >= this.#nextTimingMs) void this.#leaveIfSlow(checked, answering);
      const answer = await answering;
      refuseOtherConnection(checked);
      return answer;
    } catch (error) {
      this.#leave(checked.endpoint.address, error);
      throw error;
    }
  }

  /** Returns the connection that was checked, if it still exists. */
  #connected(): Checked | undefined {
    const checked = this.#checked;
    if (!this.endpoints.includes(this.#current)) return undefined;
    return checked?.endpoint.isConnected && checked.endpoint.connections === checked.connection ? checked : undefined;
  }

  /** Concurrent calls share one check. */
  #connect({ signal }: CallOptions): Promise<Checked> {
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    return raceAbort(this.#checking, signal);
  }

  async #check(): Promise<Checked> {
    const { endpoints } = this;
    if (!endpoints.includes(this.#current)) this.#current = endpoints[0] as string;
    const wanted = this.#current;
    this.#checked = undefined;
    try {
      return this.#use(await this.#survey.ownMember(wanted));
    } catch (error) {
      this.#leave(wanted, error);
      throw error;
    }
  }

  #use({ address, connection }: { readonly address: string; readonly connection: number }): Checked {
    this.#current = address;
    this.#checked = { endpoint: this.#survey.endpoint(address), connection };
    return this.#checked;
  }

  /** Switches to a faster member, if the call is slow and there is one. */
  async #leaveIfSlow(checked: Checked, call: Promise<unknown>): Promise<void> {
    const { clock } = this.options;
    if (this.endpoints.length === 1) return;
    this.#nextTimingMs = Number.POSITIVE_INFINITY;
    const isFast = await settlesWithin(call, slowCallMs, { clock });
    const faster = isFast ? undefined : await this.#survey.fasterMember(checked.endpoint.address);
    if (faster !== undefined && this.#checked === checked) this.#use(faster);
    this.#nextTimingMs = clock.monotonicMs() + (isFast ? 0 : comparisonPauseMs);
  }

  /** Switches to the next endpoint if the error shows that the current one does not answer. */
  #leave(address: string, error: unknown): void {
    const { endpoints } = this;
    if (!isCopysetError(error, 'kv.unreachable', 'timeout') || address !== this.#current) return;
    this.#current = endpoints[(endpoints.indexOf(address) + 1) % endpoints.length] as string;
    this.#checked = undefined;
  }
}

/** gRPC connects again by itself, so an answer can come from a process that was not checked. */
function refuseOtherConnection({ endpoint, connection }: Checked): void {
  if (endpoint.connections !== connection)
    throw new CopysetError('kv.unreachable', `the connection to etcd at ${endpoint.address} was lost`);
}

/** Turns a timeout or a lost connection into `kv.unknown_outcome`, because the commit may have been applied. */
export function commitError(error: unknown): unknown {
  if (!isCopysetError(error, 'kv.unreachable', 'timeout')) return error;
  return new CopysetError('kv.unknown_outcome', error.message, { cause: error });
}
