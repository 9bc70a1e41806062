/** The failures that the simulated network must show as a real one does. The stories cover its ordinary work. */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { connect, createServer, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { addMachine } from '../machine.ts';
import { VirtualProcess } from '../process.ts';
import { randomBytes } from '../random.ts';
import { nowMs, sleep, tester } from '../scheduler.ts';
import { dropPackets, heal, limit, locate, setDistance, setPower } from './links.ts';

/** Connects to a server on a new machine, which returns what it receives. */
async function connectToEcho(name: string) {
  const machine = addMachine(name);
  const server = new VirtualProcess(machine);
  server.run(() => createServer({ allowHalfOpen: true }, (socket) => socket.pipe(socket)).listen(7));
  const socket = connect(7, name);
  await once(socket, 'connect');
  return { machine, server, socket };
}

async function failureOf(socket: Socket): Promise<string> {
  return (await once(socket, 'error'))[0].code;
}

test('a paused reader holds up the writer, and a cut loses no bytes', async () => {
  const { machine, server, socket } = await connectToEcho('paused');
  const bytes = randomBytes(2_000_000);
  server.pause();
  socket.end(bytes);
  await sleep(1_000);
  expect(socket.writableFinished).toBe(false);
  dropPackets([machine], [tester.machine]);
  server.resume();
  await sleep(10_000);
  expect(socket.bytesRead).toBe(0);
  heal();
  expect((await buffer(socket)).equals(bytes)).toBe(true);
});

test('the connections of a killed process end, and new ones are refused', async () => {
  const { server, socket } = await connectToEcho('killed');
  server.exit(null);
  expect(await text(socket)).toBe('');
  expect(await failureOf(connect(7, 'killed'))).toBe('ECONNREFUSED');
});

test('a machine without power is silent, and resets its old connections when it is back', async () => {
  const { machine, server, socket } = await connectToEcho('dark');
  const probing = connect({ port: 7, host: 'dark', keepAlive: true, keepAliveInitialDelay: 5_000 });
  await once(probing, 'connect');
  setPower(machine, false);
  server.exit(null);
  expect(await Promise.all([probing, connect(7, 'dark')].map(failureOf))).toEqual(['ETIMEDOUT', 'ETIMEDOUT']);
  setPower(machine, true);
  await sleep(200_000);
  expect(socket.readyState).toBe('open');
  socket.write('anybody there?');
  expect(await failureOf(socket)).toBe('ECONNRESET');
});

test('connections share a slow link', async () => {
  const { machine, socket } = await connectToEcho('slow');
  limit(machine, 8);
  const startMs = nowMs();
  await Promise.all([socket, connect(7, 'slow')].map((each) => buffer(each.end(Buffer.alloc(1_000_000)))));
  expect((nowMs() - startMs) / 1000).toBeCloseTo(2, 0);
});

test('a distance delays every answer, and a lost packet delays it until the retransmission', async () => {
  const { machine, socket } = await connectToEcho('distant');
  setDistance({ roundTripMs: 40, lossPercent: 5 });
  locate(tester.machine, 'here');
  locate(machine, 'there');
  const times: number[] = [];
  while (times.length < 1_000) {
    const startMs = nowMs();
    socket.write('x');
    await once(socket, 'data');
    times.push(nowMs() - startMs);
  }
  expect(Math.min(...times)).toBeCloseTo(40, -1);
  expect(times.filter((ms) => ms > 240).length).toBeCloseTo(100, -2);
});

test.each([
  { sent: 'GET / HT', status: 408, seconds: 60 },
  { sent: 'PUT / HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n', status: 408, seconds: 300 },
  { sent: 'GET / HTTP/1.1\r\nhost: a\r\n\r\n', status: 200, seconds: 6 },
])('node:http closes a silent connection after $seconds seconds', async ({ sent, status, seconds }) => {
  await using _ = createHttpServer((request, response) => request.pipe(response)).listen(80);
  const startMs = nowMs();
  const socket = connect(80);
  socket.write(sent);
  expect(await text(socket)).toContain(`HTTP/1.1 ${status}`);
  expect((nowMs() - startMs) / 1000).toBeCloseTo(seconds, 0);
});

test('the waits of a story fail when their virtual time is over', async () => {
  const never = () => new Promise(() => undefined);
  await expect(expect.poll(() => 1).toBe(2)).rejects.toThrow('virtual time');
  await expect(expect.poll(() => 1).not.toBe(1)).rejects.toThrow('virtual time');
  await expect(expect.poll(never).toBeUndefined()).rejects.toThrow('virtual time');
});
