/**
 * A proxy that causes the usual problems between a client and an endpoint: throttling, errors, broken connections, no
 * response. All other requests pass unchanged.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

/**
 * `throttle`, `fail`, `full` and `deny` respond instead of the endpoint. `cut` closes the connection in the middle of
 * the response, `lose` before it, although the endpoint did the work. `hang` never responds. `late` does not either,
 * and the endpoint gets the request when `deliverLate` is called. `cut and late` is like `late`, but closes the
 * connection, so that the client need not wait for a timeout.
 */
export type Unruly = 'throttle' | 'fail' | 'full' | 'deny' | 'cut' | 'lose' | 'hang' | 'late' | 'cut and late';

export type Asked = { readonly method: string; readonly target: string };

export const isBatch = ({ target }: Pick<Asked, 'target'>): boolean => /\?copyset-(get|head|put|copy)\b/.test(target);

const passAll = () => undefined;

export class UnrulyProxy {
  /** Chooses what happens to a request; undefined lets it pass. */
  decide: (asked: Asked) => Unruly | undefined = passAll;
  /** The hooks cannot see the entries of a batch. So a proxy with a hook refuses batches, unless this is set. */
  passesBatches = false;
  /** A request waits for this, so that a test can change something at an exact step. */
  before: ((asked: Asked) => Promise<unknown> | undefined) | undefined;
  /** Returns headers that replace those of the endpoint's response. An empty list removes one. */
  changeHeaders: ((asked: Asked) => Record<string, string | string[]>) | undefined;
  readonly asked: Asked[] = [];
  readonly #server: Server;
  readonly #targetPort: number;
  #late: (() => Promise<unknown>)[] = [];

  private constructor(targetPort: number) {
    this.#targetPort = targetPort;
    const handle = (incoming: IncomingMessage, outgoing: ServerResponse) => void this.#handle(incoming, outgoing);
    this.#server = createServer(handle).on('checkContinue', handle).listen(0, '127.0.0.1');
  }

  static async start(targetPort: number): Promise<UnrulyProxy> {
    const proxy = new UnrulyProxy(targetPort);
    await once(proxy.#server, 'listening');
    return proxy;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Affects the next `times` requests for which `which` returns true. */
  next(times: number, unruly: Unruly, which: (asked: Asked) => boolean = () => true): void {
    let left = times;
    this.decide = (asked) => (which(asked) && left-- > 0 ? unruly : undefined);
  }

  /** Resolves when the endpoint has answered. */
  async deliverLate(): Promise<void> {
    const late = this.#late;
    this.#late = [];
    for (const deliver of late) await deliver();
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #handle(incoming: IncomingMessage, outgoing: ServerResponse): Promise<void> {
    const asked = { method: incoming.method ?? '', target: incoming.url ?? '' };
    this.asked.push(asked);
    const hasHook = this.decide !== passAll || this.before !== undefined || this.changeHeaders !== undefined;
    if (hasHook && !this.passesBatches && isBatch(asked)) return answer(outgoing, 501, 'NotImplemented');
    if (this.before !== undefined) await this.before(asked);
    const unruly = this.decide(asked);
    if (unruly === 'throttle') answer(outgoing, 503, 'SlowDown', { 'retry-after': '0' });
    else if (unruly === 'fail') answer(outgoing, 503, 'ServiceUnavailable');
    else if (unruly === 'full') answer(outgoing, 507, 'InsufficientStorage');
    else if (unruly === 'deny') answer(outgoing, 403, 'AccessDenied');
    else if (unruly === 'late') void this.#keep(incoming);
    else if (unruly === 'cut and late') void this.#keep(incoming).then(() => outgoing.destroy());
    else if (unruly !== 'hang') this.#pass(incoming, outgoing, unruly);
  }

  async #keep(incoming: IncomingMessage): Promise<void> {
    const { method, url: path, rawHeaders: headers } = incoming;
    const body = await buffer(incoming);
    this.#late.push(async () => {
      const passed = request({ host: '127.0.0.1', port: this.#targetPort, method, path, headers, setHost: false });
      const [response] = (await once(passed.end(body), 'response')) as [IncomingMessage];
      await buffer(response);
    });
  }

  #pass(incoming: IncomingMessage, outgoing: ServerResponse, unruly: 'cut' | 'lose' | undefined): void {
    const { method, url: path, rawHeaders: headers } = incoming;
    const passed = request({ host: '127.0.0.1', port: this.#targetPort, method, path, headers, setHost: false });
    passed.on('continue', () => outgoing.writeContinue());
    passed.on('error', () => incoming.socket.destroy());
    const cut = () => incoming.socket.destroy();
    passed.on('response', (response) => {
      if (unruly === 'lose') return void response.resume().on('end', cut);
      const changed = this.changeHeaders?.({ method: method ?? '', target: path ?? '' });
      outgoing.writeHead(response.statusCode ?? 0, changed ? { ...response.headers, ...changed } : response.rawHeaders);
      if (unruly === undefined) return void response.pipe(outgoing);
      response.on('end', cut);
      response.once('data', (piece: Buffer) => outgoing.write(piece.subarray(0, piece.byteLength / 2), cut));
    });
    incoming.pipe(passed);
  }
}

function answer(outgoing: ServerResponse, status: number, code: string, headers: Record<string, string> = {}): void {
  const body = `<Error><Code>${code}</Code><Message>as the test wants it</Message></Error>`;
  outgoing.writeHead(status, { ...headers, connection: 'close' }).end(body);
}
