/**
 * Keeps the edge's list of objects equal to the upstream's. Once a second:
 *
 * 1. The edge sends its position in the upstream's change log. While it scans a bucket, it also asks for the next page.
 * 2. The upstream answers with the settings of the edge's buckets, the page, and the changes after the position.
 * 3. The edge commits all that together with the new position. A page replaces its range of keys.
 *
 * An edge has nothing that the upstream lacks, so unlike a replica it needs no tombstones and never has to rejoin. It
 * scans a bucket that is new, and all buckets if the upstream no longer knows its position. It goes on serving during
 * any scan but the first, and its view counts as old until the scan ends.
 */
import { type CallOptions, raceAbort } from '../../base/async/abort.ts';
import { compareBytes, equalBytes, hex, successor } from '../../base/bytes.ts';
import type { Clock } from '../../base/clock.ts';
import { type CopysetError, toCopysetError } from '../../base/errors.ts';
import type { BackgroundJob, JobRunner, RoundControl } from '../../base/jobs/runner.ts';
import { MiB } from '../../base/units.ts';
import type { BucketId } from '../../contracts/storage/ids.ts';
import {
  bytesField,
  defineRecord,
  flagField,
  idField,
  keyOf,
  listField,
  optional,
  type RecordOf,
  recordField,
  required,
  textField,
  textKey,
  uintField,
} from '../../store/catalog/codec.ts';
import { bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { versionsIn } from '../../store/catalog/records/version.ts';
import { deleteRange, readRecord } from '../../store/catalog/stored.ts';
import { commonLimits, type Kv, type KvLimits } from '../../store/kv/kv.ts';
import { rangeAfter } from '../sites/link/serve-links.ts';
import { ask } from '../sites/peers.ts';
import { ageOfView, type ServedView } from './served-view.ts';
import {
  changePositionField,
  type GrantedBucket,
  type SyncAnswer,
  type SyncRequest,
  syncEdge,
  type VersionEntry,
} from './site/messages.ts';
import type { EdgeReport } from './site/reports.ts';
import { type Upstream, upstreamName } from './upstream.ts';

/** The edge's catalog commits a whole answer at once. */
export const viewLimits: KvLimits = { ...commonLimits, maxOpsPerCommit: 200_000, maxCommitBytes: 64 * MiB };

const bucketFields = {
  id: required(1, idField<BucketId>()),
  name: required(2, textField),
  /** The edge has every change from before this time of its own clock. It is missing until the first scan ends. */
  viewAtMs: optional(3, uintField),
  isScanning: required(4, flagField),
  scanAfter: optional(5, bytesField),
  /** The upstream's own copy is incomplete, so the scan must wait. */
  isPaused: required(6, flagField),
  readsLatest: required(7, flagField),
};

const stateFields = {
  /** The id of the token with which the position was reached. */
  edgeId: required(1, idField<string>()),
  position: optional(2, changePositionField),
  accountId: required(3, textField),
  addresses: required(4, listField(textField)),
  isRemoved: required(5, flagField),
  buckets: required(6, listField(recordField(defineRecord('bucket of an edge', 1, bucketFields)))),
  /** The edge no longer has these buckets, but may still have versions of them. */
  dropped: required(7, listField(idField<BucketId>())),
  /** The next two fields are those of the last answer. */
  otherSites: optional(8, listField(textField)),
  moves: optional(9, uintField),
};

type BucketView = RecordOf<typeof bucketFields>;
type State = RecordOf<typeof stateFields>;
const stateCodec = defineRecord('view of an edge', 1, stateFields);
const stateKey = keyOf('edge', textKey('v'));

const pauseMs = 1_000;
/** An upstream that has not confirmed a call within this time counts as down. */
const reachMs = 5_000;
/** While nothing changes, the time of the view is stored only this often. */
const storeEveryMs = 10_000;
const maxDeletesPerPage = 10_000;

export type ViewOptions = {
  readonly kv: Kv;
  readonly edgeId: string;
  readonly upstream: Upstream;
  readonly clock: Clock;
  readonly runner: JobRunner;
};

export type ViewListener = {
  readonly report: () => Omit<EdgeReport, 'viewAgeMs' | 'atMs'>;
  /** Returns further fields for the next call. */
  readonly request?: () => Partial<SyncRequest>;
  /** It is called with each answer, before the view stores it. */
  readonly onAnswer?: (answer: SyncAnswer) => Promise<void>;
  /** It is called with the versions that the view has just stored or removed. */
  readonly onVersions?: (entries: readonly VersionEntry[]) => void;
  /** It is called with the catalog keys of the versions that have changed, or with none if any may have. */
  readonly onChanges: (keys?: readonly Uint8Array[]) => void;
  readonly onRemoved: () => Promise<void>;
};

export class View {
  /** Why the last answer could not be stored. */
  failure: CopysetError | undefined;
  /** It is called after each answer, before `catchUp` resolves. */
  onServed: (served: ServedView) => void = () => undefined;
  readonly #options: ViewOptions;
  #state: State;
  #settings = '';
  #isErased = false;
  #storedAtMs = Number.NEGATIVE_INFINITY;
  #job: BackgroundJob | undefined;
  /** The callers of `catchUp` that wait for the next call, by their bucket. */
  readonly #next = new Map<string | undefined, PromiseWithResolvers<void>>();
  /** Whether the last answer had all changes up to the time of its call. */
  #hasAllChanges = false;
  /** No view is newer than this time of the monotonic clock, whatever happens to the wall clock. */
  #answeredAtMs: number;

  private constructor(options: ViewOptions, state: State) {
    this.#options = options;
    this.#state = state;
    options.upstream.named = state;
    this.#answeredAtMs = options.clock.monotonicMs();
  }

  /** With a new token, the edge keeps its view until it has scanned the new upstream. */
  static async open(options: ViewOptions): Promise<View> {
    const { edgeId } = options;
    const stored = (await readRecord(options.kv, stateCodec, stateKey))?.record;
    const fresh = { edgeId, position: undefined, addresses: [], otherSites: [], moves: 0, isRemoved: false };
    const state = { accountId: '', buckets: [], dropped: [], ...stored, ...fresh };
    return new View(options, stored?.edgeId === edgeId ? stored : state);
  }

  start(listener: ViewListener): void {
    this.#job = this.#options.runner.every(
      'follower of the upstream',
      { on: 'every-node', withOldCatalog: 'run', pauseMs, isUrgent: true, hasOwnIssue: true },
      (call, control) => this.#round(listener, call, control),
    );
  }

  async stop(): Promise<void> {
    await this.#job?.stop();
  }

  get served(): ServedView {
    const { accountId, buckets } = this.#state;
    const times = buckets.flatMap(({ name, viewAtMs, readsLatest }) =>
      viewAtMs === undefined || readsLatest ? [] : [[name, viewAtMs] as const],
    );
    return { accountId, viewAtMs: new Map(times), answeredAtMs: this.#answeredAtMs };
  }

  get isRemoved(): boolean {
    return this.#state.isRemoved;
  }

  buckets(): { readonly name: string; readonly viewAgeMs: number | undefined }[] {
    return this.#state.buckets.map((bucket) => ({ name: bucket.name, viewAgeMs: this.#ageOf(bucket) }));
  }

  nameOf(bucket: BucketId): string | undefined {
    return this.#state.buckets.find(({ id }) => id === bucket)?.name;
  }

  /** Returns undefined if the requests for this bucket must be forwarded. */
  ageMsOf(name: string): number | undefined {
    const bucket = this.#state.buckets.find((each) => each.name === name);
    return bucket === undefined || bucket.readsLatest ? undefined : this.#ageOf(bucket);
  }

  /**
   * Resolves when the edge has what the upstream had at the time of the call, and its scans have ended. With a bucket,
   * it resolves as soon as the edge serves nothing older from that bucket.
   */
  catchUp({ signal, bucket }: CallOptions & { readonly bucket?: string | undefined } = {}): Promise<void> {
    if (bucket !== undefined && !this.#state.buckets.some(({ name }) => name === bucket)) return Promise.resolve();
    const { promise } = this.#next.getOrInsertComputed(bucket, () => Promise.withResolvers<void>());
    promise.catch(() => undefined);
    this.#job?.wake();
    return raceAbort(promise, signal);
  }

  #ageOf({ viewAtMs }: BucketView): number | undefined {
    return ageOfView(viewAtMs, this.#answeredAtMs, this.#options.clock);
  }

  async #round(listener: ViewListener, options: CallOptions, { noteProgress }: RoundControl): Promise<void> {
    const waiting = new Map<PromiseWithResolvers<void>, string | undefined>();
    try {
      for (let hasMore = true; hasMore;) {
        for (const [bucket, waiter] of this.#next) waiting.set(waiter, bucket);
        this.#next.clear();
        await this.#deleteDropped(listener, options);
        hasMore = await this.#step(listener, options);
        noteProgress();
        for (const [waiter, bucket] of waiting) {
          if (hasMore && (bucket === undefined || this.#mayServeOld(bucket))) continue;
          waiter.resolve();
          waiting.delete(waiter);
        }
      }
    } catch (error) {
      for (const waiter of waiting.keys()) waiter.reject(error);
      throw error;
    }
  }

  /** Whether the bucket may lack changes from before the last call. During its first scan, it is not served at all. */
  #mayServeOld(name: string): boolean {
    const bucket = this.#state.buckets.find((each) => each.name === name);
    return bucket?.viewAtMs !== undefined && (bucket.isScanning || !this.#hasAllChanges);
  }

  /** Makes one call. Resolves with whether there is more to do. */
  async #step(listener: ViewListener, options: CallOptions): Promise<boolean> {
    const { upstream, clock } = this.#options;
    const before = this.#state;
    if (before.isRemoved) return false;
    const scanned = before.buckets.find(mustScan);
    const ages = this.buckets().map(({ viewAgeMs }) => viewAgeMs ?? Number.NaN);
    const viewAgeMs = before.position === undefined || ages.includes(Number.NaN) ? undefined : Math.max(0, ...ages);
    const report = { ...listener.report(), viewAgeMs, atMs: 0 };
    const { position: after, moves } = before;
    const request = {
      ...listener.request?.(),
      after,
      scanBucket: scanned?.id,
      scanAfter: scanned?.scanAfter,
      report,
      moves,
    };
    const askedAtMs = clock.wallMs();
    const to = { peers: upstream.peers, site: upstreamName };
    const answer = await ask(to, syncEdge, request, { ...options, reachMs }).catch((error: unknown) => {
      upstream.noteFailure(toCopysetError(error));
      throw error;
    });
    upstream.noteAnswer();
    try {
      await listener.onAnswer?.(answer);
      await this.#apply(answer, { scanned, askedAtMs, listener }, options);
      this.failure = undefined;
    } catch (error) {
      this.failure = toCopysetError(error);
      throw error;
    }
    const { buckets, dropped } = this.#state;
    return answer.hasMore || buckets.some(mustScan) || dropped.length > 0 || answer.isRemoved;
  }

  async #apply(answer: SyncAnswer, { scanned, askedAtMs, listener }: Asked, options: CallOptions): Promise<void> {
    const { kv, clock, upstream } = this.#options;
    const before = this.#state;
    const page = scanned && answer.page && (await this.#planPage(scanned, answer, options));
    const buckets = answer.buckets.map((granted) => {
      const known = before.buckets.find(({ id }) => id === granted.record.id);
      const scan = known === scanned && page !== undefined ? page.scan : {};
      return nextView(known && { ...known, ...scan }, granted, { ...answer, askedAtMs });
    });
    const gone = before.buckets.filter(({ id }) => !buckets.some((bucket) => bucket.id === id));
    const { position, accountId, addresses, otherSites, moves, isRemoved } = answer;
    const dropped = gone.map(({ id }) => id);
    const state = { ...before, position, accountId, addresses, otherSites, moves, isRemoved, buckets, dropped };
    const records = answer.buckets.map(({ record }) => ({
      key: bucketKey(record.name),
      value: bucketCodec.encode(record),
    }));
    const settings = [moves, ...addresses, ...records.map(({ value }) => hex(value))].join();
    const versions = [...(page?.entries ?? []), ...answer.changes];
    const isIdle = versions.length === 0 && !page && !answer.hasMore && !isRemoved && settings === this.#settings;
    if (!isIdle || clock.monotonicMs() - this.#storedAtMs > storeEveryMs) {
      const removed = gone.map(({ name }) => ({ key: bucketKey(name) }));
      await commitLatest(kv, [...removed, ...records, ...versions, { key: stateKey, value: stateCodec.encode(state) }]);
      this.#settings = settings;
      this.#storedAtMs = clock.monotonicMs();
    }
    this.#state = state;
    upstream.named = state;
    this.#hasAllChanges = !answer.hasMore;
    this.#answeredAtMs = clock.monotonicMs();
    this.onServed(this.served);
    listener.onVersions?.(versions);
    if (versions.length > 0) listener.onChanges(versions.map(({ key }) => key));
  }

  /** Returns the page with the deletes that make its range equal to it. A very long range takes several pages. */
  async #planPage({ id, scanAfter }: BucketView, { page = [], isLastPage }: SyncAnswer, options: CallOptions) {
    const rest = rangeAfter(versionsIn(id), scanAfter);
    const pageEnd = isLastPage === true ? undefined : page.at(-1)?.key;
    const range = { from: rest.from, to: pageEnd === undefined ? rest.to : successor(pageEnd) };
    const own = await this.#options.kv.range({ ...range, limit: maxDeletesPerPage }, options);
    const end = own.more ? own.entries.at(-1)?.key : pageEnd;
    const taken = page.filter(({ key }) => end === undefined || compareBytes(key, end) <= 0);
    const stored = new Map(own.entries.map(({ key, value }) => [hex(key), { key, value }]));
    const changed = taken.filter(({ key, value = new Uint8Array() }) => {
      const known = stored.get(hex(key));
      stored.delete(hex(key));
      return known === undefined || !equalBytes(known.value, value);
    });
    const entries: VersionEntry[] = [...stored.values().map(({ key }) => ({ key })), ...changed];
    return { entries, scan: { isScanning: end !== undefined, scanAfter: end } };
  }

  async #deleteDropped(listener: ViewListener, options: CallOptions): Promise<void> {
    const { kv } = this.#options;
    const { dropped, isRemoved } = this.#state;
    if (dropped.length === 0 && isRemoved === this.#isErased) return;
    for (const id of dropped) await deleteRange(kv, versionsIn(id), [], options);
    listener.onChanges();
    if (isRemoved) await listener.onRemoved();
    const state = { ...this.#state, dropped: [] };
    await commitLatest(kv, [{ key: stateKey, value: stateCodec.encode(state) }]);
    this.#state = state;
    this.#isErased = isRemoved;
  }
}

type Asked = { readonly scanned: BucketView | undefined; readonly askedAtMs: number; readonly listener: ViewListener };

function mustScan({ isScanning, isPaused }: BucketView): boolean {
  return isScanning && !isPaused;
}

function nextView(
  known: BucketView | undefined,
  { record: { id, name }, behindMs, readsLatest }: GrantedBucket,
  { needsScan, hasMore, askedAtMs }: SyncAnswer & Pick<Asked, 'askedAtMs'>,
): BucketView {
  const view = { ...known, id, name, readsLatest, isPaused: behindMs === undefined };
  if (known === undefined || needsScan || behindMs === undefined)
    return { ...view, isScanning: true, scanAfter: undefined };
  const { isScanning } = known;
  const viewAtMs = isScanning || hasMore ? known.viewAtMs : Math.max(0, Math.floor(askedAtMs - behindMs));
  return { ...view, isScanning, viewAtMs };
}

/** Commits the last entry for each key. It takes no signal, because the caller must know the outcome. */
async function commitLatest(kv: Kv, entries: readonly VersionEntry[]): Promise<void> {
  const latest = [...new Map(entries.map((entry) => [hex(entry.key), entry])).values()];
  const put = latest.flatMap(({ key, value }) => (value === undefined ? [] : [{ key, value }]));
  const result = await kv.commit({ put, delete: latest.filter(({ value }) => !value).map(({ key }) => key) });
  // Nobody reads the change log of an edge.
  if (result.committed) await kv.trim(result.revision);
}
