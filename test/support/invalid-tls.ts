/** A TLS client that can break the protocol after its handshake. */
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import { testCertificate } from './test-certificate.ts';

/** Connects to a server with the test certificate on loopback, and sends `text`. */
export function connectFaultyClient(port: number, text: string) {
  const socket = new Socket().on('error', () => undefined).connect(port, '127.0.0.1');
  const write = (bytes: Buffer, _: unknown, done: () => void) => socket.write(bytes, () => done());
  const relay = new Duplex({ read: () => undefined, write });
  socket.on('data', (bytes) => relay.push(bytes));
  connect({ ca: testCertificate.cert, servername: 'localhost', socket: relay }).write(text);
  return {
    socket,
    // The client must not see the server's alert, because it would then close the connection itself.
    sendInvalidRecord: () => void socket.removeAllListeners('data').write('This is not a TLS record.'),
  };
}
