import { expect, test } from 'vitest';
import { Llhttp, Message, ok, paused, pausedForUpgrade, RequestParser } from './request-parser.ts';

const head = 'PUT /a%20b?c HTTP/1.1\r\nHost: x\r\nEmpty:\r\nPadded:  y \t\r\nContent-Length: 5\r\n\r\n';

function open() {
  const llhttp = new Llhttp();
  const body: string[] = [];
  const message = new Message((from, bytes) => void body.push(`${from}+${bytes}`));
  return { llhttp, message, body, parser: llhttp.open() };
}

test("undici's llhttp stops at the first byte of a body and reports the head", () => {
  const { llhttp, message, parser } = open();
  const { code, taken } = llhttp.execute(parser, Buffer.from(`${head}hello`), message);
  expect([code, taken]).toEqual([paused, head.length]);
  expect(message).toMatchObject({
    target: '/a%20b?c',
    rawHeaders: ['Host', 'x', 'Empty', '', 'Padded', 'y \t', 'Content-Length', '5'],
    isHeadComplete: true,
    isComplete: false,
    keepsAlive: true,
  });
  expect([llhttp.method(parser), llhttp.minorVersion(parser)]).toEqual(['PUT', 1]);
});

test('it only counts the bytes of a body with a Content-Length, and stops after the last one', () => {
  const { llhttp, message, body, parser } = open();
  llhttp.execute(parser, Buffer.from(head), message);
  llhttp.resume(parser);
  expect(llhttp.count(parser, 3, message)).toEqual({ code: ok, taken: 3 });
  expect(llhttp.count(parser, 20, message)).toEqual({ code: paused, taken: 2 });
  expect(body).toEqual(['0+3', '0+2']);
  expect(message.isComplete).toBe(true);
});

test('it can count more bytes than its memory holds', () => {
  const { llhttp, message, body, parser } = open();
  const bytes = 2 ** 28;
  llhttp.execute(parser, Buffer.from(`PUT / HTTP/1.1\r\nContent-Length: ${2 * bytes}\r\n\r\n`), message);
  llhttp.resume(parser);
  expect(llhttp.count(parser, bytes, message)).toEqual({ code: ok, taken: bytes });
  expect(llhttp.count(parser, bytes + 7, message)).toEqual({ code: paused, taken: bytes });
  expect(body).toEqual([`0+${bytes}`, `0+${bytes}`]);
});

test('it completes a request without a body after its head, and continues with HTTP after an upgrade request', () => {
  const { llhttp, message, parser } = open();
  const upgrade = 'GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n';
  llhttp.execute(parser, Buffer.from(upgrade), message);
  llhttp.resume(parser);
  expect(llhttp.count(parser, 0, message).code).toBe(paused);
  llhttp.resume(parser);
  expect(llhttp.count(parser, 0, message).code).toBe(pausedForUpgrade);
  llhttp.resumeAfterUpgrade(parser);
  llhttp.count(parser, 0, message);
  expect(llhttp.finish(parser, message)).toBe(ok);
  expect(llhttp.execute(parser, Buffer.from(upgrade), message)).toEqual({ code: paused, taken: upgrade.length });
});

test('it reports the same error codes as node:http', () => {
  const { llhttp, message, parser } = open();
  const both = 'PUT / HTTP/1.1\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n';
  const { code } = llhttp.execute(parser, Buffer.from(both), message);
  expect(llhttp.failure(parser, code)).toEqual({
    code: 'HPE_INVALID_TRANSFER_ENCODING',
    reason: "Transfer-Encoding can't be present with Content-Length",
  });
});

test('an end in the middle of a head is an error', () => {
  const { llhttp, message, parser } = open();
  llhttp.execute(parser, Buffer.from('GET / HT'), message);
  expect(llhttp.failure(parser, llhttp.finish(parser, message)).code).toBe('HPE_INVALID_EOF_STATE');
});

test('many parsers share its memory, even when it grows', () => {
  const { llhttp } = open();
  const parsers = Array.from({ length: 10_000 }, () => ({
    parser: llhttp.open(),
    message: new Message(() => undefined),
  }));
  for (const { parser, message } of parsers) llhttp.execute(parser, Buffer.from('GET /ab'), message);
  for (const { parser, message } of parsers) {
    llhttp.execute(parser, Buffer.from('c HTTP/1.1\r\n\r\n'), message);
    expect([message.target, message.isHeadComplete]).toEqual(['/abc', true]);
    llhttp.close(parser);
  }
});

test.each([100, 2 ** 32 + 100])('it tells how much is left of a chunk of %i bytes, and only counts that', (bytes) => {
  const { llhttp, message, body, parser } = open();
  llhttp.execute(parser, Buffer.from('PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n'), message);
  llhttp.resume(parser);
  llhttp.execute(parser, Buffer.from(`${bytes.toString(16)}\r\nabc`), message);
  expect(llhttp.leftInChunk(parser)).toBe(bytes - 3);
  expect(llhttp.count(parser, 97, message)).toEqual({ code: ok, taken: 97 });
  expect([body.at(-1), llhttp.leftInChunk(parser)]).toEqual(['0+97', bytes - 100]);
});

test('a body with an empty Transfer-Encoding ends at its Content-Length', () => {
  const parser = new RequestParser(new Llhttp(), 1024);
  parser.takeHead(Buffer.from('PUT / HTTP/1.1\r\nTransfer-Encoding:\r\nContent-Length: 1000\r\n\r\n'));
  expect(parser.takeBody(new Uint8Array(2000), { push: () => undefined })).toEqual({ taken: 1000 });
  expect(parser.isComplete).toBe(true);
});
