/** Which uploads in parts are cut at their tensors. */
import { expect, test } from 'vitest';
import { seededRandom } from '../../../../src/base/random.ts';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { bodyOf } from '../../../../src/features/hub/hub-bucket.ts';
import { incomingKey, storeIncoming } from '../../../../src/features/hub/incoming.ts';
import { walkContent } from '../../../../src/store/object/content/manifest.ts';
import { findObject } from '../../../../src/store/object/objects.ts';
import { readAll } from '../../../support/bodies.ts';
import { safetensorsOf } from '../../../support/safetensors.ts';
import { model } from '../read-requests.ts';
import { bucketOf } from '../stored-state.ts';
import { pointerOf, startWithModel } from '../uploader.ts';

const blockBytes = 256 * KiB;
const partBytes = MiB;

function modelOf(tensorBytes: number): Buffer {
  const random = seededRandom(1);
  return safetensorsOf(['a', 'b', 'c'].map((name) => ({ name, data: random.bytes(tensorBytes) })));
}

async function start() {
  const hub = await startWithModel();
  const { store } = hub;
  const { context } = hub.api.storage;
  await store.changeBucket('bucket', { options: { blockBytes } });
  /** Checks the bytes of the object, and returns the offsets at which its blocks begin. */
  const startsOf = async (file: Buffer, key = incomingKey(model, pointerOf(file).oid)) => {
    expect((await readAll(await store.get('bucket', key))).equals(file)).toBe(true);
    const { version } = await findObject(context, { bucket: 'bucket', key }, {});
    return new Set((await Array.fromAsync(walkContent(context, version.record))).map(({ at }) => at));
  };
  const startsAfterPut = async (file: Buffer) => {
    await store.put('bucket', 'whole', { body: bodyOf(file), headers: { metadata: {} } });
    return await startsOf(file, 'whole');
  };
  const startsAfterParts = async (file: Buffer) => {
    const call = { bucket: bucketOf(store), require: async () => undefined };
    const large = { sha256: pointerOf(file).oid, size: file.byteLength, partBytes };
    await storeIncoming(call, model, large, bodyOf(file).buffers);
    return await startsOf(file);
  };
  return Object.assign(hub, { startsOf, startsAfterPut, startsAfterParts });
}

test('a file that the hub stores in parts has the blocks of a single PUT, divided where its parts end', async () => {
  await using hub = await start();
  const file = modelOf(900 * KiB);
  const whole = await hub.startsAfterPut(file);
  expect(whole).toContain(file.byteLength - 900 * KiB);
  expect(await hub.startsAfterParts(file)).toEqual(whole.union(new Set([partBytes, 2 * partBytes])));
});

test('a Git LFS client that offers to send parts must send the whole file, which is cut like a PUT', async () => {
  await using hub = await start();
  const file = modelOf(5.5 * MiB);
  const upload = (await hub.actionsFor(file, ['basic', 'multipart']))?.upload;
  expect(upload).toEqual({ href: expect.any(String) });
  expect((await fetch(upload?.href ?? '', { method: 'PUT', body: file })).status).toBe(200);
  expect(await hub.startsOf(file)).toEqual(await hub.startsAfterPut(file));
});

test('a file whose header is malformed, too long or about another size gets ordinary blocks', async () => {
  await using hub = await start();
  const file = modelOf(400 * KiB);
  const endless = Buffer.from(file).fill(0xff, 0, 8);
  const long = safetensorsOf([{ name: 'a', data: file }], 'x'.repeat(MiB));
  const others = [Buffer.from(file).fill('[', 30, 60), file.subarray(0, -1), Buffer.concat([file, Buffer.of(0)])];
  for (const wrong of [endless, long, ...others])
    expect([...(await hub.startsAfterParts(wrong))].filter((at) => at % blockBytes > 0)).toEqual([]);
});

test('an encrypted file is not cut', async () => {
  await using hub = await start();
  await hub.store.changeBucket('bucket', { encryption: { kind: 'sse-s3' } });
  const file = modelOf(400 * KiB);
  expect((await hub.startsAfterParts(file)).size).toBe(Math.ceil(file.byteLength / blockBytes));
});
