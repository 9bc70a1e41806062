/**
 * Checks that a snapshot can be restored. It reads all of its records, checks that every block is in a pack, and reads
 * a share of those packs completely. It also tries the keys of encrypted versions. It changes nothing in the
 * repository.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { eachBounded } from '../../base/async/promises.ts';
import { Steps } from '../../base/async/steps.ts';
import { throwIfBug } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import type { BlockName } from '../../contracts/storage/block-name.ts';
import { defineRecord, type RecordOf, required, textField } from '../../store/catalog/codec.ts';
import type { JobPosition } from '../../store/catalog/positions.ts';
import { allVersions, contentDecoder, type VersionRecord, versionCodec } from '../../store/catalog/records/version.ts';
import { type KeyCheck, keyOf, NeededKeys } from './needed-keys.ts';
import { blocksOf, DamageList, Records } from './records.ts';
import type { Pack } from './repository/block-index.ts';
import { documentOf } from './repository/documents.ts';
import { openBlock, readIndex } from './repository/pack.ts';
import { packOf } from './repository/packs.ts';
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
  /** With this, an interrupted check of the same share and round does not read its intact packs again. */
  readonly position?: JobPosition<RecordOf<typeof positionFields>> | undefined;
};

/** `choice` identifies the packs that are to be read. Those up to the id `after` were intact. */
const positionFields = { choice: required(1, textField), after: required(2, textField) };
export const drillPositionCodec = defineRecord('position of a drill', 1, positionFields);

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

const packsPerStep = 64;
const readBounds = { atOnce: 4, maxBytes: 64 * MiB, bytesOf: ({ bytes }: Pack) => bytes };

/** Rejects with `format.damaged` if some of the snapshot's records are lost. */
export async function verifySnapshot(
  repository: Repository,
  snapshot: Snapshot,
  options: VerifyOptions,
): Promise<Verification> {
  const { packs, index, retired, documents } = repository;
  const call = { signal: options.signal };
  await packs.refresh(call);
  using records = new Records(repository);
  const damagedFiles = [
    ...(await documents.read(`snapshots/${snapshot.id}`, { ...call, checksAll: true })).damaged,
    ...(await records.load(snapshot, { ...call, checksAll: true })),
    ...[...packs.unreadable.keys()].filter((id) => !retired.has(id)).map((id) => packs.nameOf(id)),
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
  const damagedCopies = new Map<Pack, LostBlocks>();
  const hasCopy = (name: BlockName) => {
    const intact = index.find(name).filter(({ pack }) => damagedCopies.get(pack)?.has(name) !== true);
    // A retired pack does not matter for a block that has been stored again.
    const current = intact.filter(({ pack }) => !retired.has(pack.id));
    for (const { pack } of current.length > 0 ? current : intact) used.add(pack);
    return intact.length > 0;
  };
  let found = await findDamage(repository, records, hasCopy, call);
  const readBytes = await checkPacks(repository, used, options, (pack, lost) => {
    damagedFiles.push(packs.nameOf(pack.id));
    if (lost !== undefined) damagedCopies.set(pack, lost);
  });
  damagedFiles.push(...(await findLostIndexes(repository, used, options)));
  if (damagedCopies.size > 0) found = await findDamage(repository, records, hasCopy, call);
  const { damage, versions } = found;
  const keys = await checkKeys(records, options);
  return {
    damage: damage.named,
    damagedVersions: damage.count,
    damagedFiles,
    ...keys,
    versions,
    readBytes,
  };
}

/** Reads the chosen share of the packs, and resolves with their size. */
async function checkPacks(
  repository: Repository,
  used: ReadonlySet<Pack>,
  options: VerifyOptions,
  onDamage: (pack: Pack, lost: LostBlocks | undefined) => void,
): Promise<number> {
  const { position, share, round } = options;
  const call = { signal: options.signal };
  const choice = `${repository.cacheName} ${share} ${round}`;
  const last = await position?.read(call);
  const after = last?.choice === choice ? last.after : '';
  // A retired pack is always read, or a check of a small share would pass a snapshot whose damage is already known.
  const chosen = [...used]
    .filter((pack) => repository.retired.has(pack.id) || (pack.id > after && isChosen(pack, options)))
    .sort((left, right) => (left.id < right.id ? -1 : 1));
  const progress = { done: 0, total: chosen.reduce((sum, { bytes }) => sum + bytes, 0) };
  let areIntact = true;
  const check = async (pack: Pack) => {
    const { isIntact, lost } = await checkPack(repository, pack, call);
    if (!isIntact) onDamage(pack, lost);
    areIntact &&= isIntact;
    progress.done += pack.bytes;
    options.onProgress?.({ ...progress });
  };
  for (let at = 0; at < chosen.length; at += packsPerStep) {
    const step = chosen.slice(at, at + packsPerStep);
    await eachBounded(step, readBounds, check, call);
    if (areIntact) await position?.advance({ choice, after: step.at(-1)?.id ?? after }, call);
  }
  await position?.clear(call).catch(throwIfBug);
  return progress.done;
}

/**
 * Returns the chosen packs that the snapshot does not use and whose own index is lost. A check on another machine
 * reports these. The local index hides them from the server, which would therefore never retire them.
 */
async function findLostIndexes({ packs, index, retired }: Repository, used: ReadonlySet<Pack>, options: VerifyOptions) {
  const call = { signal: options.signal };
  const others = index.packs.filter((pack) => !used.has(pack) && !retired.has(pack.id) && isChosen(pack, options));
  const lost: string[] = [];
  const check = async ({ id, bytes }: Pack) => {
    if ((await packs.readIndex(id, bytes, call)) !== undefined) return;
    // A pack that has just been pruned is not damaged.
    if (packs.failing.has(id) || (await packs.file(id, bytes).read(0, 1, call)).byteLength > 0)
      lost.push(packs.nameOf(id));
  };
  await eachBounded(others, readBounds, check, call);
  return lost;
}

const keyUseDecoder = versionCodec.only('encryption', 'stamp');

/** Tries each key with the oldest object that needs it, because a lost key may have been created again by its name. */
async function checkKeys(records: Records, { keys, signal }: VerifyOptions) {
  const uses = new Map<string, { oldest: Pick<VersionRecord, 'encryption' | 'stamp'>; count: number }>();
  for await (const { value } of records.existing(allVersions, { signal })) {
    const version = keyUseDecoder.decode(value);
    const key = keyOf(version.encryption);
    if (key === undefined) continue;
    const use = uses.getOrInsertComputed(key, () => ({ oldest: version, count: 0 }));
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
  const walk = { ...options, clock: repository.clock };
  for await (const version of records.existing(allVersions, options)) {
    let isWhole = true;
    for await (const block of blocksOf(contentDecoder.decode(version.value), (name) => reader.read(name), walk))
      if (!hasCopy(block.name) || (block.isManifest && block.content === undefined)) isWhole = false;
    found.versions += 1;
    if (!isWhole) found.damage.add(version, names, lostInBackup);
  }
  return found;
}

export const lostInBackup = 'some of its data is damaged or missing in the backup';

type LostBlocks = Pick<ReadonlySet<BlockName>, 'has'>;
const allBlocks: LostBlocks = { has: () => true };

async function checkPack({ packs, clock }: Repository, { id, bytes }: Pack, options: CallOptions) {
  const { key, read } = packs.file(id, bytes);
  const whole = await read(0, bytes, options);
  const file = { key, bytes, read: async (from: number, to: number) => whole.subarray(from, to) };
  const [first, last] = [await readIndex(file, 'first', options), await readIndex(file, 'last', options)];
  const { start = 0, entries } = first ?? last ?? {};
  // Without an index, the pack is useless to a restore on another machine.
  if (entries === undefined) return { isIntact: false, lost: allBlocks };
  const lost = new Set<BlockName>();
  const steps = new Steps(clock);
  for (const entry of entries) {
    if (steps.isPauseDue()) await steps.pause(options);
    const sealed = whole.subarray(start + entry.at, start + entry.at + entry.bytes);
    if (openBlock(key, entry, sealed) === undefined) lost.add(entry.name);
  }
  return lost.size > 0 ? { isIntact: false, lost } : { isIntact: first !== undefined && last !== undefined };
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
  const { retired, documents } = repository;
  const access = await takeWriteAccess(repository, source, options);
  // Without a digest of the packs, the next snapshot is a base.
  await access.commit({ snapshot: access.record.snapshot });
  await retired.add([...new Set(damagedFiles.flatMap((file) => packOf(file) ?? []))], options);
  for (const name of new Set(damagedFiles.flatMap((file) => documentOf(file) ?? [])))
    await documents.repair(name, options);
}
