/** A TCP proxy that records what passes, and that can stop the traffic like a paused peer or a broken network. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

export class TcpProxy {
  /** For each connection, the chunks of both directions. */
  readonly recorded: Buffer[][] = [];
  /** Can change a chunk that a client sends. */
  tamper: ((chunk: Buffer) => void) | undefined;
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  readonly #targets = new Set<Socket>();
  readonly #targetHost: string;
  #isBlackhole = false;
  #stall: { readonly bytes: number; readonly resolve: (proceed: () => void) => void } | undefined;

  private constructor(targetPort: number, targetHost: string) {
    this.#targetHost = targetHost;
    this.#server = createServer({ noDelay: true }, (client) => this.#accept(client, targetPort)).listen(0, '127.0.0.1');
  }

  static async start(targetPort: number, targetHost = '127.0.0.1'): Promise<TcpProxy> {
    const proxy = new TcpProxy(targetPort, targetHost);
    await once(proxy.#server, 'listening');
    return proxy;
  }

  get address(): { readonly host: string; readonly port: number } {
    return { host: '127.0.0.1', port: (this.#server.address() as AddressInfo).port };
  }

  /** Nothing passes any more, not even the end of a connection. */
  blackhole(): void {
    this.#isBlackhole = true;
    for (const socket of this.#sockets) socket.pause().removeAllListeners('data').removeAllListeners('close');
  }

  /** New connections work again. The old ones stay silent, as they do while TCP waits for its next retry. */
  heal(): void {
    this.#isBlackhole = false;
  }

  /** Requests still arrive, but the answers on the present connections wait until the returned function is called. */
  holdAnswers(): () => void {
    for (const target of this.#targets) target.pause();
    return () => {
      for (const target of this.#targets) target.resume();
    };
  }

  /** Stops the first connection that has carried this many bytes. Resolves with the function that lets it go on. */
  stallAfter(bytes: number): Promise<() => void> {
    return new Promise((resolve) => {
      this.#stall = { bytes, resolve };
    });
  }

  /** Closes all connections. New ones work. */
  cut(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.cut();
    this.#server.close();
  }

  #accept(client: Socket, port: number): void {
    this.#sockets.add(client.on('error', () => undefined));
    if (this.#isBlackhole) return;
    const target = connect({ host: this.#targetHost, port, noDelay: true }).on('error', () => undefined);
    this.#sockets.add(target);
    this.#targets.add(target);
    const chunks: Buffer[] = [];
    this.recorded.push(chunks);
    client.on('data', (chunk: Buffer) => this.tamper?.(chunk));
    for (const [from, to] of [
      [client, target],
      [target, client],
    ] as const) {
      from.on('close', () => to.end());
      from.on('data', (chunk: Buffer) => {
        chunks.push(chunk);
        to.write(chunk);
        if (this.#stall === undefined || from.bytesRead + to.bytesRead < this.#stall.bytes) return;
        from.pause();
        this.#stall.resolve(() => from.resume());
        this.#stall = undefined;
      });
    }
  }
}
