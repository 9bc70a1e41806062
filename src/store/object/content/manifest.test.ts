import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { afterIteration } from '../../../base/clock.ts';
import { type BlockName, nameBlock } from '../../../contracts/storage/block-name.ts';
import type { BlockRef } from '../../catalog/codec.ts';
import {
  decodeNode,
  encodeNode,
  ManifestBuilder,
  ManifestNodes,
  maxEntries,
  type WalkOptions,
  walkContent,
} from './manifest.ts';

const nameOf = (at: number): BlockName => nameBlock([utf8(`block ${at}`)]);
const refs = (count: number): BlockRef[] =>
  Array.from({ length: count }, (_, at) => ({ name: nameOf(at), bytes: at + 1 }));

describe('a manifest block', () => {
  test('has the layout described in docs/formats/manifest.md', () => {
    const entry = { name: nameOf(0), bytes: 0x0102_0304_0506 };
    const bytes = Buffer.from(encodeNode({ level: 2, entries: [entry] }));
    expect(bytes.toString('hex')).toBe(
      `43534d31${'0100'}${'0200'}${'01000000'}${'00000000'}${entry.name}${'0605040302010000'}`,
    );
    expect(decodeNode(bytes)).toMatchObject({ level: 2, entries: [entry] });
  });

  test('can be decoded again, for any number of entries', () => {
    const node = { level: 1, entries: refs(maxEntries) };
    const bytes = encodeNode(node);
    expect(bytes.byteLength).toBe(167_952);
    expect(decodeNode(bytes)).toMatchObject(node);
  });

  test('is rejected as damaged if it is truncated, too long or not a manifest', () => {
    const bytes = encodeNode({ level: 1, entries: refs(3) });
    for (const wrong of [bytes.subarray(0, -1), Buffer.concat([bytes, Buffer.alloc(1)]), utf8('no manifest at all')])
      expect(() => decodeNode(wrong)).toThrow(expect.objectContaining({ code: 'format.damaged' }));
  });

  test('of a newer version is rejected', () => {
    const bytes = encodeNode({ level: 1, entries: refs(1) });
    bytes[4] = 2;
    expect(() => decodeNode(bytes)).toThrow(expect.objectContaining({ code: 'format.unknown_version' }));
  });
});

/** All leaves' entries from the left, and how deep each node says that it is. */
function walk(nodes: ReadonlyMap<BlockName, Uint8Array>, root: BlockRef, level: number): BlockRef[] {
  const node = decodeNode(nodes.get(root.name) as Uint8Array);
  expect(node.level).toBe(level);
  expect(node.entries.reduce((sum, { bytes }) => sum + bytes, 0)).toBe(root.bytes);
  return level === 1 ? [...node.entries] : node.entries.flatMap((entry) => walk(nodes, entry, level - 1));
}

test('a tree of any size lists every block in order with its size', async () => {
  const sizes = fc.record({ count: fc.integer({ min: 1, max: 200 }), capacity: fc.integer({ min: 2, max: 7 }) });
  await fc.assert(
    fc.property(sizes, async ({ count, capacity }) => {
      const nodes = new Map<BlockName, Uint8Array>();
      const store = async (bytes: Uint8Array): Promise<BlockRef> => {
        const name = nameBlock([bytes]);
        nodes.set(name, bytes);
        return { name, bytes: bytes.byteLength };
      };
      const builder = new ManifestBuilder(store, capacity);
      for (const ref of refs(count)) await builder.add(ref);
      const { root, depth } = await builder.finish();
      expect(walk(nodes, root, depth)).toEqual(refs(count));
      expect(depth).toBe(Math.max(1, Math.ceil(Math.log(count) / Math.log(capacity) - 1e-9)));
    }),
    { numRuns: 100 },
  );
});

const nodeOf = (references: number) => ({
  level: 1,
  entries: Array.from({ length: references }, (_, at) => ({ name: nameOf(at), bytes: 7 })),
});
const bytesOf = (references: number) => async () => encodeNode(nodeOf(references));

test('a node is read only once', async () => {
  const nodes = new ManifestNodes();
  const name = nameOf(1);
  expect(nodes.getNow(name)).toBeUndefined();
  expect(await nodes.read(name, bytesOf(3))).toMatchObject(nodeOf(3));
  expect(nodes.getNow(name)).toMatchObject(nodeOf(3));
  expect(await nodes.read(name, () => expect.unreachable('it is there'))).toMatchObject(nodeOf(3));
});

test('readers that miss a node together share one copy of it', async () => {
  const nodes = new ManifestNodes();
  const found = await Promise.all(Array.from({ length: 44 }, () => nodes.read(nameOf(1), bytesOf(3))));
  expect(new Set(found).size).toBe(1);
});

test('the number of references is limited; the least recently used node is dropped', async () => {
  const nodes = new ManifestNodes(10);
  const names = [1, 2, 3].map(nameOf) as [BlockName, BlockName, BlockName];
  const [one, two, three] = names;
  for (const name of [one, two, one, three]) await nodes.read(name, bytesOf(4));
  expect(names.map((name) => nodes.getNow(name) !== undefined)).toEqual([true, false, true]);
  await nodes.read(nameOf(4), bytesOf(11));
  expect(nodes.getNow(nameOf(4))).toBeUndefined();
});

test('a block that is not a manifest is not cached', async () => {
  const nodes = new ManifestNodes();
  const name = nameOf(1);
  const read = nodes.read(name, async () => utf8('no manifest, but long enough'));
  await expect(read).rejects.toMatchObject({ code: 'format.damaged' });
  expect(nodes.getNow(name)).toBeUndefined();
});

/** Stores a manifest with 300 entries in each node. Its walks have a clock on which all work seems slow. */
async function manifestOf(all: readonly BlockRef[]) {
  const nodes = new Map<BlockName, Uint8Array>();
  const builder = new ManifestBuilder(async (bytes) => {
    const name = nameBlock([bytes]);
    nodes.set(name, bytes);
    return { name, bytes: bytes.byteLength };
  }, 300);
  for (const ref of all) await builder.add(ref);
  const content = { classId: 1, blocks: [], manifest: (await builder.finish()).root };
  const readNode: WalkOptions['readNode'] = async ({ name }) => decodeNode(nodes.get(name) as Uint8Array);
  let nowMs = 0;
  const clock = { monotonicMs: () => nowMs++ };
  return (options: WalkOptions) =>
    Array.fromAsync(walkContent({ clock }, content, { ...options, readNode }), ({ ref }) => ref);
}

test.for([false, true])('a walk yields a range across pages and nodes (rereadsNodes: %s)', async (rereadsNodes) => {
  const all = nodeOf(856).entries;
  const read = await manifestOf(all);
  expect(await read({ rereadsNodes })).toEqual(all);
  expect(await read({ rereadsNodes, from: 7 * 44 + 6, to: 7 * 700 + 1 })).toEqual(all.slice(44, 701));
});

test('a walk lets the thread notice a disconnect, and then stops', async () => {
  const read = await manifestOf(refs(1000));
  const client = new AbortController();
  afterIteration(() => client.abort());
  await expect(read({ signal: client.signal })).rejects.toMatchObject({ code: 'request.aborted' });
});

test('a walk can skip repetitions, but does not take a node for the data that has its name', async () => {
  const leaf = refs(300);
  const lookalike = { name: nameBlock([encodeNode({ level: 1, entries: leaf })]), bytes: 1 };
  const read = await manifestOf([...leaf.map(() => lookalike), ...leaf, ...leaf]);
  let nodes = 0;
  expect(await read({ skipsRepeats: true, onManifest: () => nodes++ })).toEqual([lookalike, ...leaf]);
  expect(nodes).toBe(3);
});
