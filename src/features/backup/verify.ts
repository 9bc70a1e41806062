/**
 * Checks that a snapshot can be restored. It reads all of its records, checks that every block is in a pack, and reads
 * a share of those packs completely. It also tries the keys of encrypted versions. It changes nothing in the
 * repository.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import type { BlockName } from '../../base/block-name.ts';
import { getOrCreate } from '../../base/memoize.ts';
import { MiB } from '../../base/units.ts';
import { allVersions, contentDecoder, type VersionRecord, versionCodec } from '../../store/catalog/records/version.ts';
import { type KeyCheck, keyOf, NeededKeys } from './needed-keys.ts';
import { blocksOf, DamageList, Records } from './records.ts';
import type { Pack } from './repository/block-index.ts';
import { documentOf } from './repository/documents.ts';
import { openBlock, readIndex } from './repository/pack.ts';
import type { Repository, WorkOptions } from './repository.ts';
import type { Damage, Snapshot } from './snapshot.ts';
import { type Source, takeWriteAccess } from './write-access.ts';

export type VerifyOptions = WorkOptions & {
  /** The share of the packs that is read, from 0 to 1. */
  readonly share: number;
  /** Consecutive rounds read different packs, until each has been read. */
  readonly round?: number | undefined;
  /** Without this, no key is tried. */
  readonly keys?: KeyCheck | undefined;
};

export type Verification = {
  /** The versions that cannot be restored. At most 10,000 are named; `damagedVersions` counts all. */
  readonly damage: readonly Damage[];
  readonly damagedVersions: number;
  /** The files that are damaged or missing, including those of which another copy is intact. */
  readonly damagedFiles: readonly string[];
  /** The keys that the snapshot needs, and the number of versions whose key cannot be used. */
  readonly neededKeys: readonly string[];
  readonly undecryptable: number;
  readonly versions: number;
  readonly readBytes: number;
};

const readBounds = { atOnce: 4, maxBytes: 64 * MiB, bytesOf: ({ bytes }: Pack) => bytes };

/** Rejects with `format.damaged` if some of the snapshot's records are lost. */
export async function verifySnapshot(
  repository: Repository,
  snapshot: Snapshot,
  options: VerifyOptions,
): Promise<Verification> {
  const { packs, index, documents } = repository;
  const call = { signal: options.signal };
  await packs.refresh(call);
  using records = new Records(repository);
  const damagedFiles = [
    ...(await documents.read(`snapshots/${snapshot.id}`, { ...call, checksAll: true })).damaged,
    ...(await records.load(snapshot, { ...call, checksAll: true })),
    ...packs.unreadable.filter((id) => !packs.retired.has(id)).map((id) => `packs/${id}`),
  ];
  if (snapshot.scope !== 'store')
    return {
      damage: [],
      damagedVersions: 0,
      damagedFiles,
      neededKeys: [],
      undecryptable: 0,
      versions: 0,
      readBytes: 0,
    };
  const used = new Set<Pack>();
  const damagedCopies = new Set<string>();
  const hasCopy = (name: BlockName) => {
    const intact = index.find(name).filter(({ pack }) => !damagedCopies.has(`${pack.id} ${name}`));
    // A retired pack does not matter for a block that has been stored again.
    const current = intact.filter(({ pack }) => !packs.retired.has(pack.id));
    for (const { pack } of current.length > 0 ? current : intact) used.add(pack);
    return intact.length > 0;
  };
  let found = await findDamage(repository, records, hasCopy, call);
  // A retired pack is always read, or a check of a small share would pass a snapshot whose damage is already known.
  const chosen = [...used].filter((pack) => packs.retired.has(pack.id) || isChosen(pack, options));
  const progress = { done: 0, total: chosen.reduce((sum, { bytes }) => sum + bytes, 0) };
  const check = async (pack: Pack) => {
    const { isIntact, lost } = await checkPack(repository, pack, call);
    if (!isIntact) damagedFiles.push(`packs/${pack.id}`);
    for (const name of lost) damagedCopies.add(`${pack.id} ${name}`);
    progress.done += pack.bytes;
    options.onProgress?.({ ...progress });
  };
  await eachBounded(chosen, readBounds, check, call);
  if (damagedCopies.size > 0) found = await findDamage(repository, records, hasCopy, call);
  const { damage, versions } = found;
  const keys = await checkKeys(records, options);
  return {
    damage: damage.named,
    damagedVersions: damage.count,
    damagedFiles,
    ...keys,
    versions,
    readBytes: progress.done,
  };
}

const keyUseDecoder = versionCodec.only('encryption', 'stamp');

/** Tries each key with the oldest object that needs it, because a lost key may have been created again by its name. */
async function checkKeys(records: Records, { keys, signal }: VerifyOptions) {
  const uses = new Map<string, { oldest: Pick<VersionRecord, 'encryption' | 'stamp'>; count: number }>();
  for await (const { value } of records.existing(allVersions, { signal })) {
    const version = keyUseDecoder.decode(value);
    const key = keyOf(version.encryption);
    if (key === undefined) continue;
    const use = getOrCreate(uses, key, () => ({ oldest: version, count: 0 }));
    use.count += 1;
    if (version.stamp < use.oldest.stamp) use.oldest = version;
  }
  let undecryptable = 0;
  for (const { oldest, count } of uses.values())
    if ((await keys?.findMissing(oldest)) !== undefined) undecryptable += count;
  return { neededKeys: new NeededKeys(uses.keys()).list, undecryptable };
}

function isChosen({ id }: Pack, { share, round = 0 }: VerifyOptions): boolean {
  return share > 0 && (Number.parseInt(id.slice(0, 8), 16) + round) % Math.max(1, Math.floor(1 / share)) === 0;
}

async function findDamage(
  repository: Repository,
  records: Records,
  hasCopy: (name: BlockName) => boolean,
  options: CallOptions,
) {
  const reader = repository.packs.reader(options);
  const names = await records.bucketNames(options);
  const found = { damage: new DamageList(), versions: 0 };
  for await (const version of records.existing(allVersions, options)) {
    let isWhole = true;
    for await (const block of blocksOf(contentDecoder.decode(version.value), (name) => reader.read(name)))
      if (!hasCopy(block.name) || (block.isManifest && block.content === undefined)) isWhole = false;
    found.versions += 1;
    if (!isWhole) found.damage.add(version, names, lostInBackup);
  }
  return found;
}

export const lostInBackup = 'some of its data is damaged or missing in the backup';

async function checkPack({ packs, index }: Repository, { id, bytes }: Pack, options: CallOptions) {
  const { key, read } = packs.file(id, bytes);
  const whole = await read(0, bytes, options);
  const file = { key, bytes, read: async (from: number, to: number) => whole.subarray(from, to) };
  const [first, last] = [await readIndex(file, 'first', options), await readIndex(file, 'last', options)];
  const { start = 0, entries } = first ?? last ?? {};
  const isLost = (entry: NonNullable<typeof entries>[number]) =>
    openBlock(key, entry, whole.subarray(start + entry.at, start + entry.at + entry.bytes)) === undefined;
  // Without an index, the pack is useless to a restore on another machine.
  const lost = entries?.filter(isLost).map(({ name }) => name) ?? index.namesIn(id);
  return { isIntact: first !== undefined && last !== undefined && lost.length === 0, lost };
}

/**
 * Repairs what a verification has found, as far as that is possible: damaged copies of documents are replaced at once,
 * and the next backup stores all blocks again that the store still has and that are in no intact pack.
 */
export async function noteDamage(
  repository: Repository,
  source: Source,
  damagedFiles: readonly string[],
  options: CallOptions = {},
) {
  const { packs, documents } = repository;
  const access = await takeWriteAccess(repository, source, options);
  // Without a digest of the packs, the next snapshot is a base.
  await access.commit({ snapshot: access.last.snapshot });
  const damagedPacks = new Set(damagedFiles.flatMap((file) => /^packs\/(.*)/.exec(file)?.[1] ?? []));
  if (damagedPacks.size > 0) await packs.setRetired(packs.retired.union(damagedPacks), options);
  for (const name of new Set(damagedFiles.flatMap((file) => documentOf(file) ?? [])))
    await documents.repair(name, options);
}
