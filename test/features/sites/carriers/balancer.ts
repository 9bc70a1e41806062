/** A load balancer for TCP without any affinity: each new connection goes to the next node. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

export class Balancer {
  /** The IP addresses of the nodes. */
  hosts: readonly string[] = [];
  /** The bytes of answers, by the IP address of the node that sent them and by that of the caller. */
  readonly answeredBytes = new Map<string, number>();
  readonly #server = createServer({ noDelay: true }, (caller) => this.#accept(caller));
  readonly #sockets = new Set<Socket>();
  readonly #nodePort: number;
  #connections = 0;

  constructor(nodePort: number) {
    this.#nodePort = nodePort;
  }

  /** Returns the address for the option `site-address`. */
  async listen(host: string): Promise<string> {
    await once(this.#server.listen(0, host), 'listening');
    return `${host}:${(this.#server.address() as AddressInfo).port}`;
  }

  [Symbol.dispose](): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#server.close();
  }

  #accept(caller: Socket): void {
    const host = this.hosts[this.#connections++ % this.hosts.length] ?? '';
    this.#relay(caller, connect({ host, port: this.#nodePort, noDelay: true }), host);
  }

  #relay(caller: Socket, node: Socket, host: string): void {
    const ends = [host, caller.remoteAddress ?? ''];
    node.on('data', ({ length }: Buffer) => {
      for (const end of ends) this.answeredBytes.set(end, (this.answeredBytes.get(end) ?? 0) + length);
    });
    this.#carry(caller, node);
    this.#carry(node, caller);
  }

  #carry(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on('error', () => to.destroy()).on('close', () => this.#sockets.delete(from));
    from.pipe(to);
  }
}
