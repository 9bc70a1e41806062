/** Sends bytes to a server, and checks that each request among them gets exactly one well-formed response. */
import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { type Message, parseRequests, parseResponses } from './judge.ts';
import { latin1 } from './target.ts';

/** This request follows the others. A surplus response would take the place of its response. */
const lastRequest = latin1('GET /last-request HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n');

/** Resolves with the responses to the requests in `sent`. There are fewer if the server closes the connection. */
export async function exchange(port: number, sent: Buffer): Promise<readonly Message[]> {
  const { messages: requests, isCutOff, error } = parseRequests(sent);
  const isValid = error === undefined && !isCutOff;
  const received = await (isValid ? talk(port, Buffer.concat([sent, lastRequest]), false) : talk(port, sent, true));
  const responses = parseResponses(received, requests);
  const shown = `The server sent:\n${received.toString('latin1', 0, 3000)}`;
  assert.equal(responses.error, undefined, `A response is not valid HTTP: ${responses.error}. ${shown}`);
  assert.ok(responses.messages.length <= requests.length + 1, `There are more responses than requests. ${shown}`);
  for (const { status, headers } of responses.messages) {
    assert.ok(headers.includes('x-amz-request-id'), `A response has no request id. ${shown}`);
    assert.notEqual(status, 500, `The server had an internal error. ${shown}`);
  }
  if (!isValid) return responses.messages.slice(0, requests.filter(({ isComplete }) => isComplete).length);
  assert.ok(!responses.isCutOff, `A response is incomplete. ${shown}`);
  assert.equal(responses.messages.at(-1)?.keepsAlive, false, `A request got no response. ${shown}`);
  const last = responses.messages[requests.length];
  assert.ok(last?.body.includes('/last-request') !== false, `The last request got another one's response. ${shown}`);
  return responses.messages.slice(0, requests.length);
}

/** Resolves with everything that arrives until the server closes the connection. */
function talk(port: number, sent: Buffer, endsSending: boolean): Promise<Buffer> {
  const { promise, resolve } = Promise.withResolvers<Buffer>();
  const pieces: Buffer[] = [];
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  socket.on('data', (piece: Buffer) => pieces.push(piece));
  // A server that refuses a request may reset the connection. The caller judges what has arrived until then.
  socket.on('error', () => undefined);
  socket.on('close', () => resolve(Buffer.concat(pieces)));
  if (endsSending) socket.end(sent);
  else socket.write(sent);
  return promise;
}
