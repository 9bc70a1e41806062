/** The caller's end of rpc.ts over sockets. It opens a session when a call needs one, and again after a failure. */
import { throwIfAborted } from '../../base/async/abort.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { BlockMemory } from '../../base/memory/block-memory.ts';
import { BlockThreads } from './blocks/block-threads.ts';
import { ClientSession, type ClientSessionOptions } from './client-session.ts';
import { defaultSilenceMs } from './framed-socket.ts';
import { protocolVersions, tlsClient, type VersionRange } from './handshake.ts';
import type { RpcAddress, RpcCallOptions, RpcConnection } from './rpc.ts';

export type ConnectOptions = {
  readonly address: RpcAddress;
  /** The secret of the site, at least 16 bytes. */
  readonly secret: Uint8Array;
  /** Selects a service of the port; by default the node protocol. */
  readonly identity?: string;
  /** The id of this process. */
  readonly caller: string;
  /** The id of the process that must answer. Any other process at that address refuses the connection. */
  readonly callee: string;
  /** Names the callee in error messages, such as "node b". */
  readonly name?: string;
  /** Whether large blocks are encrypted, too. They are if either side sets this. */
  readonly encryptsBlocks?: boolean;
  /** The most connections for large blocks. The default is one for each data thread, from 2 to 8. */
  readonly blockConnections?: number;
  /** The threads for these connections. Without them, they are in this thread. */
  readonly threads?: BlockThreads | undefined;
  /** The pool for the responses of block transfers. The caller may give their buffers back to it. */
  readonly memory?: BlockMemory | undefined;
  /** After this long without any data from the callee, its calls fail. The default is 4 s. */
  readonly silenceMs?: number;
  readonly clock?: Clock;
  readonly versions?: VersionRange;
};

/** After a failed attempt to connect, calls fail at once for this long. */
const backoffMs = 100;
/** After a timeout, calls wait only this long for the next attempt. The attempt itself continues. */
const maxWaitAfterTimeoutMs = 500;

/** Does not connect before the first call. The connection keeps the process alive until it is closed. */
export function connectRpc(options: ConnectOptions): RpcConnection {
  return new SocketConnection(options);
}

type Failure = { readonly error: CopysetError; readonly wasTimeout: boolean; readonly retryAtMs: number };

export class SocketConnection implements RpcConnection {
  readonly #options: Omit<ClientSessionOptions, 'onFailure'>;
  readonly #where: string;
  #session: ClientSession | undefined;
  /** Why the previous session ended. */
  #failure: Failure | undefined;
  /** The error for calls once the current attempt to connect has taken too long to wait for it. */
  #overdue: CopysetError | undefined;
  #stopWaiting: (() => void) | undefined;
  #closed: CopysetError | undefined;

  constructor(options: ConnectOptions) {
    const { address, caller, callee, name = 'the node', blockConnections, encryptsBlocks = false } = options;
    this.#where = `${name} at ${'path' in address ? address.path : `${address.host}:${address.port}`}`;
    this.#options = {
      address,
      hello: { versions: options.versions ?? protocolVersions, caller, callee, encryptsBlocks },
      blockConnections,
      threads: options.threads ?? new BlockThreads(options.clock),
      startTls: tlsClient(options.secret, options.identity),
      memory: options.memory ?? new BlockMemory({ budgetBytes: 0 }),
      silenceMs: options.silenceMs ?? defaultSilenceMs,
      clock: options.clock ?? systemClock,
    };
  }

  async call(operation: string, request: readonly Uint8Array[], options: RpcCallOptions = {}): Promise<Uint8Array> {
    throwIfAborted(options.signal);
    if (this.#closed !== undefined) throw this.#closed;
    const session = this.#session ?? this.#open();
    if (session.isClosing) throw this.#unreachable(new CopysetError('closed', 'it is stopping'));
    if (this.#overdue !== undefined && !session.isReady) throw this.#overdue;
    return await session.call(operation, request, options);
  }

  close(reason = new CopysetError('closed', `the connection to ${this.#where} is closed`)): void {
    this.#closed ??= reason;
    this.#stopWaiting?.();
    this.#session?.close(this.#closed);
  }

  #open(): ClientSession {
    const { clock } = this.#options;
    const failure = this.#failure;
    if (failure !== undefined && clock.monotonicMs() < failure.retryAtMs) throw failure.error;
    const session = this.#newSession();
    this.#session = session;
    this.#overdue = undefined;
    if (failure?.wasTimeout !== true) return session;
    this.#stopWaiting = clock.timer(maxWaitAfterTimeoutMs, () => {
      this.#overdue = failure.error;
      if (!session.isReady) session.rejectAll(failure.error);
    });
    return session;
  }

  #newSession(): ClientSession {
    try {
      return new ClientSession({ ...this.#options, onFailure: (reason) => this.#onFailure(reason) });
    } catch (cause) {
      // Node.js throws for an invalid address, such as a port above 65535.
      throw this.#unreachable(cause as Error);
    }
  }

  #onFailure(reason: CopysetError): CopysetError {
    const error = this.#unreachable(reason);
    const retryAtMs = this.#options.clock.monotonicMs() + (this.#session?.isReady === true ? 0 : backoffMs);
    this.#failure = { error, wasTimeout: reason.code === 'timeout', retryAtMs };
    this.#session = undefined;
    this.#stopWaiting?.();
    return error;
  }

  #unreachable(cause: Error): CopysetError {
    return new CopysetError('node.unreachable', `cannot reach ${this.#where}: ${cause.message}`, { cause });
  }
}
