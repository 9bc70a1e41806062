import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { s3Codes } from '../../../../src/api/s3/errors.ts';
import type { AnyOperation } from '../../../../src/api/s3/operation.ts';
import { operations } from '../../../../src/api/s3/operations/operations.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import type { RawResponse } from '../../../support/raw-http.ts';
import { type DocumentCodes, documentDefects } from './defects/document-defects.ts';
import { framingDefects } from './defects/framing-defects.ts';
import { goodPayloads, payloadDefects, unwantedBody } from './defects/payload-defects.ts';
import { presignedDefects } from './defects/presigned-defects.ts';
import { signatureDefects } from './defects/signature-defects.ts';
import { draftOf } from './draft.ts';
import { bytesOf, type Defect, otherLastDigit, type Wire, withHeader } from './wire.ts';
import { WireStore } from './wire-store.ts';

/** The data threads run the same operations, so one of each kind is enough for them. */
const samples = ['GetObject', 'HeadObject', 'PutObject', 'DeleteObjects', 'DeleteObject'];
const takesSamples = process.env.COPYSET_THREADS !== undefined;
const routes: readonly AnyOperation[] = operations.filter(
  ({ name }, at) => !takesSamples || at === 0 || samples.includes(name),
);
/** PostObject refuses a body that is not a form before it reads it. The tests of the form reader send damaged forms. */
const withoutForms = routes.filter(({ name }) => name !== 'PostObject');
const takingBodies = withoutForms.filter(({ body }) => body !== 'none');
const takingDocuments = routes.filter(({ body }) => body === 'document');
const takingNone = routes.filter(({ body }) => body === 'none');
const byName = (route: AnyOperation) => [route.name, route] as const;

let folder: string;
let store: WireStore;
/** What the store returns before any malformed request. */
let digest: Readonly<Record<string, string>>;
let served: string;
let slowLoris: Promise<RawResponse>;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-wire-'));
  store = await WireStore.start(join(folder, 'store'));
  digest = await store.digest();
  served = await store.serve();
  slowLoris = beginSlowLoris();
});

afterAll(async () => {
  await store[Symbol.asyncDispose]();
  await rm(folder, { recursive: true, force: true });
});

/** The error code of the response; for HEAD, which has no body, the status. */
function shown({ method }: Wire, { status, body }: RawResponse): string {
  if (method === 'HEAD') return String(status);
  return /<Code>(.*?)<\/Code>/.exec(body.toString())?.[1] ?? `${status} without a code`;
}

function wanted({ method }: Wire, { code }: Defect): string {
  return method === 'HEAD' ? String(s3Codes[code].status) : code;
}

/**
 * Sends all malformed requests to one route. Each must get its error code, and the next request must work. At the end,
 * nothing in the store may have changed. Every write has a new time and version, so a change cannot be undone
 * unnoticed.
 */
async function attack(route: AnyOperation, defects: readonly Defect[]): Promise<void> {
  const seen: Record<string, string> = {};
  const expected: Record<string, string> = {};
  for (const defect of defects) {
    const wire = defect.wire(draftOf(route, store.names), store.signer);
    const reply = await store.send(wire).then((each) => shown(wire, each), String);
    const next = await store.serve();
    seen[defect.name] = next === served ? reply : `${reply}, and then ${next}`;
    expected[defect.name] = wanted(wire, defect);
  }
  expect(seen).toEqual(expected);
  expect(await store.digest()).toEqual(digest);
}

describe('an invalid signature', () => {
  test.concurrent.each(routes.map(byName))('in the header: %s', (_, route) => attack(route, signatureDefects));
  test.concurrent.each(routes.map(byName))('in the query: %s', (_, route) => attack(route, presignedDefects));
});

/** If the checksum header describes the resulting object, it does not apply to the body. */
function payloadDefectsOf(route: AnyOperation): readonly Defect[] {
  const isOfObject = 'checksumIsOfObject' in route;
  const defects = payloadDefects.filter(({ isHeadChecksum = false }) => !(isOfObject && isHeadChecksum));
  if (route.batchOf === undefined) return defects;
  // A batch is refused before its body is read, unless its signature covers that body.
  return defects.map((each) =>
    /^unsigned(?!: content-md5|.*crc16)/.test(each.name) ? { ...each, code: 'AccessDenied' } : each,
  );
}

describe('a manipulated body', () => {
  test.concurrent.each(takingBodies.map(byName))('%s', (_, route) => attack(route, payloadDefectsOf(route)));
  test.concurrent.each(takingNone.map(byName))('where none is taken: %s', (_, route) => attack(route, [unwantedBody]));
});

describe('a request that is not valid HTTP', () => {
  test.concurrent.each(withoutForms.map(byName))('%s', (_, route) => attack(route, framingDefects));
});

/** All documents except policies, checkpoint rules and batches are XML. Some are read as text first. */
function codesOf({ name }: AnyOperation): DocumentCodes {
  if (/CheckpointRule|Batch/.test(name)) return { malformed: 'InvalidRequest', notText: 'InvalidRequest' };
  return {
    malformed: name.includes('Policy') ? 'MalformedPolicy' : 'MalformedXML',
    notText: /Policy|Cors|PublicAccess/.test(name) ? 'InvalidRequest' : 'MalformedXML',
  };
}

describe('a malformed document', () => {
  // Many large documents at once compete for the server, which on a busy machine answers some with SlowDown.
  test.each(takingDocuments.map(byName))('%s', (_, route) => attack(route, documentDefects(codesOf(route))));
});

describe('a client that disconnects', () => {
  test.concurrent.each(takingBodies.map(byName))('in the middle of the body of %s leaves nothing', async (_, route) => {
    const draft = draftOf(route, store.names);
    const headers = draft.headers.filter(([name]) => name !== 'content-length');
    const connection = await store.connect();
    connection.send(bytesOf(store.signer.signed({ ...draft, headers: [...headers, ['content-length', '1000']] })));
    await systemClock.sleep(20);
    connection.end();
    await systemClock.sleep(20);
    expect(await store.digest()).toEqual(digest);
  });

  test('in the middle of the head gets a timeout', async () => {
    const reply = await slowLoris;
    expect(shown({ method: 'GET' } as Wire, reply)).toBe('RequestTimeout');
  });
});

async function beginSlowLoris(): Promise<RawResponse> {
  const connection = await store.connect();
  const answer = connection.receive();
  let isAnswered = false;
  const settled = () => {
    isAnswered = true;
  };
  answer.then(settled, settled);
  connection.send('GET / HTTP/1.1\r\nHost: wire.test\r\n');
  for (let at = 0; !isAnswered; at++) {
    connection.send(`X-${at}: x\r\n`);
    await systemClock.sleep(500);
  }
  return await answer;
}

describe('on one connection', () => {
  test.concurrent.each(routes.map(byName))(
    'the refusal of %s and what follows are answered in turn',
    async (_, route) => {
      const { signer } = store;
      const good = signer.signed(draftOf(routes[0] as AnyOperation, store.names));
      const draft = { ...draftOf(route, store.names), body: Buffer.alloc(0) };
      const empty = { ...draft, headers: draft.headers.filter(([name]) => name !== 'content-length') };
      const bad = withHeader(signer.signed(empty), 'authorization', otherLastDigit);
      const connection = await store.connect();
      connection.send(Buffer.concat([bad, good, bad, good].map(bytesOf)));
      for (const wire of [bad, good, bad, good]) {
        const { status } = await connection.receive(wire.method);
        expect(status).toBe(wire === good ? 200 : 403);
      }
      connection.end();
    },
  );

  test('a client that waits for 100 Continue gets only the error', async () => {
    const draft = { method: 'PUT', target: '/wire/key', headers: [['content-length', '5'] as const] };
    const signed = store.signer.signed({
      ...draft,
      headers: [...draft.headers, ['expect', '100-continue']],
      body: Buffer.alloc(0),
      payload: 'UNSIGNED-PAYLOAD',
    });
    const refused = await store.send(withHeader(signed, 'authorization', otherLastDigit));
    expect([refused.status, refused.interim]).toEqual([403, []]);
  });
});

/**
 * These requests change the store, so they run last. They show that the malformed requests fail for the right reason.
 */
describe('the same requests without a defect', () => {
  const codesOfPayloads = new Set(payloadDefects.map(({ code }) => code as string));
  codesOfPayloads.delete('InvalidRequest');
  const cases = takingBodies.flatMap((route) => Object.keys(goodPayloads).map((mode) => [route.name, mode] as const));

  test.each(cases)('%s, %s', async (name, mode) => {
    const route = routes.find((each) => each.name === name) as AnyOperation;
    const wire = goodPayloads[mode]?.(draftOf(route, store.names), store.signer) as Wire;
    const reply = await store.send(wire);
    if (route.body === 'object') expect([reply.status, reply.body.toString()]).toEqual([200, '']);
    else if (route.batchOf !== undefined && /^(un|pre)signed/.test(mode))
      expect(shown(wire, reply)).toBe('AccessDenied');
    else if (route.body === 'archive') expect(reply.body.toString()).toContain('tar archive');
    else expect(codesOfPayloads).not.toContain(shown(wire, reply));
  });
});
