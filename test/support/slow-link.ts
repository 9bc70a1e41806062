/**
 * A long-distance link for TCP connections on one machine. All connections share one rate in each direction, every byte
 * is delayed, and opening a connection takes a round trip. It is a relay because many kernels lack `tc netem`. So it
 * loses no packets, and the ends do not suffer from TCP's slow start.
 */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { Transform } from 'node:stream';
import { setTimeout as wait } from 'node:timers/promises';
import { callbackify } from 'node:util';

export type LinkQuality = {
  readonly bytesPerSecond: number;
  /** The delay in each direction. */
  readonly delayMs: number;
};

/** The two ends of the link. */
export type End = 'near' | 'far';

/** A sender is paused while this much is queued. The queue keeps the link busy when a timer is late. */
const queueMs = 30;

export class SlowLink {
  /** The bytes that have arrived at each end. */
  readonly arrived: Record<End, number> = { near: 0, far: 0 };
  /** A change also applies to open connections. */
  quality: LinkQuality;
  /** When the last byte that is queued for each end will have left. */
  readonly #busyUntilMs: Record<End, number> = { near: 0, far: 0 };
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  /** The sockets that a silent cut has separated from their other ends. */
  readonly #stranded = new WeakSet<Socket>();
  #cut: 'reset' | 'silent' | undefined;

  constructor(quality: LinkQuality) {
    this.quality = quality;
  }

  /** Returns the address at which the other end reaches a server that listens on `port` at this end. */
  async expose(end: End, port: number, { serverHost = '127.0.0.1', relayHost = '127.0.0.1' } = {}): Promise<string> {
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (client) =>
      this.#accept(client, end, { host: serverHost, port }),
    );
    this.#servers.push(server);
    await once(server.listen(0, relayHost), 'listening');
    return `${relayHost}:${(server.address() as AddressInfo).port}`;
  }

  /**
   * Ends all connections, and loses what is on its way. After a `silent` cut the ends are never told, as when a
   * firewall forgets its connections.
   */
  cut(how: 'reset' | 'silent'): void {
    this.#cut = how;
    for (const socket of this.#sockets) this.#drop(socket);
  }

  /** New connections work again. */
  heal(): void {
    this.#cut = undefined;
  }

  [Symbol.dispose](): void {
    this.cut('reset');
    for (const server of this.#servers) server.close();
  }

  #drop(socket: Socket): void {
    this.#stranded.add(socket);
    if (this.#cut === 'reset') socket.destroy();
  }

  #accept(client: Socket, end: End, address: { host: string; port: number }): void {
    this.#track(client);
    if (this.#cut !== undefined) {
      this.#drop(client);
      return;
    }
    const server = this.#track(connect({ ...address, noDelay: true, allowHalfOpen: true }));
    this.#carry(client, server, end, performance.now() + 2 * this.quality.delayMs);
    this.#carry(server, client, end === 'near' ? 'far' : 'near', 0);
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket);
    return socket.on('error', () => undefined).on('close', () => this.#sockets.delete(socket));
  }

  /** Carries one direction of a connection. Nothing leaves before `openAtMs`. */
  #carry(from: Socket, to: Socket, end: End, openAtMs: number): void {
    let delivered = Promise.resolve();
    const deliver = (atMs: number, action: () => void) => {
      delivered = delivered.then(async () => {
        await until(atMs);
        if (!this.#stranded.has(from)) action();
      });
      return delivered;
    };
    const send = async (chunk: Buffer) => {
      await until(openAtMs);
      if (this.#stranded.has(from)) return;
      const { bytesPerSecond, delayMs } = this.quality;
      const leftAtMs = Math.max(performance.now(), this.#busyUntilMs[end]) + (1000 * chunk.length) / bytesPerSecond;
      this.#busyUntilMs[end] = leftAtMs;
      void deliver(leftAtMs + delayMs, () => {
        this.arrived[end] += chunk.length;
        wire.push(chunk);
      });
      await until(leftAtMs - queueMs);
    };
    const wire = new Transform({
      transform: callbackify((chunk: Buffer, _encoding: string) => send(chunk)),
      flush: (done) => void deliver(performance.now() + this.quality.delayMs, done),
    });
    from.pipe(wire).pipe(to);
    from.on('error', () => void deliver(performance.now() + this.quality.delayMs, () => to.destroy()));
  }
}

async function until(atMs: number): Promise<void> {
  const ms = atMs - performance.now();
  if (ms > 0) await wait(ms);
}
