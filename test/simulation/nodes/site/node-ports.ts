/**
 * Calls between the nodes of a site, over the simulated network. It implements the contract of src/store/rpc/rpc.ts.
 */
import { abortedError, throwIfAborted } from '../../../../src/base/async/abort.ts';
import { InFlight } from '../../../../src/base/async/promises.ts';
import { concatBytes } from '../../../../src/base/bytes.ts';
import { settlesWithin } from '../../../../src/base/clock.ts';
import { CopysetError, fromWire, toCopysetError, toWire } from '../../../../src/base/errors.ts';
import type { ConnectOptions } from '../../../../src/store/rpc/connect.ts';
import type { RpcListener, RpcService } from '../../../../src/store/rpc/listen.ts';
import { handlerOf, type RpcConnection, type RpcContext } from '../../../../src/store/rpc/rpc.ts';
import type { Process } from '../process.ts';
import type { World } from '../world.ts';

type Port = { readonly process: Process; readonly running: InFlight; service?: RpcService | undefined };

/** A call as both of its ends see it. */
type PendingCall = {
  readonly operation: string;
  readonly request: Uint8Array;
  /** Whether the callee must first decide if the caller may connect. */
  readonly opensSession: boolean;
  readonly reject: (error: CopysetError) => void;
  /** Set when the handler starts. A request that is late in the network never learns that its caller gave up. */
  handler?: AbortController;
};

const closeGraceMs = 1_000;
const cancelLatencyMs = 1;

export class NodePorts {
  readonly #world: World;
  /** By process id. */
  readonly #ports = new Map<string, Port>();

  constructor(world: World) {
    this.#world = world;
  }

  listen(process: Process, id: string): RpcListener {
    const port: Port = { process, running: new InFlight() };
    this.#ports.set(id, port);
    return {
      port: 1,
      load: { calls: 0, usedBytes: 0 },
      serve: (service) => {
        port.service = service;
      },
      close: async () => {
        port.service = undefined;
        await settlesWithin(port.running.settled(), closeGraceMs, { clock: process });
      },
    };
  }

  connect(process: Process, options: ConnectOptions): RpcConnection {
    const port = this.#ports.get(options.callee);
    if (port === undefined) throw new CopysetError('bug', `${options.name} has a lease, but never had a port`);
    return new Connection(this.#world, process, { ...options, port });
  }
}

class Connection implements RpcConnection {
  readonly #world: World;
  readonly #process: Process;
  readonly #options: ConnectOptions & { readonly port: Port };
  readonly #pending = new Set<PendingCall>();
  #hasSession = false;
  #isWatching = false;
  #closed: CopysetError | undefined;

  constructor(world: World, process: Process, options: ConnectOptions & { readonly port: Port }) {
    this.#world = world;
    this.#process = process;
    this.#options = options;
  }

  async call(...[operation, pieces, { signal } = {}]: Parameters<RpcConnection['call']>): Promise<Uint8Array> {
    throwIfAborted(signal);
    if (this.#closed !== undefined) throw this.#closed;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const call: PendingCall = { operation, request: concatBytes(...pieces), opensSession: !this.#hasSession, reject };
    const onAbort = () => reject(abortedError(signal as AbortSignal));
    const { process: callee } = this.#options.port;
    const count = this.#world.meter.count(this.#process.host, 'node', operation);
    count.bytes += call.request.byteLength;
    const serve = async () => {
      const response = await new Promise<Uint8Array>((answer) => this.#arrive(call, answer));
      count.bytes += response.byteLength;
      return response;
    };
    const failure = () => this.#unreachable('the connection broke');
    this.#world.network
      .call(this.#process, { callee: callee.host, kind: operation, serve, failure })
      .then(resolve, reject);
    signal?.addEventListener('abort', onAbort);
    this.#pending.add(call);
    this.#watchForSilence();
    try {
      return await promise;
    } catch (error) {
      if (call.handler !== undefined) callee.timer(cancelLatencyMs, () => call.handler?.abort());
      throw error;
    } finally {
      signal?.removeEventListener('abort', onAbort);
      this.#pending.delete(call);
    }
  }

  close(reason = new CopysetError('closed', `the connection to ${this.#options.name} is closed`)): void {
    this.#closed ??= reason;
    for (const { reject } of this.#pending) reject(this.#closed);
  }

  #arrive(call: PendingCall, answer: (response: Promise<Uint8Array>) => void): void {
    const { process, running } = this.#options.port;
    if (process.state === 'dead') answer(Promise.reject(this.#unreachable('the connection was refused')));
    else process.run(() => answer(running.track(this.#handle(call))));
  }

  async #handle(call: PendingCall): Promise<Uint8Array> {
    const { port, caller } = this.#options;
    const { service } = port;
    if (service === undefined) throw this.#unreachable('it does not accept calls');
    if (call.opensSession) {
      if (!(await service.mayConnect(caller, {}).catch(() => false))) throw this.#unreachable('it refuses this node');
      this.#hasSession = true;
    }
    call.handler = new AbortController();
    const context: RpcContext = { caller, signal: call.handler.signal };
    try {
      return concatBytes(...(await handlerOf(service.handlers, call.operation)(call.request, context)));
    } catch (error) {
      if (toCopysetError(error).kind === 'bug') this.#world.fail(error);
      throw fromWire(toWire(error));
    } finally {
      delete call.handler;
    }
  }

  /** A slow handler does not break a connection, but a process that has stopped does. */
  #watchForSilence(): void {
    if (this.#isWatching || this.#pending.size === 0) return;
    const { port, silenceMs = 0 } = this.#options;
    this.#isWatching = true;
    this.#process.timer(silenceMs, () => {
      this.#isWatching = false;
      if (port.process.state === 'running') this.#watchForSilence();
      else for (const { reject } of this.#pending) reject(this.#unreachable('it is silent'));
    });
  }

  #unreachable(reason: string): CopysetError {
    this.#hasSession = false;
    return new CopysetError('node.unreachable', `cannot reach ${this.#options.name}: ${reason}`);
  }
}
