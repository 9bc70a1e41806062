/** The random requests of the clients in the home. Few keys and few contents make them meet each other often. */
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { versionIdOf } from '../../../src/store/catalog/stamps.ts';
import type { ObjectStore } from '../../../src/store/object/store.ts';
import { bodyOf } from '../../support/bodies.ts';
import { bucket, type World } from './world.ts';

const keys = ['a', 'b', 'dir/c', 'dir/d', 'e', '\u00e9'];
const headers = { metadata: {} };

/** With blocks of 1,024 bytes, the largest size needs a manifest. */
function randomContent(random: Random, sizes = [0, 10, 700, 1_500, 4_000]): Uint8Array {
  return seededRandom(random.integer(30)).bytes(pick(random, sizes));
}

export function putObject(store: ObjectStore, key: string, content: Uint8Array): Promise<unknown> {
  return store.put(bucket, key, { headers, body: bodyOf(content) });
}

type Operation = (store: ObjectStore, key: string, world: World) => Promise<unknown>;

const operations: Readonly<Record<string, Operation>> = {
  put: (store, key, { random }) => putObject(store, key, randomContent(random)),
  'put many': (store, key, { random }) =>
    Promise.all(
      Array.from({ length: random.integer(12) }, (_, at) =>
        putObject(store, `${key}${at % 3}`, randomContent(random, [10])),
      ),
    ),
  delete: (store, key) => store.delete(bucket, key),
  'delete version': async (store, _key, { history, home, random }) => {
    const { versions } = history.stateOf(home);
    for (const version of versions.filter(() => random.integer(versions.length) < 3))
      await store.delete(bucket, version.key, { versionId: versionIdOf(version) });
  },
  copy: (store, key, { random }) => store.copy({ bucket, key: pick(random, keys) }, { bucket, key }),
  tag: (store, key, { random }) => store.changeObject(bucket, key, { tags: { n: String(random.integer(1000)) } }),
  'multipart upload': (store, key, { random }) => putInParts(store, key, () => randomContent(random, [1_024, 2_500])),
  settings: (store, _key, { random }) =>
    store.changeBucket(
      bucket,
      random.float() < 0.3
        ? { versioning: pick(random, ['enabled', 'suspended'] as const) }
        : { policy: String(random.integer(1000)) },
    ),
};

/** Writes new content of up to 40 blocks, as a PUT or in parts. That is enough to give every node a task. */
export async function writeLarge(store: ObjectStore, { random }: World): Promise<void> {
  const key = pick(random, ['large', 'a']);
  const newContent = (maxBytes: number) => random.bytes(4_000 + random.integer(maxBytes - 4_000));
  if (random.float() < 0.5) await putObject(store, key, newContent(40_000));
  else await putInParts(store, key, () => newContent(20_000));
}

async function putInParts(store: ObjectStore, key: string, nextPart: () => Uint8Array): Promise<void> {
  const upload = { bucket, key, id: await store.createUpload(bucket, key, { headers }) };
  const parts = [];
  for (const number of [1, 2]) {
    const { etag } = await store.putPart(upload, number, bodyOf(nextPart()));
    parts.push({ number, etag });
  }
  await store.completeUpload(upload, { parts });
}

export function randomRequest(world: World): {
  readonly name: string;
  readonly send: (store: ObjectStore) => Promise<unknown>;
} {
  const [name, operation] = pick(world.random, [
    ['put', operations.put as Operation] as const,
    ...Object.entries(operations),
  ]);
  const key = pick(world.random, keys);
  return { name, send: (store) => operation(store, key, world) };
}
