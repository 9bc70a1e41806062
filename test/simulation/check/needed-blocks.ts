/** Finds the blocks that the store needs from its records, independently of the collector. */
import type { BlockName } from '../../../src/contracts/storage/block-name.ts';
import { allVersions, versionCodec } from '../../../src/store/catalog/records/version.ts';
import { collectRecords } from '../../../src/store/catalog/stored.ts';
import { allParts, partCodec } from '../../../src/store/catalog/uploads.ts';
import { decodeNode } from '../../../src/store/object/content/manifest.ts';
import type { Life } from '../life.ts';
import { Violation } from '../model/violation.ts';

const attempts = 20;
const retryMs = 1_000;

export type Needed = { readonly name: BlockName; readonly classId: number };

/** All blocks of versions and parts. Blocks of manifests are found by reading the manifests. */
export async function neededBlocks({ storage }: Life): Promise<Needed[]> {
  const { kv } = storage.repair;
  const versions = await collectRecords(kv, versionCodec, allVersions);
  const parts = await collectRecords(kv, partCodec, allParts);
  const needed = new Map<string, Needed>();
  const add = (name: BlockName, classId: number) => needed.set(`${classId} ${name}`, { name, classId });
  for (const { classId, blocks, manifest } of [...versions, ...parts]) {
    for (const { name } of blocks) add(name, classId);
    if (manifest === undefined) continue;
    add(manifest.name, classId);
    for (const name of await namedBy(storage, { name: manifest.name, classId })) add(name, classId);
  }
  return [...needed.values()];
}

/** A volume that was not available at the start is opened a little later. */
async function namedBy({ context }: Life['storage'], manifest: Needed): Promise<BlockName[]> {
  for (let attempt = 1; ; attempt++) {
    try {
      return decodeNode(await context.blocks.read(manifest)).entries.map(({ name }) => name);
    } catch (error) {
      if (attempt === attempts)
        throw new Violation(`a manifest cannot be read while nothing is wrong: ${String(error)}`, { cause: error });
    }
    await context.clock.sleep(retryMs);
  }
}
