/** Copies and completions whose response begins before their commit, and completions that run twice at once. */
import { expect, onTestFinished, test } from 'vitest';
import { fillParts } from '../../../../test/support/many-records.ts';
import { type Ask, elementTexts, errorCode, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { seededRandom } from '../../../base/random.ts';
import { expiringAfter } from '../../../store/catalog/lifecycle/rules.ts';
import { allVersions } from '../../../store/catalog/records/version.ts';
import { allParts } from '../../../store/catalog/uploads.ts';
import { type Commit, type Kv, withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';

type Hold = { readonly matches: (call: Commit | 'read') => boolean; readonly wait: () => Promise<void> };

/** Starts a server whose bucket has versioning, default encryption, a lifecycle rule and the object `source`. */
async function start(lateReplyMs: number) {
  const inner = new MemoryKv({ random: seededRandom(1) });
  const holds = new Set<Hold>();
  const pass = async (call: Commit | 'read') => {
    const hold = [...holds].find(({ matches }) => matches(call));
    if (hold !== undefined && holds.delete(hold)) await hold.wait();
  };
  const kv: Kv = {
    ...withCommit(inner, (commit, options) => pass(commit).then(() => inner.commit(commit, options))),
    get: (key, options) => pass('read').then(() => inner.get(key, options)),
    range: (query, options) => pass('read').then(() => inner.range(query, options)),
  };
  const s3 = await startTestS3Api({ kv, limits: { lateReplyMs } });
  onTestFinished(() => s3[Symbol.asyncDispose]());
  const settings = { versioning: 'enabled', encryption: { kind: 'sse-s3' }, lifecycle: expiringAfter(9) } as const;
  await s3.storage.store.changeBucket('bucket', settings);
  await s3.put('/bucket/source', 'data');
  /** Holds the next matching call of the catalog until `release` is called. */
  const hold = (matches: Hold['matches']) => {
    const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const wait = () => {
      reached.resolve();
      return released.promise;
    };
    holds.add({ matches, wait });
    return { reached: reached.promise, release: released.resolve };
  };
  /** Sends the request, and resolves when its response has begun while its commit is held. */
  const begin = async (ask: Ask) => {
    const held = hold(storesData);
    const connection = await s3.connect();
    connection.sendHead(ask.method, ask.target, s3.sign(ask).headers);
    if (ask.body !== undefined) connection.send(ask.body);
    await Promise.all([held.reached, connection.arrived(/1\r\n \r\n/)]);
    return async () => {
      held.release();
      const { headers, body } = await connection.receive();
      return { headers, text: body.toString() };
    };
  };
  const completion = async (): Promise<Ask> => {
    const { target, document } = await fillParts(s3, { count: 1 });
    return { method: 'POST', target, body: document };
  };
  return { s3, hold, begin, completion, clearHolds: () => holds.clear() };
}

function storesData(call: Commit | 'read'): boolean {
  const prefixes = [allVersions.from[0], allParts.from[0]];
  return call !== 'read' && call.put?.some(({ key }) => prefixes.includes(key[0])) === true;
}

const copy: Ask = { method: 'PUT', target: '/bucket/key', headers: [['x-amz-copy-source', 'bucket/source']] };
const objectHeaders = ['x-amz-version-id', 'x-amz-expiration', 'x-amz-server-side-encryption'];
const pick = ({ headers }: { headers: ReadonlyMap<string, string> }, names = objectHeaders) =>
  names.map((name) => headers.get(name) ?? `no ${name}`);

test.each(['copy', 'completion'])('a slow %s has the headers of its object', async (kind) => {
  const { s3, begin, completion } = await start(10);
  const response = await (await begin(kind === 'copy' ? copy : await completion()))();
  expect(response.text).toContain('<ETag>');
  expect(pick(response)).toEqual(pick(await s3.head('/bucket/key')));
  const [sourceId] = pick(await s3.head('/bucket/source'));
  expect(response.headers.get('x-amz-copy-source-version-id')).toBe(kind === 'copy' ? sourceId : undefined);
});

test('a slow copy of a part names its encryption and the version of its source', async () => {
  const { s3, begin } = await start(10);
  const { uploadId } = await fillParts(s3, { count: 1 });
  const response = await (await begin({ ...copy, target: `/bucket/key?partNumber=2&uploadId=${uploadId}` }))();
  const [sourceId] = pick(await s3.head('/bucket/source'));
  expect(pick(response, ['x-amz-server-side-encryption', 'x-amz-copy-source-version-id'])).toEqual([
    'AES256',
    sourceId,
  ]);
});

test.each(['copy', 'completion'])('a %s that is overtaken after it has sent its id must be repeated', async (kind) => {
  const { s3, begin, completion } = await start(10);
  const ask = kind === 'copy' ? copy : await completion();
  const finish = await begin(ask);
  await s3.put('/bucket/key', 'newer');
  expect(errorCode(await finish())).toBe('SlowDown');
  expect(elementTexts((await s3.get('/bucket?prefix=key&versions')).text, 'VersionId')).toHaveLength(1);
  expect(pick(await s3.ask(ask))).toEqual(pick(await s3.head('/bucket/key')));
});

test('a copy that is overtaken before its response has begun takes another id', async () => {
  const { s3, hold } = await start(60_000);
  const held = hold(storesData);
  const copying = s3.ask(copy);
  await held.reached;
  await s3.put('/bucket/key', 'newer');
  held.release();
  expect(pick(await copying)).toEqual(pick(await s3.head('/bucket/key')));
  expect((await s3.get('/bucket/key')).text).toBe('data');
});

test('two slow completions of one upload send the same id', async () => {
  const { s3, begin, completion } = await start(10);
  const ask = await completion();
  const [first, second] = [await begin(ask), await begin(ask)];
  for (const response of [await second(), await first()]) {
    expect(response.text).toContain('<ETag>');
    expect(pick(response)).toEqual(pick(await s3.head('/bucket/key')));
  }
});

test('a completion gets the answer of an equal one that finishes at any of its steps', async () => {
  const { s3, hold, completion, clearHolds } = await start(60_000);
  // The policy depends on the upload's settings, and the condition fails once the object exists.
  const Condition = { StringEquals: { 's3:x-amz-server-side-encryption': 'AES256' } };
  const key = await s3.createKey('user', [{ Effect: 'Allow', Action: 's3:PutObject', Resource: '*', Condition }]);
  for (let step = 1; ; step++) {
    await s3.delete('/bucket/key');
    const ask = { ...(await completion()), key, headers: [['if-none-match', '*']] } as const;
    let calls = 0;
    const held = hold(() => ++calls === step);
    const slow = s3.ask(ask);
    const hasEnded = (await Promise.race([held.reached, slow])) !== undefined;
    clearHolds();
    const fast = await s3.ask(ask);
    held.release();
    expect(fast.text, `step ${step}`).toContain('<ETag>');
    expect([(await slow).text, pick(await slow)], `step ${step}`).toEqual([fast.text, pick(fast)]);
    if (hasEnded) return expect(step).toBeGreaterThan(8);
  }
});
