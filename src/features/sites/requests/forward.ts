/**
 * Carries S3 requests from a replica to the bucket's home, as one call with an upload. In a multi-primary bucket, the
 * requests of a multipart upload travel in the same way to the writer that has the upload.
 *
 * 1. The replica sends the head of the request. The body follows at once, or when the home asks for it.
 * 2. While the home works, it sends a byte every few seconds, so that a long upload does not look like a stall. If
 *    the sender does not know the client's team and the reply takes a while, an interim head names the team.
 * 3. The home sends the head of its reply, and then the body. An edge may get a plan instead (read-plans.ts).
 * 4. If the request may have changed the bucket, the replica makes sure that its clients will see the result
 *    (unseen-writes.ts). Only then does it complete its own reply. The holder of a lock may read any key, so a grant is
 *    passed on only if the replica has caught up, or does so before each read.
 */
import {
  type Forward,
  type ForwardedReply,
  type ForwardedRequest,
  type ForwardOptions,
  isRepeatable,
} from '../../../api/s3/forwarded-request.ts';
import { type CallOptions, LinkedAbort } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import { type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { shareOf } from '../../../base/teams/fair-shares.ts';
import { anonymousTeam } from '../../../base/teams/team.ts';
import { TeamPlaces } from '../../../base/teams/team-places.ts';
import {
  defineRecord,
  flagField,
  listField,
  optional,
  required,
  textField,
  textMapField,
  uintField,
} from '../../../store/catalog/codec.ts';
import { readPlanField } from '../../../store/object/read-plan.ts';
import { decodeMessage, maxMessageBytes, type PeerMethod, type Peers } from '../peers.ts';
import type { Replication } from '../replication.ts';

const method = 'forward';

const requestCodec = defineRecord('forwarded request', 1, {
  requestId: required(1, textField),
  method: required(2, textField),
  target: required(3, textField),
  headers: required(4, listField(textField)),
  domains: required(5, listField(textField)),
  clientAddress: required(6, textField),
  isSecure: required(7, flagField),
  tlsVersion: optional(20, textField),
  acceptsPlan: optional(21, flagField),
  fullTeams: optional(22, listField(textField)),
  otherAddresses: optional(23, listField(textField)),
});

const replyCodec = defineRecord('forwarded reply', 1, {
  status: required(1, uintField),
  headers: required(2, textMapField),
  changedKeys: optional(3, listField(textField)),
  plan: optional(4, readPlanField),
  team: optional(5, textField),
  isDeferred: optional(6, flagField),
});

/** The status of a head that only names the team. Another head follows. */
const interimStatus = 102;
/** A reply that is ready within this time needs no interim head. */
const interimAfterMs = 10;

/** The bytes that precede the reply. `reply` is followed by the length of the head in four bytes, and the head. */
const leadBytes = { working: 0, wantsBody: 1, reply: 2 } as const;
const headOffset = 5;

const workingEveryMs = 5000;
/** While the home does not read an upload, only a failed write tells it that the client has gone. */
const probeEveryMs = 500;
/** The home confirms a call at once. Without that confirmation, the client soon learns that the home is unreachable. */
const reachMs = 5000;
/**
 * The number of requests that one process forwards at a time for teams, and again for anonymous clients. One team or
 * client address can use only half of them.
 */
const maxRequests = 1024;
const maxLaggingBuckets = 1024;

export type ForwarderOptions = {
  readonly peers: Pick<Peers, 'call'>;
  readonly awaitForwarded: Replication['awaitForwarded'];
  readonly flush: Replication['flush'];
};

/** Creates the replica's end. It rejects with `busy` if too many requests are being forwarded. */
export function forwardToHomes(deps: ForwarderOptions): Forward {
  const places = {
    ofTeams: new TeamPlaces('forwarded requests', maxRequests),
    ofStrangers: new TeamPlaces('anonymous forwarded requests', maxRequests),
  };
  const lagging = new BoundedMap<string, true>(maxLaggingBuckets);
  const requireCurrent = async (bucket: string, site: string, call: CallOptions) => {
    if (await deps.awaitForwarded({ bucket, site, keys: [], isGrant: true }, call)) return lagging.delete(bucket);
    lagging.set(bucket, true);
    throw laggingError(bucket);
  };
  return async (request, body, options = {}) => {
    using held = new DisposableStack();
    const { fullTeams, onTeam } = held.use(takePlace(places, request, options));
    const call = held.use(new LinkedAbort(options.signal));
    held.defer(() => call.abort(undefined));
    // The home must know this site's earlier writes, such as the data files that a conditional commit names.
    const { site } = request;
    if (options.changes !== undefined) await deps.flush(options.changes, { site, signal: call.signal });
    const locked = options.asksForLock === true ? options.changes : undefined;
    // A client that retries would otherwise keep a lock that it cannot get from the clients of other sites.
    if (locked !== undefined && lagging.has(locked)) await requireCurrent(locked, site, { signal: call.signal });
    const wanted = Promise.withResolvers<void>();
    if (options.body === 'at once') wanted.resolve();
    const upload = (options.body ?? 'none') === 'none' ? undefined : bytesOf(body, wanted.promise);
    const stream = deps.peers.call(site, method, requestCodec.encode({ ...request, fullTeams }), {
      signal: call.signal,
      upload,
      reachMs,
    });
    const answer = stream[Symbol.asyncIterator]();
    held.defer(() => void answer.return?.());
    const { rest, ...head } = await readHead(answer, site, { onWanted: wanted.resolve, onTeam });
    const { status, headers, plan, isDeferred } = head;
    // A slow operation begins its reply before it has ended. Such a reply has no length.
    const isLate = status === 200 && headers['content-length'] === undefined;
    if (locked !== undefined && status === 200) await requireCurrent(locked, site, { signal: call.signal });
    else if (!isLate) await awaitResult(deps, { ...head, site }, options);
    const pieces = async function* () {
      yield rest;
      yield* { [Symbol.asyncIterator]: () => answer };
      if (isLate) await awaitResult(deps, { ...head, site }, options);
    };
    return { status, headers, plan, isDeferred, body: replyBody(pieces(), held.move()) };
  };
}

function laggingError(bucket: string): CopysetError {
  const problem = `This site has yet to catch up with bucket ${bucket}, so a holder of the lock could read old data`;
  const details = { s3: 'ServiceUnavailable' };
  const advice = "try again, use the bucket's home, or replicate the bucket with --reads latest";
  return new CopysetError('busy', `${problem}; ${advice}`, { details });
}

/** Anonymous clients have their own places, because they get a share for each of their addresses. */
type Places = Readonly<Record<'ofTeams' | 'ofStrangers', TeamPlaces>>;

/** The place of a request is charged to its team. An edge learns that from the other site. */
function takePlace({ ofTeams, ofStrangers }: Places, request: ForwardedRequest, options: ForwardOptions) {
  const { clientAddress: address, fullTeams } = request;
  const take = (team = anonymousTeam) =>
    (team === anonymousTeam ? ofStrangers : ofTeams).take(shareOf({ team, address }));
  let isKnown = fullTeams === undefined;
  let place = take(isKnown ? options.team : 'unverified');
  return {
    fullTeams: fullTeams && [...fullTeams, ...ofTeams.fullTeams],
    /** The team is missing if the other site has refused the signature. */
    onTeam: ({ team = anonymousTeam, isDeferred }: Verdict) => {
      if (isKnown) return;
      isKnown = true;
      place.release();
      // A request that may have had its effect cannot be refused any more. Strangers can only read through an edge.
      place = team === anonymousTeam || isDeferred === true ? take(team) : ofTeams.takeAnyway(team);
      options.onTeam?.(team);
    },
    [Symbol.dispose]: () => place.release(),
  };
}

/** Yields the bytes once they are wanted, and releases each buffer when the next one is requested. */
async function* bytesOf(body: AsyncIterable<PooledBuffer>, wanted?: Promise<void>): AsyncGenerator<Uint8Array> {
  await wanted;
  for await (const buffer of body) {
    yield buffer.bytes;
    // After a failure the link may still read the buffer, so it is left to the garbage collector.
    buffer.release();
  }
}

type Verdict = Pick<ForwardedReply, 'isDeferred'> & { readonly team?: string | undefined };
type HeadEvents = { readonly onWanted: () => void; readonly onTeam: (verdict: Verdict) => void };

async function readHead(answer: AsyncIterator<Uint8Array>, site: string, { onWanted, onTeam }: HeadEvents) {
  let bytes: Uint8Array = new Uint8Array(0);
  for (;;) {
    for (; bytes.byteLength > 0 && bytes[0] !== leadBytes.reply; bytes = bytes.subarray(1))
      if (bytes[0] === leadBytes.wantsBody) onWanted();
    const length = bytes.byteLength < headOffset ? 0 : new DataView(bytes.buffer, bytes.byteOffset).getUint32(1);
    const end = headOffset + length;
    if (end > maxMessageBytes) break;
    if (bytes.byteLength < end) {
      const next = await answer.next();
      if (next.done === true) break;
      bytes = concatBytes(bytes, next.value);
      continue;
    }
    const head = decodeMessage(replyCodec, bytes.subarray(headOffset, end), { site, method });
    bytes = bytes.subarray(end);
    onTeam(head);
    if (head.status !== interimStatus) return { ...head, rest: bytes };
  }
  throw new CopysetError('site.refused', `Site ${site} sent no valid reply to a forwarded request`);
}

type Answer = Pick<ForwardedReply, 'status' | 'changedKeys'> & { readonly site: string };

/**
 * Makes sure that clients of this site will see the result of a forwarded write (step 4). That includes a failed
 * condition, because it reveals the state of the object, and the client usually reads the object next.
 */
async function awaitResult(deps: ForwarderOptions, answer: Answer, options: ForwardOptions): Promise<void> {
  const { changes: bucket, changedKey, signal } = options;
  const { site, status, changedKeys: keys = changedKey === undefined ? [] : [changedKey] } = answer;
  const isDecided = status < 400 || status === 409 || status === 412 || (status === 404 && changedKey !== undefined);
  // A batch has the status of an error if only some of its entries were written.
  if (bucket === undefined || !(isDecided || (answer.changedKeys ?? []).length > 0)) return;
  await deps.awaitForwarded({ bucket, site, keys }, { signal });
}

/**
 * Returns a body that releases `held` when the iteration ends. A generator would not do, because its `finally` does not
 * run if it is ended before its first piece.
 */
function replyBody(pieces: AsyncIterator<Uint8Array>, held: DisposableStack): ForwardedReply['body'] {
  const end = async () => {
    held.dispose();
    return { done: true, value: undefined } as const;
  };
  const next = async () => {
    try {
      const piece = await pieces.next();
      return piece.done === true ? await end() : { value: unpooled(piece.value) };
    } catch (error) {
      held.dispose();
      throw error;
    }
  };
  return { [Symbol.asyncIterator]: () => ({ next, return: end }) };
}

/** Creates the home's end. `serve` is the S3 API of this site. */
export function answerForwarded(serve: Forward, clock: Clock): PeerMethod {
  return {
    name: method,
    async *answer(peer, message, { signal, upload, onTeam }) {
      const request = { ...decodeMessage(requestCodec, message, { site: peer.name, method }), site: peer.name };
      using call = new LinkedAbort(signal);
      const progress = new Progress(request, clock);
      const body = async function* () {
        progress.askForBody();
        for await (const bytes of upload ?? []) yield unpooled(bytes);
      };
      const noteTeam = (team: string) => {
        progress.noteTeam(team);
        onTeam?.(team);
      };
      const replying = serve(request, body(), { signal: call.signal, onTeam: noteTeam });
      try {
        yield* progress.reportUntil(replying, call);
        const reply = await replying;
        yield encodeHead({ ...reply, team: progress.team });
        yield* bytesOf(reply.body);
      } finally {
        // The call ends only when the request has stopped using the store.
        call.abort(undefined);
        await replying.then((reply) => reply.body[Symbol.asyncIterator]().return?.(), throwIfBug);
      }
    },
  };
}

/** What the home sends before the head of its reply (step 2). */
class Progress {
  team: string | undefined;
  readonly #request: ForwardedRequest;
  readonly #clock: Clock;
  readonly #unsent: Uint8Array[] = [];
  #changed = Promise.withResolvers<void>();
  #readsBody = false;
  #cancelInterim: (() => void) | undefined;

  constructor(request: ForwardedRequest, clock: Clock) {
    this.#request = request;
    this.#clock = clock;
  }

  askForBody(): void {
    this.#readsBody = true;
    this.#send(Uint8Array.of(leadBytes.wantsBody));
  }

  noteTeam(team: string): void {
    this.team = team;
    this.#changed.resolve();
    const { fullTeams } = this.#request;
    if (fullTeams === undefined || fullTeams.includes(team)) return;
    const sendInterim = () => this.#send(encodeHead({ status: interimStatus, headers: {}, team }));
    this.#cancelInterim = this.#clock.timer(interimAfterMs, sendInterim);
  }

  async *reportUntil(replying: Promise<unknown>, { signal }: CallOptions): AsyncGenerator<Uint8Array> {
    let isReady = false;
    const stop = () => {
      isReady = true;
      this.#cancelInterim?.();
      this.#changed.resolve();
    };
    replying.then(stop, stop);
    while (!isReady) {
      const isWaitingUpload = this.team !== undefined && !this.#readsBody && !isRepeatable(this.#request, {});
      const pauseMs = isWaitingUpload ? probeEveryMs : workingEveryMs;
      const hasChanged = await settlesWithin(this.#changed.promise, pauseMs, { clock: this.#clock, signal });
      this.#changed = Promise.withResolvers();
      if (!hasChanged) this.#unsent.push(Uint8Array.of(leadBytes.working));
      if (!isReady) yield* this.#unsent.splice(0);
    }
  }

  #send(bytes: Uint8Array): void {
    this.#unsent.push(bytes);
    this.#changed.resolve();
  }
}

function encodeHead(fields: Omit<ForwardedReply, 'body'> & Verdict): Uint8Array {
  const head = concatBytes(new Uint8Array(headOffset).fill(leadBytes.reply), replyCodec.encode(fields));
  new DataView(head.buffer, head.byteOffset).setUint32(1, head.byteLength - headOffset);
  return head;
}

/** Stands in for an S3 API that has not started yet. */
export const refuseWhileStarting: Forward = () =>
  Promise.reject(new CopysetError('not_serving', 'The site is starting'));
