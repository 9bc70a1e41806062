/** Connects the parts of an edge. docs/design/edges.md explains the design. */

import type { Forward } from '../../api/s3/forwarded-request.ts';
import { present } from '../../base/assert.ts';
import type { CallOptions } from '../../base/async/abort.ts';
import { deadline, settlesWithin } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { Jobs } from '../../base/jobs/jobs.ts';
import type { JobRunner } from '../../base/jobs/runner.ts';
import { counted } from '../../base/text/counted.ts';
import type { EdgeService, StatusAtEdge } from '../../contracts/admin/edge-service.ts';
import { jobIssues } from '../../contracts/admin/failing-jobs.ts';
import { type Issue, issue, messagesOf } from '../../contracts/admin/issues.ts';
import type { Disk } from '../../store/disk/disk.ts';
import { BlockCache } from '../../store/disk-cache/block-cache.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { Downloader } from '../sites/blocks/download.ts';
import { WindowMemory } from '../sites/blocks/window.ts';
import { forwardToHomes } from '../sites/requests/forward.ts';
import { EdgeBases } from './bases.ts';
import { edgeServices } from './edge-store.ts';
import { Fetcher } from './fetcher.ts';
import { memberHandlers } from './fleet/handlers.ts';
import { type MemberSettings, Membership, refuseFormerMember } from './fleet/membership.ts';
import { forwardPermits, forwardWithPermits } from './forward-permits.ts';
import { Pins } from './pins.ts';
import { Upstream, type UpstreamOptions, upstreamName } from './upstream.ts';
import { View } from './view.ts';

export type EdgeOptions = UpstreamOptions & {
  readonly runner: JobRunner;
  /** The catalog must have the limits in `viewLimits`. The block store is not used. */
  readonly context: ObjectContext;
  readonly home: Disk;
  readonly blocksDisk: Disk;
  readonly budgetBytes: number;
  /** A quarter of this is for the blocks that arrive from the upstream. */
  readonly memoryBytes: number;
  /** How long verified data is sent without another check. */
  readonly verifiedForMs: number;
  /** An older view serves no anonymous request. */
  readonly publicMaxAgeMs: number;
  /** With these settings, the edge is a member of a fleet. */
  readonly member?: MemberSettings | undefined;
};

export type Edge = Pick<EdgeService, 'warmEdge'> & {
  readonly services: ReturnType<typeof edgeServices>;
  readonly view: Pick<View, 'served' | 'onServed'>;
  status(): Omit<StatusAtEdge, 'version' | 'endpoint' | 'metrics' | 'front'>;
  readonly evictedBytes: () => number;
};

/** A start waits this long for the upstream, so that an edge that was removed or has an old view serves nothing old. */
const startWaitMs = 3_000;
const saveOrderEveryMs = 5 * 60_000;
/** `status` reports a view that is older than this, although the upstream answers. */
const oldViewMs = 5 * 60_000;

type Dependencies = Pick<EdgeOptions, 'token' | 'runner' | 'publicMaxAgeMs'> & {
  readonly fetcher: Fetcher;
  readonly view: View;
  readonly pins: Pins;
  readonly membership: Membership | undefined;
};

/** Disposing the stack stops the edge. */
export async function openEdge(stack: AsyncDisposableStack, options: EdgeOptions): Promise<Edge> {
  const { context, clock, log, runner, token, budgetBytes } = options;
  const { kv, blockMemory: memory } = context;
  if (options.member === undefined) await refuseFormerMember(options);
  const cache = await BlockCache.open({
    disk: options.blocksDisk,
    clock,
    budgetBytes,
    memory,
    verifiedForMs: options.verifiedForMs,
    log,
  });
  stack.defer(() => cache.close());
  const upstream = stack.adopt(new Upstream({ ...options, blockMemory: memory }), (each) => each.close());
  const membership = options.member && (await Membership.open({ ...options, ...options.member, cache, memory }));
  stack.defer(() => membership?.close());
  const stopping = new AbortController();
  const nodes = present(context.nodes, 'the cache of manifests');
  const view = await View.open({ kv, edgeId: token.id, upstream, clock, runner });
  const downloader = new Downloader({
    peers: upstream.peers,
    site: upstreamName,
    clock,
    memory: new WindowMemory(options.memoryBytes),
    differences: 'auto',
    onBytes: (bytes) => upstream.noteBytes(bytes),
  });
  const sources = { cache, upstream, downloader, fleet: membership?.fleet, nodes, clock, signal: stopping.signal };
  const bases = new EdgeBases({ ...sources, kv, view });
  const fetcher = new Fetcher({ ...sources, bases });
  stack.defer(async () => {
    stopping.abort(new CopysetError('closed', 'The edge is stopping'));
    await fetcher.settled();
  });
  const pins = await Pins.open({ ...options, kv, fetcher, view, edgeName: token.name });
  stack.defer(() => pins.stop());
  membership?.serve(memberHandlers(fetcher));
  const deps = { token, runner, fetcher, view, pins, membership, publicMaxAgeMs: options.publicMaxAgeMs };
  const onRemoved = () => pins.planLocally().then(() => cache.evict());
  view.start({
    report: () => reportOf(deps),
    request: () => ({ member: membership?.info() }),
    onAnswer: async (answer) => {
      bases.noteAnswer(answer);
      await membership?.noteAnswer(answer);
      if (answer.pins !== undefined) pins.noteSitePins(answer.pins);
    },
    onVersions: (entries) => bases.noteVersions(entries),
    onChanges: (keys) => pins.noteChanges(keys),
    onRemoved,
  });
  stack.defer(() => view.stop());
  stack.use(
    runner.every('order of the cache', { on: 'every-node', withOldCatalog: 'run', pauseMs: saveOrderEveryMs }, () =>
      cache.saveOrder(),
    ),
  );
  const jobs = stack.adopt(new Jobs(clock), (each) => each.stop());
  await settlesWithin(view.catchUp(), startWaitMs, { clock });
  upstream.noteStartEnded();
  const freeBytes = () => budgetBytes - pins.space.takenBytes;
  const serves = (bucket: string) => view.ageMsOf(bucket) !== undefined;
  return {
    services: edgeServices({ context, fetcher, freeBytes, serves }, forwardFrom(deps, options)),
    view,
    status: () => statusOf(deps),
    evictedBytes: () => cache.evictedBytes,
    warmEdge: (input, call = {}) => warm({ ...deps, jobs }, input, call),
  };
}

const catchUpMs = 10_000;

function forwardFrom({ fetcher: { upstream }, view }: Dependencies, options: EdgeOptions): Forward {
  const awaitForwarded = async ({ bucket }: { readonly bucket: string }, call: CallOptions = {}) => {
    using limit = deadline(options.clock, catchUpMs, 'catching up with the upstream', call);
    // The write is durable at the upstream, so the client must learn that it has succeeded even if the view stays old.
    const caughtUp = view.catchUp({ signal: limit.signal, bucket }).then(() => true);
    return (await caughtUp.catch(throwIfBug)) === true;
  };
  const forward = forwardToHomes({ peers: upstream.peers, awaitForwarded, flush: async () => undefined });
  const unlessDown: Forward = async (...request) => {
    upstream.throwIfDown();
    return await forward(...request);
  };
  const permits = options.member === undefined ? forwardPermits.ofSingleEdge : forwardPermits.ofMember;
  return forwardWithPermits(unlessDown, permits, options.clock);
}

async function* warm(
  { view, pins, jobs, fetcher }: Dependencies & { readonly jobs: Jobs },
  { action, ...pin }: Parameters<Edge['warmEdge']>[0],
  options: CallOptions,
): ReturnType<Edge['warmEdge']> {
  // The objects may have been uploaded a moment ago. Without the upstream, the view that the edge has must do.
  if (!fetcher.upstream.isDown) await view.catchUp(options).catch(throwIfBug);
  if (action !== 'evict' && view.ageMsOf(pin.bucket) === undefined) {
    const hint = '`copyset status` shows its buckets, and `copyset edge set` at the upstream changes them';
    const message = `This edge forwards the requests for bucket ${pin.bucket}, and caches nothing of it`;
    throw new CopysetError('precondition_failed', message, { details: { hint } });
  }
  const request = { kind: 'warmup', bucket: `s3://${pin.bucket}/${pin.prefix}`, unit: 'bytes' } as const;
  if (action === 'pin') return yield* jobs.follow(jobs.start(request, await pins.add(pin, options)), options);
  const { bytes, missingBytes } = await pins[action](pin, options);
  yield { ...request, id: action, state: 'done', done: bytes - missingBytes, total: bytes, startedAtMs: 0 };
}

function usageOf({ fetcher: { cache, upstream }, pins }: Dependencies, list = pins.list()) {
  const sum = (field: 'bytes' | 'missingBytes') => list.reduce((total, pin) => total + pin[field], 0);
  const { budgetBytes, usedBytes } = cache;
  const { savedBytes } = upstream;
  return { budgetBytes, usedBytes, savedBytes, pinnedBytes: sum('bytes'), missingBytes: sum('missingBytes') };
}

function sourcesOf({ fetcher: { upstream, fleet, fromDiskBytes } }: Dependencies) {
  return { site: upstream.receivedBytes, members: fleet?.receivedBytes ?? 0, disk: fromDiskBytes };
}

function reportOf(deps: Dependencies) {
  const { site, members, disk } = sourcesOf(deps);
  return {
    ...usageOf(deps),
    pins: deps.pins.report(),
    fromSiteBytes: site,
    fromMembersBytes: members,
    fromDiskBytes: disk,
    isDiskFailing: (deps.fetcher.cache.failure ?? deps.view.failure) !== undefined,
  };
}

function statusOf(deps: Dependencies): ReturnType<Edge['status']> {
  const { token, fetcher, view, pins } = deps;
  const { failure, addresses, receivedBytes } = fetcher.upstream;
  const state = view.isRemoved ? 'removed' : failure === undefined ? 'connected' : 'disconnected';
  const [buckets, list] = [view.buckets(), pins.list()];
  const summary = {
    connected: `Edge ${token.name} is connected to its upstream, and has ${counted(buckets.length, 'bucket')}.`,
    disconnected: `Edge ${token.name} cannot reach its upstream. It serves what it has, and answers 503 for the rest.`,
    removed: `Edge ${token.name} was removed at its upstream, and has deleted its data.`,
  }[state];
  const facts = { edge: token.name, summary, state, upstream: addresses, buckets, pins: list, receivedBytes } as const;
  const issues = [...problemsOf(deps), ...jobIssues(deps.runner.failing())];
  const sharing = { bytesFrom: sourcesOf(deps), fleet: deps.membership?.status() };
  return { ...facts, ...sharing, ...usageOf(deps, list), issues, problems: messagesOf(issues, 'problem') };
}

function problemsOf({ fetcher: { upstream, cache }, view, pins, publicMaxAgeMs }: Dependencies): Issue[] {
  if (view.isRemoved)
    return [issue('edge.removed', {}, 'To use this machine again, start it with a new token from `copyset edge add`.')];
  const old = view.buckets().filter(({ viewAgeMs = 0 }) => viewAgeMs > oldViewMs && upstream.failure === undefined);
  const refused =
    'The upstream does not accept the token. If it has forgotten this edge, run `copyset edge add` there.';
  const closed = 'Anonymous requests get 503, because the view is older than --public-max-age.';
  const isClosed = view.buckets().some(({ viewAgeMs = 0 }) => viewAgeMs > publicMaxAgeMs);
  const { failure } = upstream;
  const sentences = [`${failure?.message}.`, failure?.code === 'site.refused' && refused, isClosed && closed];
  return [
    failure && issue('edge.upstream_failed', {}, sentences.filter(Boolean).join(' ')),
    view.failure && issue('edge.disk_failed', {}, `The list of objects cannot be stored: ${view.failure.message}.`),
    cache.failure &&
      issue(
        'edge.disk_failed',
        {},
        `Blocks cannot be stored: ${cache.failure.message}. Check the disk, or lower --budget.`,
      ),
    ...pins.problems(),
    ...old.map(({ name }) =>
      issue(
        'edge.upstream_failed',
        { buckets: [name] },
        `The view of bucket ${name} is old. The edge is scanning, its upstream is behind, ` +
          "or the bucket's standby is silent.",
      ),
    ),
  ].filter((problem) => problem !== undefined);
}
