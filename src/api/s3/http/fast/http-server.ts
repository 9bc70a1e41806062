/**
 * The `fast` HTTP server. It uses raw sockets that share a read buffer, parses heads with llhttp and usually sends a
 * response with one write. It behaves like the portable server but needs much less CPU time.
 */
import { createServer, type Server, type Socket } from 'node:net';
import { startTogether } from '../../../../base/async/gather.ts';
import { pageBytes } from '../../../../base/libc.ts';
import { takeHandle } from '../../../../base/socket-handle.ts';
import { HttpDate } from '../http-date.ts';
import { type HttpServer, type HttpServerOptions, Listener } from '../http-server.ts';
import { LoadLimiter } from '../load-limiter.ts';
import { BufferPool } from './buffer-pool.ts';
import { FastConnection, type SharedState } from './connection.ts';
import type { Llhttp } from './request-parser.ts';
import { WriteBuffer } from './writer.ts';

const readBytes = 64 * 1024;
/** A pooled buffer has one extra page, because the first block starts at an offset within its page. */
const bufferBytes = 256 * 1024 + pageBytes;
const maxBetweenChecksMs = 1_000;
const trimEveryMs = 2_000;
/** This is far fewer than the load limiter always accepts, so a burst of quick requests does not look like overload. */
const maxStartedTogether = 16;

export async function startFastHttpServer(llhttp: Llhttp, options: HttpServerOptions): Promise<HttpServer> {
  const { listener } = new FastHttpServer(llhttp, options);
  await listener.listen(options.listen);
  return listener;
}

class FastHttpServer {
  readonly listener: Listener<FastConnection>;
  readonly #shared: SharedState;
  readonly #stopped = new AbortController();
  #isChecking = false;

  constructor(llhttp: Llhttp, options: HttpServerOptions) {
    const { clock } = options;
    this.listener = new Listener({ ...options, server: this.#createServer() });
    this.#shared = {
      context: {
        ...options,
        date: new HttpDate(clock),
        work: new LoadLimiter(options.limits),
        isDraining: () => this.listener.isDraining,
      },
      llhttp,
      readBuffer: Buffer.allocUnsafeSlow(readBytes),
      buffers: new BufferPool({
        bufferBytes,
        maxFreeBytes: options.limits.keptBufferBytes,
        isShared: options.sharesBodies,
      }),
      writeBuffer: new WriteBuffer(),
      gatherRequests: startTogether(maxStartedTogether),
      onClose: (connection) => {
        this.listener.connections.delete(connection);
        this.#stopIfDrained();
      },
    };
  }

  #createServer(): Server {
    const server = createServer({ pauseOnConnect: true, allowHalfOpen: true, noDelay: true });
    return server.on('connection', (accepted) => this.#accept(accepted)).on('close', () => this.#stopIfDrained());
  }

  /** Cancels the timer of `#check`, which would otherwise keep the process alive after the server has stopped. */
  #stopIfDrained(): void {
    if (this.listener.isDraining && this.listener.connections.size === 0) this.#stopped.abort();
  }

  #accept(accepted: Socket): void {
    this.listener.add(new FastConnection(this.#shared, takeHandle(accepted)));
    if (!this.#isChecking) void this.#check();
  }

  /** Checks the timeouts of all connections with a single timer, until no connection is left. */
  async #check(): Promise<void> {
    const { clock, limits } = this.#shared.context;
    const { headTimeoutMs, keepAliveTimeoutMs, idleTimeoutMs } = limits;
    const everyMs = Math.min(maxBetweenChecksMs, headTimeoutMs / 4, keepAliveTimeoutMs / 4, idleTimeoutMs / 4);
    this.#isChecking = true;
    let trimmedAtMs = clock.monotonicMs();
    while (this.listener.connections.size > 0 && !this.#stopped.signal.aborted) {
      await clock.sleep(everyMs, this.#stopped).catch(() => undefined); // Only the signal rejects.
      const nowMs = clock.monotonicMs();
      for (const connection of this.listener.connections) connection.check(nowMs);
      if (nowMs - trimmedAtMs < trimEveryMs) continue;
      trimmedAtMs = nowMs;
      this.#shared.buffers.trim();
    }
    this.#isChecking = false;
  }
}
