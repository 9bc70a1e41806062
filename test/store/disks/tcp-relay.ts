/** Forwards connections to one port, and can be cut: what a broken network looks like to a program. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

export class TcpRelay {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  #isCut = false;

  private constructor(server: Server) {
    this.#server = server;
  }

  static async start(port: number): Promise<TcpRelay> {
    const relay: TcpRelay = new TcpRelay(createServer({ noDelay: true }, (socket) => relay.#forward(socket, port)));
    relay.#server.listen(0, '127.0.0.1');
    await once(relay.#server, 'listening');
    return relay;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Packets are lost from now on: connections stay open and nothing arrives. */
  cut(): void {
    this.#isCut = true;
    for (const socket of this.#sockets) socket.pause().unpipe();
  }

  /** The old connections are gone; new ones work. */
  heal(): void {
    this.#isCut = false;
    for (const socket of this.#sockets) socket.destroy();
  }

  close(): void {
    this.heal();
    this.#server.close();
  }

  #forward(socket: Socket, port: number): void {
    const target = connect({ port, host: '127.0.0.1', noDelay: true });
    for (const [side, other] of [
      [socket, target],
      [target, socket],
    ] as const) {
      this.#sockets.add(side);
      side.on('error', () => other.destroy());
      side.on('close', () => {
        this.#sockets.delete(side);
        other.destroy();
      });
    }
    if (this.#isCut) return;
    socket.pipe(target);
    target.pipe(socket);
  }
}
