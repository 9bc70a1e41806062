import { once } from 'node:events';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { connect as connectTls, createSecureContext, createServer } from 'node:tls';
import { expect, test } from 'vitest';
import { testCertificate } from '../../test/support/test-certificate.ts';
import { afterTurn } from './clock.ts';
import { paceHandshakes } from './handshakes.ts';

test('a turn works on at most 32 handshakes, and silent clients hold up no others', async () => {
  using stack = new DisposableStack();
  let [inThisTurn, most] = [0, 0];
  const countHello = () => {
    most = Math.max(most, ++inThisTurn);
    afterTurn(() => void inThisTurn--);
    return 'echo';
  };
  const server = createServer({ ...testCertificate, ALPNCallback: countHello }, (socket) => {
    socket.on('error', () => undefined).pipe(socket);
  });
  paceHandshakes(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stack.defer(() => void server.close());
  const sockets: Socket[] = [];
  while (sockets.length < 160) {
    const socket = stack.adopt(connect((server.address() as AddressInfo).port, '127.0.0.1'), (each) => each.destroy());
    await Promise.all([once(server, 'connection'), once(socket, 'connect')]);
    sockets.push(socket);
  }
  const secureContext = createSecureContext({ ca: testCertificate.cert });
  const echo = async (socket: Socket) => {
    const secure = connectTls({ socket, secureContext, servername: 'localhost', ALPNProtocols: ['echo'] });
    secure.write('hello');
    expect(String(await once(secure, 'data'))).toBe('hello');
  };
  await Promise.all(sockets.slice(40, -40).map(echo));
  expect(most).toBeLessThanOrEqual(32);
});
