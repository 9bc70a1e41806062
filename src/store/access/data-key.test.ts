import { expect, test } from 'vitest';
import { seededRandom } from '../../base/random.ts';
import { addAccessKey, listAccessKeys } from '../catalog/access-keys.ts';
import { attachmentCodec, attachmentKey, edgeCodec, edgeKey } from '../catalog/records/attachment.ts';
import { readRecord } from '../catalog/stored.ts';
import type { Kv } from '../kv/kv.ts';
import { MemoryKv } from '../kv/memory/memory-kv.ts';
import { SecretBox } from './credentials.ts';
import { acceptRootSecret, beginReplacement, endReplacement, openDataKey, readReplacement } from './data-key.ts';

const random = seededRandom(1);
const id = 'AKID';

const addKey = (kv: Kv, box: SecretBox) =>
  addAccessKey(kv, {
    accessKeyId: id,
    name: 'ann',
    createdAtMs: 0,
    policy: '{}',
    encryptedSecret: box.encrypt(id, 'the secret', random),
  });

/** The secret of the access key after a start with this root key. */
async function secretAt(kv: Kv, rootSecret: string): Promise<string> {
  const dataKey = await openDataKey({ kv, random }, rootSecret);
  const [record] = await listAccessKeys(kv);
  return new SecretBox({ dataKey, rootSecret }).decrypt(id, record?.encryptedSecret ?? new Uint8Array());
}

test('the root key can be replaced; the old one works until the first start with the new one', async () => {
  const kv = new MemoryKv({ random });
  const dataKey = await openDataKey({ kv, random }, 'first');
  await addKey(kv, new SecretBox({ dataKey, rootSecret: 'first' }));
  await acceptRootSecret({ kv, random }, { dataKey, rootSecret: 'mistake', runningSecret: 'first' });
  await acceptRootSecret({ kv, random }, { dataKey, rootSecret: 'second', runningSecret: 'first' });
  expect([await secretAt(kv, 'first'), await secretAt(kv, 'second')]).toEqual(['the secret', 'the secret']);
  for (const old of ['first', 'mistake'])
    await expect(secretAt(kv, old)).rejects.toMatchObject({ code: 'access.denied' });
  expect(await secretAt(kv, 'second')).toBe('the secret');
});

test('secrets that were created without the data key are encrypted again at the next start', async () => {
  const kv = new MemoryKv({ random });
  await addKey(kv, new SecretBox({ dataKey: undefined, rootSecret: 'first' }));
  expect(await secretAt(kv, 'first')).toBe('the secret');
  await acceptRootSecret(
    { kv, random },
    { dataKey: await openDataKey({ kv, random }, 'first'), rootSecret: 'second', runningSecret: 'first' },
  );
  expect(await secretAt(kv, 'second')).toBe('the secret');
});

test('a root key that was not announced cannot open the data key', async () => {
  const kv = new MemoryKv({ random });
  await openDataKey({ kv, random }, 'first');
  expect(await openDataKey({ kv, random }, 'other')).toBeUndefined();
  await expect(
    acceptRootSecret({ kv, random }, { dataKey: undefined, rootSecret: 'other', runningSecret: 'first' }),
  ).rejects.toMatchObject({
    code: 'precondition_failed',
  });
});

test('the old root key stays valid while other nodes still run with it', async () => {
  const kv = new MemoryKv({ random });
  const dataKey = await openDataKey({ kv, random }, 'first');
  await acceptRootSecret({ kv, random }, { dataKey, rootSecret: 'second', runningSecret: 'first' });
  expect(await openDataKey({ kv, random }, 'second', { keepsOldRootKey: true })).toEqual(dataKey);
  expect(await openDataKey({ kv, random }, 'first')).toEqual(dataKey);
  await openDataKey({ kv, random }, 'second');
  expect(await openDataKey({ kv, random }, 'first')).toBeUndefined();
});

async function begin(kv: Kv, runningSecret: string, rootSecret: string): Promise<void> {
  const dataKey = await openDataKey({ kv, random }, runningSecret);
  await beginReplacement({ kv, random }, { dataKey, runningSecret, rootSecret, keepsAdminKeys: false });
}

test('a replaced root key takes its data key with it, and cannot be used again', async () => {
  const kv = new MemoryKv({ random });
  const old = await openDataKey({ kv, random }, 'first');
  const box = new SecretBox({ dataKey: old, rootSecret: 'first' });
  await addKey(kv, box);
  const edgeId = '0123456789abcdef';
  const edge = {
    id: edgeId,
    name: 'shop',
    buckets: [],
    createdAtMs: 0,
    encryptedSecret: box.encrypt(edgeId, 'the token', random),
  };
  const value = attachmentCodec.encode({
    id: edgeId,
    kind: 'edge',
    hostingSite: edgeId,
    moves: 0,
    changedAtMs: 0,
    edge,
  });
  await kv.commit({
    put: [
      { key: edgeKey(edgeId), value: edgeCodec.encode(edge) },
      { key: attachmentKey(edgeId), value },
    ],
  });
  await begin(kv, 'first', 'second');
  await begin(kv, 'first', 'second');
  expect(await openDataKey({ kv, random }, 'first')).toEqual(old);

  const dataKey = await openDataKey({ kv, random }, 'second');
  expect(dataKey).not.toEqual(old);
  await endReplacement(kv);
  await begin(kv, 'second', 'second');
  expect(await openDataKey({ kv, random }, 'second')).toEqual(dataKey);
  expect(await secretAt(kv, 'second')).toBe('the secret');
  const own = (await readRecord(kv, edgeCodec, edgeKey(edgeId)))?.record;
  const shared = (await readRecord(kv, attachmentCodec, attachmentKey(edgeId)))?.record.edge;
  for (const { encryptedSecret } of [own ?? edge, shared ?? edge])
    expect(new SecretBox({ dataKey, rootSecret: 'second' }).decrypt(edgeId, encryptedSecret)).toBe('the token');
  await expect(openDataKey({ kv, random }, 'first')).rejects.toThrow('has been replaced');
});

test('naming the old root key again withdraws a replacement', async () => {
  const kv = new MemoryKv({ random });
  const dataKey = await openDataKey({ kv, random }, 'first');
  await begin(kv, 'first', 'mistake');
  await begin(kv, 'first', 'first');
  expect([await readReplacement(kv), await openDataKey({ kv, random }, 'mistake')]).toEqual([undefined, undefined]);
  expect(await openDataKey({ kv, random }, 'first')).toEqual(dataKey);
});
