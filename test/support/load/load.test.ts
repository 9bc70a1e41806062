import { afterEach, beforeEach, expect, test } from 'vitest';
import { S3Client } from '../client.ts';
import { startTestS3Api, type TestS3Api, testKey } from '../s3-api.ts';
import { Load, loadBucket } from './load.ts';

/** A client whose network loses requests or answers. Unlike a closed connection, it leaves no request under way. */
class LossyClient extends S3Client {
  loses: 'nothing' | 'requests' | 'answers' = 'nothing';

  override async ask(...request: Parameters<S3Client['ask']>) {
    const { loses } = this;
    const answer = loses === 'requests' ? undefined : await super.ask(...request);
    if (answer === undefined || loses === 'answers') throw new Error(`the network loses ${loses}`);
    return answer;
  }
}

let s3Api: TestS3Api;
let client: LossyClient;
let load: Load;

beforeEach(async () => {
  s3Api = await startTestS3Api();
  const { port } = s3Api.server.address;
  client = new LossyClient({ endpoint: `http://127.0.0.1:${port}`, ...testKey });
  await s3Api.storage.store.createBucket(loadBucket, { set: { blockBytes: 2 ** 20 } });
  load = new Load({ seed: 1, writers: 4, keysPerWriter: 8, multipartPerMille: 10 });
  await load.runFor(client, 60);
});

afterEach(async () => {
  client[Symbol.dispose]();
  await s3Api[Symbol.asyncDispose]();
});

async function firstListed() {
  const [first] = await client.list(loadBucket);
  if (first === undefined) throw new Error('the load left no object');
  return first;
}

test('finds nothing wrong where all is well', async () => {
  expect(await load.verify(client)).toEqual([]);
  expect(load.report).toMatchObject({ unanswered: 0, appeared: 0, verified: 32 });
});

test('finds an object that is lost', async () => {
  const { key } = await firstListed();
  await client.delete(loadBucket, key);
  expect(await load.verify(client)).toEqual([expect.stringContaining(`${key} is absent`)]);
});

test('finds an object that changed by one bit', async () => {
  const { key } = await firstListed();
  const body = (await client.get(loadBucket, key))?.body ?? Buffer.alloc(0);
  body[0] = (body[0] ?? 0) ^ 1;
  await client.put(loadBucket, key, body);
  expect(await load.verify(client)).toEqual([expect.stringContaining(`${key} is ${body.byteLength} bytes`)]);
});

test('finds an object that nobody wrote', async () => {
  await client.put(loadBucket, 'stranger', Buffer.from('x'));
  expect(await load.verify(client)).toEqual(['stranger is listed, and nobody wrote it']);
});

test.each(['requests', 'answers'] as const)(
  'takes either outcome of a request without an answer, and then holds the store to it: lost %s',
  async (loses) => {
    const stop = new AbortController();
    client.loses = loses;
    const running = load.run(client, stop.signal);
    await expect.poll(() => load.report.unanswered).toBeGreaterThanOrEqual(8);
    stop.abort();
    await running;
    client.loses = 'nothing';
    expect(await load.verify(client)).toEqual([]);
    expect(load.report.appeared > 0).toBe(loses === 'answers');
    expect(await load.verify(client)).toEqual([]);
  },
);
