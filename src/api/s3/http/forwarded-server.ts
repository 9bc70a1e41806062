/** Serves the requests that replicas forward to this site. They take the same path as those of its own clients. */

import { PassThrough } from 'node:stream';
import { abortedError, LinkedAbort, raceAbort } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { CopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { type ByteSource, byteSourceOf, type PooledBuffer } from '../../../base/streams/byte-source.ts';
import { idBytes, type RequestId } from '../../../contracts/storage/ids.ts';
import type { Forward, ForwardedRequest } from '../forwarded-request.ts';
import { HeaderFields, type RequestHead } from '../request.ts';
import { type Client, maxOtherAddresses, validAddress } from '../trusted-proxies.ts';
import { newQueues } from './admission.ts';
import { Exchange } from './exchange.ts';
import { HttpDate } from './http-date.ts';
import type { HttpServerOptions } from './http-server.ts';
import { ClientWait, type ReplyHead, type Transport } from './transport.ts';

export function serveForwarded(options: Omit<HttpServerOptions, 'listen' | 'newRequestId'>): Forward {
  const { clock, limits } = options;
  const shared = { ...options, date: new HttpDate(clock), queues: newQueues(options), isDraining: () => false };
  return async (request, body, { signal, onTeam } = {}) => {
    const call = new LinkedAbort(signal);
    let isDeferred: true | undefined;
    const noteTeam = (team: string) => {
      onTeam?.(team);
      if (request.fullTeams?.includes(team) !== true) return;
      isDeferred = true;
      throw new CopysetError('busy', `team ${team} has too many requests waiting; send fewer requests at a time`);
    };
    const clientWait = new ClientWait(clock, limits);
    const transport = Object.assign(new ForwardedTransport(request, body, { call, clientWait }), { noteTeam });
    // A deferred request has done nothing here. The sender repeats it, or counts it as refused.
    const log: typeof options.log = (record) => (isDeferred ? undefined : options.log(record));
    // The request has the same id in the logs of both sites.
    const running = new Exchange({ ...shared, log, newRequestId: () => validId(request.requestId) }, transport).run();
    const ended = running.finally(() => call[Symbol.dispose]());
    const head = await Promise.race([transport.replyHead.promise, ended]);
    if (head === undefined) throw abortedError(call.signal);
    const pieces: AsyncIterator<PooledBuffer> = transport.replyBody[Symbol.asyncIterator]();
    const stop = async () => {
      transport.cut();
      await ended;
      return { done: true, value: undefined } as const;
    };
    const next = () => raceAbort(pieces.next(), call.signal);
    return { ...head, isDeferred, body: { [Symbol.asyncIterator]: () => ({ next, return: stop }) } };
  };
}

/** The id goes into logs, events and headers, and a stolen edge can send anything. */
function validId(given: string): RequestId {
  return (/^\w{1,32}$/.test(given) ? given : hex(systemRandom.bytes(idBytes)).toUpperCase()) as RequestId;
}

class ForwardedTransport implements Transport {
  readonly head: RequestHead;
  readonly remoteAddress: string;
  readonly client: Client;
  readonly clientWait: ClientWait;
  readonly signal: AbortSignal;
  /** The connection to the client is the replica's concern. */
  readonly isArriving = false;
  readonly awaitsContinue = false;
  readonly replyHead = Promise.withResolvers<ReplyHead>();
  /** It never has more than one piece, because `send` waits until that piece is released. */
  readonly replyBody = new PassThrough({ objectMode: true });
  hasBegun = false;
  receivedBytes = 0;
  sentBytes = 0;
  readonly #body: AsyncIterable<PooledBuffer>;
  readonly #call: LinkedAbort;
  readonly #interrupted = new AbortController();

  constructor(
    {
      method,
      target,
      headers,
      site,
      domains,
      clientAddress,
      otherAddresses,
      isSecure,
      tlsVersion,
      edge,
      acceptsPlan,
    }: ForwardedRequest,
    body: AsyncIterable<PooledBuffer>,
    { call, clientWait }: { readonly call: LinkedAbort; readonly clientWait: ClientWait },
  ) {
    const others = otherAddresses?.slice(0, maxOtherAddresses).map(validAddress);
    this.client = { address: validAddress(clientAddress), otherAddresses: others, isSecure, tlsVersion };
    this.head = { method, target, headers: new HeaderFields(headers), forwarded: { site, domains, edge, acceptsPlan } };
    this.remoteAddress = this.client.address;
    this.clientWait = clientWait;
    this.signal = call.signal;
    this.#body = body;
    this.#call = call;
  }

  readBody(): ByteSource {
    return byteSourceOf(this.#receive());
  }

  async *#receive(): AsyncGenerator<PooledBuffer> {
    const buffers = this.#body[Symbol.asyncIterator]();
    for (;;) {
      const arrival = raceAbort(raceAbort(buffers.next(), this.signal), this.#interrupted.signal);
      const next = await this.clientWait.during(arrival);
      if (next.done === true) return;
      this.receivedBytes += next.value.bytes.byteLength;
      yield next.value;
    }
  }

  begin(head: ReplyHead): void {
    this.hasBegun = true;
    this.replyHead.resolve(head);
  }

  send(bytes: Uint8Array): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.sentBytes += bytes.byteLength;
    this.replyBody.write({ bytes, release: resolve } satisfies PooledBuffer);
    return this.clientWait.during(raceAbort(promise, this.signal));
  }

  end(): undefined {
    this.replyBody.end();
  }

  interrupt(reason: CopysetError): void {
    if (this.hasBegun) this.cut();
    else this.#interrupted.abort(reason);
  }

  cut(): void {
    this.#call.abort(new CopysetError('request.aborted', 'the reply to a forwarded request cannot be sent completely'));
  }
}
