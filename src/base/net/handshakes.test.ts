import { once } from 'node:events';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { connect as connectTls, createSecureContext, createServer } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { testCertificate } from '../../../test/support/test-certificate.ts';
import { afterIteration } from '../clock.ts';
import { paceHandshakes } from './handshakes.ts';

async function connectSilently(count: number) {
  const stack = new DisposableStack();
  onTestFinished(() => stack.dispose());
  let [inThisIteration, most] = [0, 0];
  const countHello = () => {
    most = Math.max(most, ++inThisIteration);
    afterIteration(() => void inThisIteration--);
    return 'echo';
  };
  const server = createServer({ ...testCertificate, ALPNCallback: countHello }, (socket) => {
    socket.on('error', () => undefined).pipe(socket);
  });
  paceHandshakes(server);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stack.defer(() => void server.close());
  const sockets: Socket[] = [];
  while (sockets.length < count) {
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
  return { sockets, echo, mostPerIteration: () => most };
}

test('an iteration works on at most 32 handshakes', async () => {
  const { sockets, echo, mostPerIteration } = await connectSilently(360);
  await Promise.all(sockets.filter((_, at) => at % 3 === 0).map(echo));
  expect(mostPerIteration()).toBeLessThanOrEqual(32);
});

test('silent clients delay a handshake on a busy server by few iterations', async () => {
  const { sockets, echo } = await connectSilently(450);
  let iterations = 0;
  const busy = setInterval(() => {
    iterations++;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12);
  });
  onTestFinished(() => clearInterval(busy));
  await echo(sockets[400] as Socket);
  expect(iterations).toBeLessThan(20);
});

test('a hello in tiny records is not read to its end', async () => {
  const server = createServer(testCertificate);
  paceHandshakes(server);
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  // The message announces 128 KiB, so OpenSSL would wait for more.
  const hello = Buffer.concat([Buffer.of(1, 2, 0, 0), Buffer.alloc(20_000)]);
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  socket.resume().write(Buffer.from([...hello].flatMap((byte) => [22, 3, 1, 0, 1, byte])));
  await expect.poll(() => socket.destroyed).toBe(true);
});
