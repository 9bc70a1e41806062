/**
 * Serves the object store and the other services to other threads (the client is thread-store.ts). Runs the calls of
 * one client, and frees its resources when the client is gone.
 */

import type { ForwardedReply } from '../../api/s3/forwarded-request.ts';
import { throwIfAborted } from '../../base/async/abort.ts';
import { CallTable } from '../../base/async/call-table.ts';
import { InFlight } from '../../base/async/promises.ts';
import type { CopysetError } from '../../base/errors.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import { runForTeam } from '../../base/teams/current-team.ts';
import { threadTime } from '../../base/teams/thread-time.ts';
import type { Announced, HashChecking, ObjectReader, ReadCondition } from '../../store/object/store.ts';
import type { Services } from '../services.ts';
import { RemoteFiller } from './fills.ts';
import { BufferReceiver, BufferSender, newWindows } from './forwarded-bodies.ts';
import { PieceLender } from './lent-pieces.ts';
import {
  type AnyVerb,
  type CallMessage,
  type ClientMessage,
  deserializeError,
  Outbox,
  type Port,
  type ReaderHead,
  receiveAll,
  type ServerMessage,
  serializeError,
  type Verb,
  verbsOf,
} from './messages.ts';

export type StoreServer = {
  /** Number of running calls and open readers. */
  readonly running: number;
  /** Number of pieces that the client has not released yet. */
  readonly lentPieces: number;
  /** Call this when the client has ended. Cancels its calls and resolves when all have stopped. */
  close(reason: CopysetError): Promise<void>;
};

export function serveStore(services: Services, port: Port): StoreServer {
  return new StoreListener(services, port);
}

/** Objects up to this size are sent with the result of `get`. */
const wholeBytes = 64 * 1024;

type Running = {
  team: string;
  readonly cancel: AbortController;
  filler?: RemoteFiller;
  /** The bodies of a forwarded request and of its reply. */
  body?: BufferReceiver;
  reply?: BufferSender;
  lender?: PieceLender | undefined;
  asked?: PromiseWithResolvers<void>;
};

/** Messages about a single call or stream. */
type PerCallMessage = Exclude<ClientMessage, { kind: 'call' }>;

class StoreListener implements StoreServer {
  readonly #methods: Readonly<Record<Verb, AnyVerb>>;
  readonly #outbox: Outbox<ServerMessage>;
  readonly #running = new CallTable<Running>();
  readonly #windows = newWindows();
  readonly #inFlight = new InFlight();
  #isClosed = false;

  constructor(services: Services, port: Port) {
    const names = Object.keys(verbsOf) as (keyof Services)[];
    this.#methods = Object.assign({}, ...names.map((name) => services[name]));
    this.#outbox = new Outbox(port);
    receiveAll<ClientMessage>(port, (message) => this.#take(message));
  }

  get running(): number {
    return this.#running.size;
  }

  get lentPieces(): number {
    return this.#running.values().filter(({ lender }) => lender?.isLending).length;
  }

  async close(reason: CopysetError): Promise<void> {
    this.#isClosed = true;
    for (const [id, { cancel, filler, body, reply, lender, asked }] of this.#running.entries()) {
      cancel.abort(reason);
      filler?.fail(reason);
      body?.fail(reason);
      reply?.stop();
      asked?.reject(reason);
      if (lender !== undefined) void this.#inFlight.track(lender.close());
      if (reply !== undefined) this.#running.delete(id);
    }
    await this.#inFlight.settled();
  }

  #take(message: ClientMessage): void {
    if (this.#isClosed) return;
    if (message.kind === 'call') void this.#inFlight.track(runForTeam(message.team, () => this.#run(message)));
    else this.#route(message);
  }

  #route(message: PerCallMessage): void {
    const running = this.#running.get(message.id);
    if (running !== undefined) runForTeam(running.team, () => this.#handle(running, message));
  }

  #handle(running: Running, message: PerCallMessage): void {
    switch (message.kind) {
      case 'cancel':
        running.cancel.abort(deserializeError(message.error));
        break;
      case 'answer':
        if (message.refusal === undefined) running.asked?.resolve();
        else running.asked?.reject(deserializeError(message.refusal));
        break;
      case 'slow':
      case 'shortened':
      case 'filled':
      case 'unfilled':
        running.filler?.take(message);
        break;
      case 'draw':
        running.reply?.grant(message.credit);
        break;
      case 'borrow':
      case 'return':
      case 'leave':
        running.lender?.take(message);
        break;
      case 'stop':
        running.reply?.stop();
        break;
      case 'buffer':
        running.body?.push(message.bytes);
        break;
      case 'end':
        running.body?.end();
        break;
      case 'broken':
        running.body?.fail(deserializeError(message.error));
        break;
    }
  }

  /**
   * Runs a call and sends its result. Never rejects. A call that returns a reader counts as running until the reader
   * ends.
   */
  async #run(call: CallMessage): Promise<void> {
    const { id } = call;
    const running: Running = { team: call.team, cancel: new AbortController() };
    this.#running.set(id, running);
    try {
      const waiting = call.verb === 'renewLock' || call.verb === 'releaseLock' ? undefined : threadTime.waitToStart();
      if (waiting !== undefined) await waiting;
      if (this.#isClosed) throwIfAborted(running.cancel.signal);
      const value = await this.#answer(call, running);
      this.#outbox.add({ kind: 'done', id, value });
    } catch (error) {
      this.#outbox.add({ kind: 'failed', id, error: serializeError(error) });
    }
    if (running.reply === undefined && running.lender === undefined) this.#running.delete(id);
  }

  async #answer(call: CallMessage, running: Running): Promise<unknown> {
    const { verb, args } = call;
    const options = { ...call.options, ...this.#announceOf(call, running), signal: running.cancel.signal };
    const run = this.#methods[verb];
    if (verb === 'get' || verb === 'openPlan')
      return this.#read(call, running, (await run(...args, options)) as ObjectReader);
    if (verb === 'putPart') return await run(...args, this.#bodyOf(call, running), options);
    if (verb === 'forward') {
      const onTeam = (team: string) => {
        running.team = team;
        this.#outbox.add({ kind: 'team', id: call.id, team });
      };
      using held = new DisposableStack();
      const { body, ...head } = (await run(...args, this.#forwardedBody(call, running, held), {
        ...options,
        onTeam,
      })) as ForwardedReply;
      running.reply = this.#forwardedReply(call.id, body);
      if (this.#isClosed) running.reply.stop();
      return head;
    }
    if (verb === 'put') {
      const [bucket, key, object] = args;
      return await run(bucket, key, { ...(object as object), body: this.#bodyOf(call, running) }, options);
    }
    if (verb === 'completeUpload') return await run(...args, { ...options, ...this.#hashCheckOf(call, running) });
    if (verb === 'copy' || verb === 'copyPart') {
      const [from, to] = args;
      return await run({ ...(from as object), ...this.#conditionOf(call, running) }, to, options);
    }
    return await run(...args, options);
  }

  async #read({ id }: CallMessage, running: Running, reader: ObjectReader): Promise<ReaderHead> {
    const { info, range } = reader;
    if (range.to - range.from <= wholeBytes) return { info, range, ...(await readWhole(reader)) };
    const onOver = () => this.#running.delete(id);
    running.lender = new PieceLender((options) => reader.pieces(options), { id, outbox: this.#outbox, onOver });
    if (this.#isClosed) await running.lender.close();
    return { info, range };
  }

  #forwardedReply(id: number, buffers: AsyncIterable<PooledBuffer>): BufferSender {
    const onOver = () => this.#running.delete(id);
    return new BufferSender(buffers, { id, outbox: this.#outbox, onOver });
  }

  #bodyOf({ id, declaredBytes }: CallMessage, running: Running): RemoteFiller {
    running.filler = new RemoteFiller(id, declaredBytes, this.#outbox);
    return running.filler;
  }

  /** The client stops sending when the call has its result, so `held` releases the window of an unfinished body. */
  #forwardedBody({ id }: CallMessage, running: Running, held: DisposableStack): AsyncIterable<PooledBuffer> {
    const takeWindow = () => (held.disposed ? undefined : held.use(this.#windows.tryTake(running.team)));
    running.body = new BufferReceiver({ id, outbox: this.#outbox, takeWindow });
    return running.body;
  }

  #conditionOf({ id, asks }: CallMessage, running: Running): { readonly condition?: ReadCondition } {
    return asks === true ? { condition: (source) => this.#ask(running, { kind: 'ask', id, source }) } : {};
  }

  #announceOf({ id, announces }: CallMessage, running: Running): Announced {
    return announces === true ? { announce: (object) => this.#ask(running, { kind: 'announce', id, object }) } : {};
  }

  #hashCheckOf({ id, team }: CallMessage, running: Running): HashChecking {
    return {
      checkHash: async (pieces, claim) => {
        running.lender = new PieceLender(() => pieces, { id, outbox: this.#outbox, onOver: () => undefined });
        try {
          await this.#ask(running, { kind: 'hash', id, claim, team });
        } finally {
          await running.lender.close();
          running.lender = undefined;
        }
      },
    };
  }

  /** Rejects if the client refuses, or has ended. */
  async #ask(running: Running, question: ServerMessage): Promise<void> {
    throwIfAborted(running.cancel.signal);
    running.asked = Promise.withResolvers();
    this.#outbox.add(question);
    await running.asked.promise;
  }
}

/** Copies the data and releases its buffers. */
async function readWhole(reader: ObjectReader): Promise<Pick<ReaderHead, 'whole' | 'broken'>> {
  const whole: Uint8Array[] = [];
  try {
    const only = await reader.whole();
    if (only !== undefined && 'span' in only) only.release();
    for await (const buffer of only !== undefined && 'bytes' in only ? [only] : reader.buffers) {
      whole.push(new Uint8Array(buffer.bytes));
      buffer.release();
    }
    return { whole };
  } catch (error) {
    return { whole, broken: serializeError(error) };
  }
}
