/**
 * TLS with pre-shared keys, as between nodes and between sites. A wrong key is refused as in real TLS, but nothing is
 * encrypted. The client sends one line with its identity and a hash of its key, and the server answers with one byte.
 */
import { hash } from 'node:crypto';
import { Socket } from 'node:net';
import tls from 'node:tls';
import type { Handle } from './handle.ts';
import type { InnerSocket } from './internals.ts';

type ClientOptions = {
  readonly isServer?: false;
  readonly pskCallback: () => { readonly identity: string; readonly psk: Uint8Array };
};
type ServerOptions = {
  readonly isServer: true;
  readonly pskCallback: (socket: Socket, identity: string) => Uint8Array | null;
};

/** The first bytes of these records in real TLS. */
const records = { alert: '\x15', handshake: '\x16' };

class PskSocket extends Socket {
  readonly encrypted = true;
  readonly #handle: Handle;
  #hello = '';
  /** The write that waits for the end of the handshake. */
  #waiting: (() => void) | undefined;

  constructor(plain: Socket, options: ClientOptions | ServerOptions) {
    const handle = (plain as InnerSocket)._handle as Handle;
    if (plain.readableLength > 0) handle.endpoint.received.unshift(plain.read());
    super({ handle, allowHalfOpen: plain.allowHalfOpen } as object);
    this.#handle = handle;
    plain.on('error', (error) => this.destroy(error));
    plain.once('connect', () => this.emit('connect'));
    plain.once('close', () => this.destroy());
    this.once('close', () => {
      plain.destroy();
      if (!this.isSessionReused()) this.#waiting?.();
    });
    handle.handshake = () => this.#continueHandshake(options);
    handle.readStart();
    if (options.isServer) return;
    const { identity, psk } = options.pskCallback();
    this.#send(`${records.handshake}${encodeURIComponent(identity)} ${hash('sha256', psk)}\n`);
  }

  /** Node.js reports the use of a pre-shared key in this way. */
  isSessionReused(): boolean {
    return this.#handle.handshake === undefined;
  }

  _writeGeneric(...args: Parameters<InnerSocket['_writeGeneric']>): void {
    const write = () => (Socket.prototype as InnerSocket)._writeGeneric.apply(this, args);
    if (this.isSessionReused()) write();
    else this.#waiting = write;
  }

  #continueHandshake(options: ClientOptions | ServerOptions): void {
    const text = this.#handle.endpoint.read(options.isServer ? 1024 : 1).toString('latin1');
    if (text === '') this.#fail('ECONNRESET', 'Socket disconnected before secure TLS connection was established');
    else if (options.isServer) this.#readHello(text, options);
    else if (text === records.handshake) this.#succeed('secureConnect');
    else if (text === records.alert) this.#fail('ERR_SSL_SSL/TLS_ALERT_HANDSHAKE_FAILURE', 'alert handshake failure');
    else this.#fail('ERR_SSL_WRONG_VERSION_NUMBER', 'wrong version number');
  }

  #readHello(text: string, { pskCallback }: ServerOptions): void {
    this.#hello += text;
    if (!this.#hello.startsWith(records.handshake)) this.#fail('ERR_SSL_WRONG_VERSION_NUMBER', 'wrong version number');
    if (this.destroyed || !this.#hello.endsWith('\n')) return;
    const [identity = '', proof] = this.#hello.slice(1, -1).split(' ');
    const key = pskCallback(this, decodeURIComponent(identity));
    const isProven = key !== null && hash('sha256', key) === proof;
    this.#send(isProven ? records.handshake : records.alert);
    if (isProven) this.#succeed('secure');
    else this.#fail('ERR_SSL_BINDER_DOES_NOT_VERIFY', 'binder does not verify');
  }

  #send(text: string): void {
    this.#handle.endpoint.send(Buffer.from(text, 'latin1'));
  }

  #succeed(event: string): void {
    this.#handle.handshake = undefined;
    this.#waiting?.();
    this.emit(event);
  }

  #fail(code: string, message: string): void {
    this.destroy(Object.assign(new Error(message), { code }));
  }
}

function connect({ socket, pskCallback }: Partial<ClientOptions> & { socket?: Socket }, onSecure?: () => void): Socket {
  if (socket === undefined || pskCallback === undefined)
    throw new Error('TLS with certificates is not simulated; use real processes');
  const secure = new PskSocket(socket, { pskCallback });
  return onSecure === undefined ? secure : secure.once('secureConnect', onSecure);
}

export function installTls(): void {
  Object.assign(tls, { connect, TLSSocket: PskSocket });
}
