/**
 * Carries S3 requests from a replica to the bucket's home, as one call with an upload. In a multi-primary bucket, the
 * requests of a multipart upload travel in the same way to the writer that has the upload.
 *
 * 1. The replica sends the head of the request. The body follows at once, or when the home asks for it.
 * 2. While the home works, it sends a byte every few seconds, so that a long upload does not look like a stall.
 * 3. The home sends the head of its reply, and then the body. An edge may get a plan instead (edges/read-plans.ts).
 * 4. If the request may have changed the bucket, the replica makes sure that its clients will see the result
 *    (unseen-writes.ts). Only then does it complete its own reply.
 */

import { type CallOptions, LinkedAbort } from '../../base/async/abort.ts';
import { shareOf } from '../../base/async/fair-shares.ts';
import { concatBytes } from '../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../base/clock.ts';
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { flagField, listField, textField, textMapField, uintField } from '../../store/catalog/codec/fields.ts';
import { defineRecord, optional, required } from '../../store/catalog/codec/record.ts';
import type { Forward, ForwardedReply, ForwardOptions } from '../../store/object/forwarded-request.ts';
import { readPlanField } from '../../store/object/read-plan.ts';
import type { PooledBuffer } from '../../store/object/store.ts';
import { decodeMessage, maxMessageBytes, type PeerMethod, type Peers } from './peers.ts';
import type { Replication } from './replication.ts';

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
});

const replyCodec = defineRecord('forwarded reply', 1, {
  status: required(1, uintField),
  headers: required(2, textMapField),
  changedKeys: optional(3, listField(textField)),
  plan: optional(4, readPlanField),
});

/** The bytes that precede the reply. `reply` is followed by the length of the head in four bytes, and the head. */
const leadBytes = { working: 0, wantsBody: 1, reply: 2 } as const;
const headOffset = 5;

const workingEveryMs = 5000;
/** The home confirms a call at once. Without that confirmation, the client soon learns that the home is unreachable. */
const reachMs = 5000;
/**
 * The number of requests that one process forwards at a time. One team or client address can use only half of
 * them.
 */
const maxRequests = 1024;

export type ForwarderOptions = {
  readonly peers: Peers;
  readonly awaitForwarded: Replication['awaitForwarded'];
  readonly flush: Replication['flush'];
};

/** Creates the replica's end. It rejects with `busy` if too many requests are being forwarded. */
export function forwardToHomes(parts: ForwarderOptions): Forward {
  const slots = new Slots();
  return async (request, body, options = {}) => {
    using held = new DisposableStack();
    held.defer(slots.take(shareOf({ team: options.team, address: request.clientAddress })));
    const call = held.use(new LinkedAbort(options.signal));
    held.defer(() => call.abort(undefined));
    // The home must know this site's earlier writes, such as the data files that a conditional commit names.
    const { site } = request;
    if (options.changes !== undefined) await parts.flush(options.changes, { site, signal: call.signal });
    const wanted = Promise.withResolvers<void>();
    if (options.body === 'at once') wanted.resolve();
    const upload = (options.body ?? 'none') === 'none' ? undefined : bytesOf(body, wanted.promise);
    const stream = parts.peers.call(site, method, requestCodec.encode(request), {
      signal: call.signal,
      upload,
      reachMs,
    });
    const answer = stream[Symbol.asyncIterator]();
    held.defer(() => void answer.return?.());
    const { rest, ...head } = await readHead(answer, site, wanted.resolve);
    const { status, headers, plan } = head;
    // A slow operation begins its reply before it has ended. Such a reply has no length.
    const isLate = status === 200 && headers['content-length'] === undefined;
    if (!isLate) await awaitResult(parts, { ...head, site }, options);
    const pieces = async function* () {
      yield rest;
      yield* { [Symbol.asyncIterator]: () => answer };
      if (isLate) await awaitResult(parts, { ...head, site }, options);
    };
    return { status, headers, plan, body: replyBody(pieces(), held.move()) };
  };
}

/** Yields the bytes once they are wanted, and releases each buffer when the next one is requested. */
async function* bytesOf(body: AsyncIterable<PooledBuffer>, wanted?: Promise<void>): AsyncGenerator<Uint8Array> {
  await wanted;
  for await (const buffer of body) {
    let isSent = false;
    try {
      yield buffer.bytes;
      isSent = true;
    } finally {
      if (isSent || buffer.abandon === undefined) buffer.release();
      else buffer.abandon();
    }
  }
}

async function readHead(answer: AsyncIterator<Uint8Array>, site: string, onWanted: () => void) {
  let bytes: Uint8Array = new Uint8Array(0);
  for (let next = await answer.next(); next.done !== true; next = await answer.next()) {
    bytes = concatBytes(bytes, next.value);
    for (; bytes.byteLength > 0 && bytes[0] !== leadBytes.reply; bytes = bytes.subarray(1))
      if (bytes[0] === leadBytes.wantsBody) onWanted();
    if (bytes.byteLength < headOffset) continue;
    const end = headOffset + new DataView(bytes.buffer, bytes.byteOffset).getUint32(1);
    if (end > maxMessageBytes) break;
    if (bytes.byteLength < end) continue;
    return {
      ...decodeMessage(replyCodec, bytes.subarray(headOffset, end), { site, method }),
      rest: bytes.subarray(end),
    };
  }
  throw new CopysetError('site.refused', `Site ${site} sent no valid reply to a forwarded request`);
}

type Answer = Pick<ForwardedReply, 'status' | 'changedKeys'> & { readonly site: string };

/**
 * Makes sure that clients of this site will see the result of a forwarded write (step 4). That includes a failed
 * condition, because it reveals the state of the object, and the client usually reads the object next.
 */
async function awaitResult(parts: ForwarderOptions, answer: Answer, options: ForwardOptions): Promise<void> {
  const { changes: bucket, changedKey, signal } = options;
  const { site, status, changedKeys: keys = changedKey === undefined ? [] : [changedKey] } = answer;
  const isDecided = status < 400 || status === 409 || status === 412 || (status === 404 && changedKey !== undefined);
  if (bucket === undefined || !isDecided) return;
  await parts.awaitForwarded({ bucket, site, keys }, { signal });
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
      return piece.done === true ? await end() : { value: borrowed(piece.value) };
    } catch (error) {
      held.dispose();
      throw error;
    }
  };
  return { [Symbol.asyncIterator]: () => ({ next, return: end }) };
}

function borrowed(bytes: Uint8Array): PooledBuffer {
  return { bytes, release: () => undefined };
}

class Slots {
  readonly #byKey = new Map<string, number>();
  #used = 0;

  /** Returns the function that frees the slot. A key gets another slot only while it has fewer than are free. */
  take(key: string): () => void {
    if ((this.#byKey.get(key) ?? 0) >= maxRequests - this.#used)
      throw new CopysetError('busy', `${this.#used} requests are being forwarded to other sites`);
    this.#count(key, 1);
    return () => this.#count(key, -1);
  }

  #count(key: string, change: number): void {
    const count = (this.#byKey.get(key) ?? 0) + change;
    this.#used += change;
    if (count === 0) this.#byKey.delete(key);
    else this.#byKey.set(key, count);
  }
}

/** Creates the home's end. `serve` is the S3 API of this site. */
export function answerForwarded(serve: Forward, clock: Clock): PeerMethod {
  return {
    name: method,
    async *answer(peer, message, { signal, upload }) {
      const request = { ...decodeMessage(requestCodec, message, { site: peer.name, method }), site: peer.name };
      using call = new LinkedAbort(signal);
      const wanted = Promise.withResolvers<void>();
      const body = async function* () {
        wanted.resolve();
        for await (const bytes of upload ?? []) yield borrowed(bytes);
      };
      const replying = serve(request, body(), { signal: call.signal });
      try {
        yield* keepAliveUntil(Promise.race([wanted.promise, replying]), clock, call);
        yield* await Promise.race([
          replying.then(() => []),
          wanted.promise.then(() => [Uint8Array.of(leadBytes.wantsBody)]),
        ]);
        yield* keepAliveUntil(replying, clock, call);
        yield* encodeReply(await replying);
      } finally {
        // The call ends only when the request has stopped using the store.
        call.abort(undefined);
        await replying.then((reply) => reply.body[Symbol.asyncIterator]().return?.(), throwIfBug);
      }
    },
  };
}

async function* keepAliveUntil(
  work: Promise<unknown>,
  clock: Clock,
  { signal }: CallOptions,
): AsyncGenerator<Uint8Array> {
  while (!(await settlesWithin(work, workingEveryMs, { clock, signal }))) yield Uint8Array.of(leadBytes.working);
}

async function* encodeReply({ body, ...fields }: ForwardedReply): AsyncGenerator<Uint8Array> {
  const head = concatBytes(new Uint8Array(headOffset).fill(leadBytes.reply), replyCodec.encode(fields));
  new DataView(head.buffer, head.byteOffset).setUint32(1, head.byteLength - headOffset);
  yield head;
  yield* bytesOf(body);
}
