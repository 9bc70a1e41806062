import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { totalBytes } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { httpBudgetOf } from '../../base/net/read-budget.ts';
import { threadTimeOf } from '../../base/teams/thread-time.ts';
import { MiB } from '../../base/units.ts';
import { defaultS3Limits } from '../s3/limits.ts';
import { HeaderFields } from '../s3/request.ts';
import { BrowserTransport } from './browser-transport.ts';

const head = { method: 'PUT', target: '/bucket/key', headers: new HeaderFields([]) };
const upload = { limits: defaultS3Limits, head, client: { address: '127.0.0.1', isSecure: false } };

async function startUpload(clock = systemClock) {
  const server = createServer().listen(0, '127.0.0.1');
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const sending = request({ host: '127.0.0.1', port, method: 'PUT' });
  sending.on('error', () => undefined).end(Buffer.alloc(4 * MiB));
  const [incoming, response] = (await once(server, 'request')) as [IncomingMessage, ServerResponse];
  const options = { clock, ...upload };
  const transport = new BrowserTransport(incoming, response, options);
  return { incoming, budget: transport.budget, body: transport.readBody() };
}

test('the memory of a body is freed when the sink has had it', async () => {
  const { incoming, body } = await startUpload();
  const pieces: Uint8Array[] = [];
  incoming.on('data', (piece) => pieces.push(piece));
  const sink = { wantedBytes: Infinity, write: () => undefined };
  await body.receive(sink);
  expect(totalBytes(pieces)).toBeLessThan(MiB);
});

test('the time of the sink is charged to its team', async () => {
  let nowMs = 0;
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const { body, budget } = await startUpload(clock);
  budget.chargeTo('vision');
  await body.receive({ wantedBytes: Infinity, write: () => void nowMs++ });
  const charged = new Map<string, number>();
  threadTimeOf(clock).report((team, ms) => charged.set(team, ms));
  expect(charged.get('vision')).toBeGreaterThan(nowMs / 2);
});

test('tiny chunks that nobody has asked for wait in few buffers', async () => {
  const server = createServer((incoming, response) => {
    const options = { clock: systemClock, ...upload };
    server.emit('transport', new BrowserTransport(incoming, response, options), incoming);
  }).listen(0, '127.0.0.1');
  server.on('connection', (socket) => httpBudgetOf(socket, systemClock));
  onTestFinished(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  const chunks = '1\r\na\r\n1\r\nb\r\n'.repeat(2_000);
  client.write(`PUT / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n${chunks}0\r\n\r\n`);
  const [transport, incoming] = (await once(server, 'transport')) as [BrowserTransport, IncomingMessage];
  await expect.poll(() => incoming.readableLength).toBeGreaterThan(0);
  let [text, pieces, heldBytes] = ['', 0, 0];
  incoming.on('data', (piece: Uint8Array) => {
    pieces++;
    heldBytes += piece.buffer.byteLength;
  });
  const write = (bytes: Uint8Array) => {
    text += Buffer.from(bytes).toString();
  };
  await transport.readBody().receive({ wantedBytes: Infinity, write });
  expect(text).toBe('ab'.repeat(2_000));
  expect(pieces).toBeLessThan(10);
  expect(heldBytes).toBe(text.length);
});
