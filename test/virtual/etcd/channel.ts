/**
 * A gRPC channel over the simulated links. Whole messages travel in order, and wait while packets are dropped. So a
 * request can arrive long after its caller has given up, and an answer can be lost after its request took effect.
 */
import { findMachine } from '../machine.ts';
import { connects, hasPower, passes, travelMs } from '../network/links.ts';
import type { VirtualProcess } from '../process.ts';
import { random } from '../random.ts';
import { after, current, nowMs } from '../scheduler.ts';
import { GrpcError } from './wire.ts';

export const connectivityState = { IDLE: 0, CONNECTING: 1, READY: 2, TRANSIENT_FAILURE: 3, SHUTDOWN: 4 } as const;

export type Request = { readonly method: string; readonly message: Buffer; readonly needsLeader: boolean };
export type Answer = Buffer | GrpcError;

/** A call as its server sees it. A stream can have many answers. */
export type ServerCall = Request & { isCancelled: boolean; answer(answer: Answer): void };

export type Server = {
  readonly process: VirtualProcess;
  /** Until this is true, connections are accepted but get no answer. */
  isReady(): boolean;
  serve(call: ServerCall): void;
};

/** The running servers by `address:port`. */
export const servers = new Map<string, Server>();

export type ChannelOptions = {
  readonly 'grpc.max_receive_message_length': number;
  readonly 'grpc.keepalive_time_ms': number;
  readonly 'grpc.keepalive_timeout_ms': number;
  readonly 'grpc.initial_reconnect_backoff_ms': number;
  readonly 'grpc.max_reconnect_backoff_ms': number;
};

type ClientCall = Request & { readonly isStream: boolean; readonly onAnswer: (answer: Answer) => void };

const firstRetryMs = 200;
const maxRetryMs = 12_800;

/** One direction of a connection. */
class Pipe {
  readonly #from: VirtualProcess;
  readonly #to: VirtualProcess;
  readonly #isCaller: boolean;
  readonly #queue: { readonly dueMs: number; readonly deliver: () => void }[] = [];

  constructor(from: VirtualProcess, to: VirtualProcess, sender: 'caller' | 'server') {
    this.#from = from;
    this.#to = to;
    this.#isCaller = sender === 'caller';
  }

  get #isOpen(): boolean {
    return passes(this.#from.machine, this.#to.machine, this.#isCaller);
  }

  /** `deliver` runs in the receiving process. */
  send(bytes: number, deliver: () => void): void {
    const ms = travelMs(this.#from.machine, this.#to.machine, bytes);
    if (this.#queue.push({ dueMs: nowMs() + ms, deliver }) === 1) this.#arriveIn(ms, firstRetryMs);
  }

  #arriveIn(ms: number, retryMs: number): void {
    const arrive = () => {
      // A power loss drops unsent requests. A server's last message stands for the reset after its reboot.
      if (this.#isCaller && !hasPower(this.#from.machine)) return;
      if (!this.#isOpen) return this.#arriveIn(retryMs, Math.min(2 * retryMs, maxRetryMs));
      const [message, next] = [this.#queue.shift(), this.#queue[0]];
      if (next !== undefined) this.#arriveIn(Math.max(0, next.dueMs - nowMs()), firstRetryMs);
      message?.deliver();
    };
    after(ms, arrive, this.#to);
  }
}

type Connection = { readonly server: Server; readonly up: Pipe; readonly down: Pipe; release(): void };

export class Channel {
  readonly #process = current();
  readonly #target: string;
  readonly #options: ChannelOptions;
  /** The calls that have not ended. One that waits for the connection has no counterpart yet. */
  readonly #calls = new Map<ClientCall, ServerCall | undefined>();
  readonly #watchers: (() => void)[] = [];
  #state: number = connectivityState.IDLE;
  #connection: Connection | undefined;

  constructor(target: string, options: ChannelOptions) {
    this.#target = target;
    this.#options = options;
    this.#process.resources.add(this);
  }

  getConnectivityState(): number {
    return this.#state;
  }

  watchConnectivityState(_state: number, _deadline: number, onChange: () => void): void {
    this.#watchers.push(onChange);
  }

  /** Starts a call, and returns the function that cancels it. */
  start(call: ClientCall): () => void {
    this.#calls.set(call, undefined);
    if (this.#connection !== undefined) {
      this.#send(this.#connection, call);
    } else if (this.#state === connectivityState.IDLE) {
      this.#enter(connectivityState.CONNECTING);
      this.#connect(0, this.#options['grpc.initial_reconnect_backoff_ms']);
    } else if (this.#state !== connectivityState.CONNECTING) {
      after(0, () => this.#fail(call, this.#refusal()));
    }
    return () => this.#fail(call, new GrpcError('CANCELLED', 'Cancelled on client'));
  }

  /** Calls that were sent still get their answers. */
  close(): void {
    this.#enter(connectivityState.SHUTDOWN);
    if (this.#connection === undefined)
      this.#failAll(new GrpcError('UNAVAILABLE', 'Channel closed before call started'));
  }

  release(): void {
    for (const call of this.#calls.keys()) this.#forget(call);
    this.#connection?.server.process.resources.delete(this.#connection);
  }

  #connect(delayMs: number, backoffMs: number): void {
    const [host = '', port] = this.#target.split(':');
    const from = this.#process.machine;
    const to = host === '127.0.0.1' || host === 'localhost' ? from : findMachine(host);
    const attempt = () => {
      if (this.#state === connectivityState.SHUTDOWN) return;
      const server = servers.get(`${to?.address}:${port}`);
      if (to !== undefined && !connects(from, to)) {
        this.#connect(1_000, backoffMs);
      } else if (server === undefined) {
        this.#enter(connectivityState.TRANSIENT_FAILURE);
        this.#failAll(this.#refusal());
        const nextMs = Math.min(1.6 * backoffMs, this.#options['grpc.max_reconnect_backoff_ms']);
        this.#connect(backoffMs * (0.8 + 0.4 * random()), nextMs);
      } else if (server.process.isPaused || !server.isReady()) {
        this.#connect(firstRetryMs, backoffMs);
      } else {
        this.#establish(server);
      }
    };
    after(delayMs + 2 * travelMs(from, to ?? from, 100), attempt, this.#process);
  }

  #establish(server: Server): void {
    const connection: Connection = {
      server,
      up: new Pipe(this.#process, server.process, 'caller'),
      down: new Pipe(server.process, this.#process, 'server'),
      release: () => connection.down.send(0, () => this.#drop(connection)),
    };
    server.process.resources.add(connection);
    this.#connection = connection;
    this.#enter(connectivityState.READY);
    for (const call of this.#calls.keys()) this.#send(connection, call);
    this.#keepAlive(connection);
  }

  /** gRPC pings only while there are calls. */
  #keepAlive(connection: Connection): void {
    const ping = () => {
      if (this.#connection !== connection) return;
      if (this.#calls.size > 0) {
        const expiry = after(this.#options['grpc.keepalive_timeout_ms'], () => this.#drop(connection));
        connection.up.send(0, () => connection.down.send(0, () => expiry.cancel()));
      }
      if (this.#state !== connectivityState.SHUTDOWN) this.#keepAlive(connection);
    };
    after(this.#options['grpc.keepalive_time_ms'], ping);
  }

  #drop(connection: Connection): void {
    if (this.#connection !== connection) return;
    this.#failAll(new GrpcError('UNAVAILABLE', 'Connection dropped'));
    connection.server.process.resources.delete(connection);
    this.#connection = undefined;
    this.#enter(connectivityState.IDLE);
  }

  #send({ server, up, down }: Connection, call: ClientCall): void {
    const { method, message, needsLeader } = call;
    const answer = (sent: Answer) =>
      down.send(sent instanceof Error ? 0 : sent.length, () => this.#receive(call, sent));
    const served = { method, message, needsLeader, answer, isCancelled: false };
    this.#calls.set(call, served);
    up.send(message.length, () => server.serve(served));
  }

  #receive(call: ClientCall, answer: Answer): void {
    if (answer instanceof Error) {
      this.#fail(call, answer);
    } else if (answer.length > this.#options['grpc.max_receive_message_length']) {
      this.#fail(call, new GrpcError('RESOURCE_EXHAUSTED', 'Received message larger than max'));
    } else if (this.#calls.has(call)) {
      if (!call.isStream) this.#calls.delete(call);
      call.onAnswer(answer);
    }
  }

  #fail(call: ClientCall, error: GrpcError): void {
    if (this.#forget(call)) call.onAnswer(error);
  }

  #failAll(error: GrpcError): void {
    for (const call of [...this.#calls.keys()]) this.#fail(call, error);
  }

  #forget(call: ClientCall): boolean {
    const served = this.#calls.get(call);
    if (served !== undefined) this.#connection?.up.send(0, () => Object.assign(served, { isCancelled: true }));
    return this.#calls.delete(call);
  }

  #enter(state: number): void {
    if (this.#state === state || this.#state === connectivityState.SHUTDOWN) return;
    this.#state = state;
    for (const onChange of this.#watchers.splice(0)) onChange();
  }

  #refusal(): GrpcError {
    return new GrpcError('UNAVAILABLE', `No connection established. Last error: connect ECONNREFUSED ${this.#target}`);
  }
}
