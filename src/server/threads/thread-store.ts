/**
 * The services for threads that do not own the store. Each call is forwarded to the thread that owns it. A call waits
 * for its result even after an abort, because the store may use the request body until then.
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import type { ForwardedReply, ForwardOptions } from '../../api/s3/forwarded-request.ts';
import { abortedError, type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { CallTable } from '../../base/async/call-table.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import type { CopysetError } from '../../base/errors.ts';
import { type PooledBuffer, unpooled } from '../../base/streams/byte-source.ts';
import { currentParty, runForTeam } from '../../base/teams/current-team.ts';
import { checkHash } from '../../store/object/content/declared-hash.ts';
import { bodyFromPieces } from '../../store/object/send/read-pieces.ts';
import type { Announced, Body, CopySource, ObjectBody, ObjectReader, ReadCondition } from '../../store/object/store.ts';
import { ServedFiller } from './fills.ts';
import { BufferReceiver, BufferSender, newWindows } from './forwarded-bodies.ts';
import { PieceBorrower } from './lent-pieces.ts';
import {
  type AnyVerb,
  type CallMessage,
  type ClientMessage,
  type Contracts,
  deserializeError,
  Outbox,
  optionsOf,
  type Port,
  type ReaderHead,
  receiveAll,
  type ServerMessage,
  serializeError,
  type Verb,
  verbs,
  verbsOf,
} from './messages.ts';

export type ThreadStore = Contracts & {
  /** Rejects all running and future calls with `reason`. */
  close(reason: CopysetError): void;
};

export function connectStore(port: Port, clock: Clock = systemClock): ThreadStore {
  const client = new StoreClient(port, clock);
  return { ...client.services(), close: (reason) => client.close(reason) };
}

/** The arguments of a call that cannot be sent and stay in this thread. */
type LocalArguments = Announced & {
  readonly body?: Body | undefined;
  readonly forwardedBody?: AsyncIterable<PooledBuffer> | undefined;
  readonly condition?: ReadCondition | undefined;
  readonly onTeam?: ForwardOptions['onTeam'];
  readonly signal?: AbortSignal | undefined;
};

type Pending = LocalArguments & {
  /** Settled with the result of the call. */
  readonly reply: PromiseWithResolvers<unknown>;
  readonly stopListening: () => void;
  filler?: ServedFiller | undefined;
  source?: BufferSender | undefined;
  sink?: BufferReceiver;
  borrower?: PieceBorrower;
};

type Request = Pick<CallMessage, 'verb' | 'args' | 'options'>;

class StoreClient {
  readonly #windows = newWindows();
  readonly #outbox: Outbox<ClientMessage>;
  readonly #pending = new CallTable<Pending>();
  readonly #clock: Clock;
  #lastId = 0;
  #closed: CopysetError | undefined;

  constructor(port: Port, clock: Clock) {
    this.#clock = clock;
    this.#outbox = new Outbox(port);
    receiveAll<ServerMessage>(port, (message) => this.#take(message));
  }

  services(): Contracts {
    const connect = (signatures: object) =>
      Object.fromEntries(Object.keys(signatures).map((verb) => [verb, this.#verb(verb as Verb)]));
    const services = Object.entries(verbsOf).map(([name, signatures]) => [name, connect(signatures)]);
    return Object.fromEntries(services) as Contracts;
  }

  close(reason: CopysetError): void {
    this.#closed ??= reason;
    for (const [id, { reply, sink, borrower, source }] of this.#pending.entries()) {
      reply.reject(reason);
      sink?.fail(reason);
      borrower?.end(reason);
      source?.stop();
      this.#forget(id);
    }
  }

  #verb(verb: Verb): AnyVerb {
    if (verb === 'get' || verb === 'openPlan') return async (...given) => this.#reader(...splitCall(verb, given));
    if (verb === 'forward') return async (...given) => this.#forward(...splitCall(verb, given));
    return async (...given) => {
      const [request, local] = splitCall(verb, given);
      const [id, answer] = this.#call(request, local);
      try {
        return await answer;
      } finally {
        const closing = this.#pending.get(id)?.filler?.close();
        this.#forget(id);
        if (closing !== undefined) await closing;
      }
    };
  }

  async #reader(request: Request, local: LocalArguments): Promise<ObjectReader> {
    const [id, answer] = this.#call(request, local);
    let isRead = false;
    try {
      const { info, range, whole, broken } = (await answer) as ReaderHead;
      if (whole !== undefined) {
        const buffers = wholeBuffers(whole, broken && deserializeError(broken));
        const only = broken === undefined && whole.length === 1 ? whole[0] : undefined;
        return { info, range, buffers, pieces: () => buffers, whole: () => only && unpooled(only) };
      }
      isRead = true;
      return { info, range, ...this.#borrow(id) };
    } finally {
      if (!isRead) this.#forget(id);
    }
  }

  async #forward(request: Request, local: LocalArguments): Promise<ForwardedReply> {
    const [id, answer] = this.#call(request, local);
    try {
      const head = (await answer) as Omit<ForwardedReply, 'body'>;
      const team = currentParty();
      const takeWindow = () => this.#windows.tryTake(team);
      const body = new BufferReceiver({ id, outbox: this.#outbox, takeWindow, onOver: () => this.#forget(id) });
      (this.#pending.get(id) as Pending).sink = body;
      return { ...head, body };
    } catch (error) {
      this.#forget(id);
      throw error;
    }
  }

  #borrow(id: number): ObjectBody {
    if (this.#closed !== undefined) throw this.#closed;
    const borrower = new PieceBorrower({ id, outbox: this.#outbox, onOver: () => this.#forget(id) });
    (this.#pending.get(id) as Pending).borrower = borrower;
    return bodyFromPieces((options) => borrower.pieces(options));
  }

  #newId(): number {
    this.#lastId += 1;
    return this.#lastId;
  }

  #call({ verb, args, options }: Request, local: LocalArguments): readonly [id: number, answer: Promise<unknown>] {
    if (this.#closed !== undefined) throw this.#closed;
    throwIfAborted(local.signal);
    const id = this.#newId();
    const reply = Promise.withResolvers<unknown>();
    const pending: Pending = { ...local, reply, stopListening: this.#cancelWith(id, local.signal) };
    this.#pending.set(id, pending);
    const { body, forwardedBody, signal, condition, announce } = local;
    const outbox = this.#outbox;
    pending.filler = body && new ServedFiller(body, { id, outbox, clock: this.#clock, signal });
    pending.source = forwardedBody && new BufferSender(forwardedBody, { id, outbox });
    const declaredBytes = body?.declaredBytes;
    const callbacks = { asks: condition && true, announces: announce && true };
    this.#outbox.add({ kind: 'call', team: currentParty(), id, verb, args, options, declaredBytes, ...callbacks });
    return [id, reply.promise];
  }

  #cancelWith(id: number, signal: AbortSignal | undefined): () => void {
    if (signal === undefined) return () => undefined;
    const cancel = () => this.#outbox.add({ kind: 'cancel', id, error: serializeError(abortedError(signal)) });
    signal.addEventListener('abort', cancel, { once: true });
    return () => signal.removeEventListener('abort', cancel);
  }

  #forget(id: number): void {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    pending?.stopListening();
  }

  #take(message: ServerMessage): void {
    const pending = this.#pending.get(message.id);
    if (pending !== undefined) this.#handle(pending, message);
  }

  #handle(pending: Pending, message: ServerMessage): void {
    switch (message.kind) {
      case 'done':
        pending.source?.stop();
        pending.reply.resolve(message.value);
        break;
      case 'failed':
        pending.source?.stop();
        pending.reply.reject(deserializeError(message.error));
        break;
      case 'ask':
        void this.#answer(message.id, () => pending.condition?.(message.source));
        break;
      case 'hash':
        void this.#answer(message.id, () => this.#checkHash(pending, message));
        break;
      case 'team':
        pending.onTeam?.(message.team);
        break;
      case 'announce':
        void this.#answer(message.id, () => pending.announce?.(message.object));
        break;
      case 'fill':
      case 'shorten':
        pending.filler?.take(message);
        break;
      case 'draw':
        pending.source?.grant(message.credit);
        break;
      case 'lent':
      case 'recall':
      case 'exhausted':
        pending.borrower?.take(message);
        break;
      case 'stop':
        pending.source?.stop();
        break;
      case 'buffer':
        pending.sink?.push(message.bytes);
        break;
      case 'end':
        pending.sink?.end();
        break;
      case 'broken':
        pending.sink?.fail(deserializeError(message.error));
        break;
    }
  }

  #checkHash(pending: Pending, { id, claim, team }: Extract<ServerMessage, { kind: 'hash' }>): Promise<void> {
    const borrower = new PieceBorrower({ id, outbox: this.#outbox, onOver: () => undefined });
    pending.borrower = borrower;
    return runForTeam(team, () => checkHash(borrower.pieces(), claim, { signal: pending.signal, clock: this.#clock }));
  }

  async #answer(id: number, check: () => unknown): Promise<void> {
    try {
      await check();
      this.#outbox.add({ kind: 'answer', id, refusal: undefined });
    } catch (error) {
      this.#outbox.add({ kind: 'answer', id, refusal: serializeError(error) });
    }
  }
}

/** Splits a call into the parts that are sent and the parts that stay in this thread. */
function splitCall(verb: Verb, given: readonly unknown[]): readonly [Request, LocalArguments] {
  const count = verbs[verb].args;
  const callOptions: CallOptions & Announced = given[count] ?? {};
  const { signal, announce } = callOptions;
  const options = optionsOf(verb, callOptions);
  const args = given.slice(0, count);
  if (verb === 'put') {
    const { body, ...object } = args[2] as { readonly body: Body };
    return [
      { verb, args: [args[0], args[1], object], options },
      { signal, body },
    ];
  }
  if (verb === 'forward') {
    const { onTeam } = callOptions as ForwardOptions;
    return [
      { verb, args: args.slice(0, 1), options },
      // The function assigns the running request to the team, so it needs the caller's context.
      {
        signal,
        forwardedBody: args[1] as AsyncIterable<PooledBuffer>,
        onTeam: onTeam && AsyncLocalStorage.bind(onTeam),
      },
    ];
  }
  if (verb === 'putPart')
    return [
      { verb, args: args.slice(0, 2), options },
      { signal, body: args[2] as Body },
    ];
  if (verb === 'copy' || verb === 'copyPart') {
    const { condition, ...from } = args[0] as CopySource;
    return [
      { verb, args: [from, args[1]], options },
      { signal, condition, announce },
    ];
  }
  return [
    { verb, args, options },
    { signal, announce },
  ];
}

async function* wholeBuffers(
  pieces: readonly Uint8Array[],
  broken: CopysetError | undefined,
): AsyncGenerator<PooledBuffer> {
  for (const bytes of pieces) yield unpooled(bytes);
  if (broken !== undefined) throw broken;
}
