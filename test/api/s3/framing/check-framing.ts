/**
 * However an upload is split and paused, the result must be the same as if node:http had parsed it and its body had
 * been decoded in one piece. A failure names its seed, with which these functions repeat it.
 */

import { once } from 'node:events';
import { connect } from 'node:net';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { expect } from 'vitest';
import { Payload, readDocument, readExpectedBody } from '../../../../src/api/s3/body.ts';
import { ArrivingBody } from '../../../../src/api/s3/http/arriving-body.ts';
import { Llhttp, RequestParser } from '../../../../src/api/s3/http/socket/request-parser.ts';
import { ClientWait } from '../../../../src/api/s3/http/transport.ts';
import { defaultS3Limits } from '../../../../src/api/s3/limits.ts';
import { HeaderFields } from '../../../../src/api/s3/request.ts';
import { parsePayloadMode } from '../../../../src/api/s3/signature/parse-signature.ts';
import { assert } from '../../../../src/base/assert.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { CopysetError, throwIfBug } from '../../../../src/base/errors.ts';
import { ReadBudget } from '../../../../src/base/net/read-budget.ts';
import { type Random, seededRandom } from '../../../../src/base/random.ts';
import { type ByteSource, byteSourceOf } from '../../../../src/base/streams/byte-source.ts';
import { observed } from '../../../../src/base/streams/byte-stages.ts';
import { KiB } from '../../../../src/base/units.ts';
import { startChecksum } from '../../../../src/contracts/s3/checksum.ts';
import { bodyOf } from '../../../support/bodies.ts';
import type { TestS3Api } from '../../../support/s3-api.ts';
import { parseWithNode, randomSize, randomUpload, split, type Upload } from './uploads.ts';

const llhttp = new Llhttp();

function payloadOf({ payload, headers, seed }: Upload, source: ByteSource): Payload {
  const mode = parsePayloadMode(payload);
  const expected = readExpectedBody(new HeaderFields(headers.flat()), mode);
  return new Payload({
    source,
    mode,
    seed,
    expected,
    maxBytes: Infinity,
    maxChunkBytes: Infinity,
  });
}

async function succeeds(work: Promise<unknown>): Promise<boolean> {
  return (await work.then(() => true, throwIfBug)) === true;
}

async function referenceFor(upload: Upload) {
  const { body, nextTarget } = await parseWithNode(upload.wire);
  const isValid = !!body && (await succeeds(readDocument(payloadOf(upload, byteSourceOf(bodyOf(body).buffers)))));
  return { isValid: isValid || upload.isIntact, nextTarget };
}

/** Checks the parser and the stages behind it without sockets, so the seed decides every split and pause. */
export async function checkStages(seed: number): Promise<void> {
  const random = seededRandom(seed);
  const upload = randomUpload(random, 300 * KiB);
  let nowMs = 0;
  const clock = { ...systemClock, monotonicMs: () => nowMs++ / 16 };
  const clientWait = new ClientWait(clock, defaultS3Limits);
  const budget = new ReadBudget(clock);
  const body = new ArrivingBody({ clientWait, budget, proceed: () => undefined, resume: () => undefined });
  const paced = observed(body, () => (random.integer(16) === 0 ? () => nextIteration() : undefined));
  const pieces: Buffer[] = [];
  const consuming = succeeds(consume(random, payloadOf(upload, paced), pieces)).finally(() => body.discard());
  const [isValid, nextTarget] = await Promise.all([consuming, feed(random, upload.wire, body)]);
  expect({ isValid, nextTarget }, `seed ${seed}`).toEqual(await referenceFor(upload));
  if (isValid) expect(Buffer.concat(pieces).equals(upload.data), `the data of seed ${seed}`).toBe(true);
}

/** Acts as the connection, which like TLS may deliver after a pause. Returns the target of the next request. */
async function feed(random: Random, wire: Buffer, body: ArrivingBody): Promise<string | undefined> {
  const parser = new RequestParser(llhttp, defaultS3Limits.maxHeadBytes);
  using _parser = { [Symbol.dispose]: () => parser.close() };
  const targets: string[] = [];
  const isInBody = () => targets.length === 1 && !parser.isComplete;
  const take = (bytes: Uint8Array) => {
    for (let at = 0; at < bytes.length;) {
      const rest = bytes.subarray(at);
      const { taken, failure, head } = isInBody()
        ? { ...parser.takeBody(rest, body), head: undefined }
        : parser.takeHead(rest);
      if (head !== undefined) targets.push(head.target);
      if (failure !== undefined || targets.length === 2) return false;
      if (parser.isComplete) body.end();
      at += taken;
    }
    return true;
  };
  for (const piece of split(random, wire, 64 * KiB)) {
    if (random.integer(3) === 0)
      do await nextIteration();
      while (body.isFull);
    const scratch = Buffer.from(piece);
    const continues = take(scratch);
    scratch.fill('!');
    if (!continues) break;
  }
  if (isInBody()) body.fail(new CopysetError('request.invalid', 'the body is malformed or incomplete'));
  return targets[1];
}

/** Receives with sinks that want random amounts, change their minds, and are sometimes aborted. */
async function consume(random: Random, payload: Payload, pieces: Buffer[]): Promise<void> {
  for (let result: unknown; result !== 'ended';) {
    const write = (bytes: Uint8Array) => {
      assert(bytes.length > 0 && bytes.length <= sink.wantedBytes, 'a sink gets only what it wants');
      pieces.push(Buffer.from(bytes));
      sink.wantedBytes -= bytes.length;
      if (random.integer(8) === 0) sink.wantedBytes = random.integer(3);
    };
    const sink = { wantedBytes: randomSize(random, 512 * KiB), write };
    const stop = new AbortController();
    if (random.integer(8) === 0) setImmediate(() => stop.abort(new CopysetError('closed', 'the sink has stopped')));
    result = await payload.receive(sink, stop).catch((error) => error === stop.signal.reason || Promise.reject(error));
    assert(result !== 'full' || sink.wantedBytes === 0, 'a full sink wants nothing');
    sink.wantedBytes = 0;
    if (random.integer(4) === 0) await nextIteration();
  }
  const checksum = await startChecksum('crc32');
  checksum.update(Buffer.concat(pieces));
  await payload.seal(checksum.digest());
}

/** Checks a real server. With TLS, each piece is one record, or several if it is large. */
export async function checkServer(seed: number, s3Api: TestS3Api, ca: string | undefined): Promise<void> {
  const random = seededRandom(seed);
  const upload = randomUpload(random, 2500 * KiB);
  const { address } = s3Api.server;
  const socket = ca === undefined ? connect(address) : connectTls({ ...address, ca, servername: 'localhost' });
  await once(socket.setNoDelay(), ca === undefined ? 'connect' : 'secureConnect');
  const replies: Buffer[] = [];
  socket.on('data', (bytes: Buffer) => replies.push(bytes)).on('error', () => undefined);
  const closed = new Promise((resolve) => socket.on('close', resolve));
  for (const piece of split(random, upload.wire)) {
    await Promise.race([new Promise((resolve) => socket.write(piece, resolve)), closed]);
    if (random.integer(4) === 0) await nextIteration();
  }
  socket.end();
  await closed;
  // A client that has stopped sending may get interim responses (http/gone-clients.ts).
  const statuses =
    Buffer.concat(replies)
      .toString()
      .match(/(?<=HTTP\/1.1 )(?!100)\d{3}/g) ?? [];
  const { isValid, nextTarget } = await referenceFor(upload);
  const stored = await s3Api.get('/bucket/key');
  expect(stored.status, `seed ${seed}`).toBe(isValid ? 200 : 404);
  // The refusal of a malformed body can get lost, because the server closes the connection while the client still
  // sends.
  expect(statuses[0] ?? 'lost', `seed ${seed}`).toMatch(isValid ? /200/ : /4..|lost/);
  if (!isValid) return;
  expect(stored.body.equals(upload.data), `the data of seed ${seed}`).toBe(true);
  if (nextTarget === '/bucket/next') expect(statuses, `seed ${seed}`).toEqual(['200', '403']);
  await s3Api.delete('/bucket/key');
}
