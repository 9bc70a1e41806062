/** Gives stored content the names that it would have in a store of an earlier release with `--name-hash sha256`. */
import { hash } from 'node:crypto';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { present } from '../../src/base/assert.ts';
import { systemClock } from '../../src/base/clock.ts';
import type { BlockName } from '../../src/contracts/storage/block-name.ts';
import type { BlockRef } from '../../src/store/catalog/codec.ts';
import { readStore, storeCodec } from '../../src/store/catalog/records/store-entry.ts';
import { allVersions, type Content, versionCodec } from '../../src/store/catalog/records/version.ts';
import { scanRecords } from '../../src/store/catalog/stored.ts';
import { openOsDisk } from '../../src/store/disk/os/os-disk.ts';
import type { Kv } from '../../src/store/kv/kv.ts';
import { decodeNode, encodeNode } from '../../src/store/object/content/manifest.ts';
import type { BlockLocation } from '../../src/store/replica/block-store.ts';
import { openFileVolume } from '../../src/store/volume/file/open-file-volume.ts';
import { readWholeBlock } from '../../src/store/volume/read-block.ts';
import { type SealedBlock, sealNamed } from '../../src/store/volume/stored-form.ts';
import type { Volume } from '../../src/store/volume/volume.ts';
import { withCatalog } from './stopped-catalog.ts';

type Blocks = { read(block: BlockLocation): Promise<Uint8Array>; write(block: SealedBlock): Promise<unknown> };

export function sha256Name(content: Uint8Array): BlockName {
  return `${hash('sha256', content)}12` as BlockName;
}

/** Renames the blocks of all versions. Those with the former names become garbage. */
export async function renameBySha256(kv: Kv, blocks: Blocks): Promise<void> {
  for await (const { key, record } of scanRecords(kv, versionCodec, allVersions))
    await kv.commit({ put: [{ key, value: versionCodec.encode({ ...record, ...(await renamed(record, blocks)) }) }] });
}

async function renamed({ classId, blocks: refs, manifest, manifestDepth = 0 }: Content, blocks: Blocks) {
  const rename = async (ref: BlockRef, level: number): Promise<BlockRef> => {
    let content = await blocks.read({ name: ref.name, classId });
    if (level > 0) content = encodeNode({ level, entries: await renameAll(decodeNode(content).entries, level - 1) });
    const name = sha256Name(content);
    await blocks.write(sealNamed(name, [content], classId));
    return { ...ref, name };
  };
  const renameAll = (all: readonly BlockRef[], level: number) => Array.fromAsync(all, (ref) => rename(ref, level));
  return { blocks: await renameAll(refs, 0), manifest: manifest && (await rename(manifest, manifestDepth)) };
}

/** Works on a stopped store in which every volume has a copy of every block. */
export function renameStoreBySha256(directory: string): Promise<void> {
  return withCatalog(directory, async (kv) => {
    const { key, record } = await readStore(kv, {});
    await using stack = new AsyncDisposableStack();
    const volumes: Volume[] = [];
    for (const name of await readdir(join(directory, 'volumes'))) {
      const disk = openOsDisk(join(directory, 'volumes', name));
      const volume = await openFileVolume({ disk, storeId: record.id, clock: systemClock });
      volumes.push(stack.adopt(volume, () => volume.close()));
    }
    await renameBySha256(kv, {
      read: (block) => readWholeBlock(present(volumes[0], 'a volume'), { ...block, fragment: 0 }),
      write: (block) => Promise.all(volumes.map((volume) => volume.put(block))),
    });
    await kv.commit({ put: [{ key, value: storeCodec.encode({ ...record, hashAlgorithm: 0x12 }) }] });
  });
}
