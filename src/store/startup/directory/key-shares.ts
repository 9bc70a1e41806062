/**
 * Spreads a secret over volumes, so that one of them reveals nothing and any two rebuild it. The files are described in
 * docs/formats/data-directory.md. We keep our own scheme, because for two of N it needs nothing but XOR.
 */

import { alignUp, equalBytes, fromHex, hex } from '../../../base/bytes.ts';
import type { Random } from '../../../base/random.ts';
import { rootKeyFileName } from '../../../contracts/admin/root-key-file.ts';
import { parseCheckedJson, printCheckedJson } from '../../../contracts/storage/checked-json.ts';
import type { Disk } from '../../disk/disk.ts';
import { readWholeFile, replaceFile } from '../../disk/disk.ts';

export const sharesFileName = 'root-key-shares.json';

export type KeyPlace = {
  readonly id: string;
  /** Runs `work` on the volume's disk. Resolves with undefined if the volume is away, hangs or fails. */
  use<T>(work: (disk: Disk) => Promise<T>): Promise<T | undefined>;
};

export type KeyPlaces = {
  /** The volumes of one group get the same share. */
  readonly groups: readonly (readonly KeyPlace[])[];
  /** These must have nothing. */
  readonly others: readonly KeyPlace[];
};

type Share = {
  /** Only shares with the same random id fit together. */
  readonly set: string;
  /** The volumes for which the set was made. */
  readonly holders: string;
  readonly index: number;
  /** For each bit of `index`: a random pad if the bit is 0, and otherwise that pad XOR the secret. */
  readonly parts: readonly string[];
};

/** `shares` is empty if their file is damaged, and undefined if there is none. */
type Content = { readonly whole: Uint8Array | undefined; readonly shares: readonly Share[] | undefined };

/** Spaces fill the secret up to a multiple of this size, so that a share does not tell its length. */
const paddedBytes = 512;

function padded(secret: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(alignUp(secret.byteLength, paddedBytes)).fill(0x20);
  bytes.set(secret);
  return bytes;
}

function xor(left: Uint8Array, right: Uint8Array): Uint8Array {
  return left.map((byte, at) => byte ^ (right[at] ?? 0));
}

function split(secret: Uint8Array, count: number, random: Random): (index: number) => string[] {
  const pads = Array.from({ length: Math.ceil(Math.log2(count)) }, () => random.bytes(secret.byteLength));
  return (index) => pads.map((pad, bit) => hex((index >> bit) & 1 ? xor(pad, secret) : pad));
}

/** Two indexes differ in some bit. There, one share has the pad, and the other has what the pad hides. */
function combine(share: Share, all: readonly Share[]): Uint8Array | undefined {
  const other = all.find(({ set, index }) => set === share.set && index !== share.index);
  const bit = other?.parts.findIndex((_, at) => ((share.index ^ other.index) >> at) & 1) ?? -1;
  const [left, right] = [share, other].map((each) => fromHex(each?.parts[bit] ?? 'none'));
  return left && right && xor(left, right);
}

async function readContent(disk: Disk): Promise<Content> {
  const bytes = await readWholeFile(disk, sharesFileName);
  const shares = bytes && (parseCheckedJson<{ shares: Share[] }>(bytes).shares ?? []);
  return { whole: await readWholeFile(disk, rootKeyFileName), shares };
}

export async function hasWholeSecret(disk: Disk): Promise<boolean> {
  return (await disk.stat(rootKeyFileName)) !== undefined;
}

async function writeShares(disk: Disk, shares: readonly Share[]): Promise<true> {
  await replaceFile(disk, sharesFileName, printCheckedJson({ shares }));
  return true;
}

/** Deleting alone would leave the bytes on the device. */
async function erase(disk: Disk, ...names: readonly string[]): Promise<true> {
  for (const name of names.flatMap((each) => [each, `${each}.new`])) {
    const entry = await disk.stat(name);
    if (entry === undefined) continue;
    const file = await disk.open(name, 'write');
    try {
      await file.write([new Uint8Array(entry.bytes)], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await disk.remove(name);
    await disk.syncDirectory('');
  }
  return true;
}

export type FoundSecrets = {
  /** The caller must verify them. Those that were rebuilt end with spaces. */
  readonly secrets: readonly Uint8Array[];
  /** The volumes that have a file of shares, even a damaged one. */
  readonly withShares: readonly string[];
  readonly damaged: readonly string[];
};

/** Returns the whole copies on these volumes, and whatever their shares rebuild. */
export async function findSecrets(places: readonly KeyPlace[]): Promise<FoundSecrets> {
  const contents = await Promise.all(places.map((place) => place.use(readContent)));
  const shares = contents.flatMap((content) => content?.shares ?? []);
  const idsWhere = (test: (shares: Content['shares']) => boolean) =>
    places.filter((_, at) => test(contents[at]?.shares)).map(({ id }) => id);
  return {
    secrets: [
      ...shares.toReversed().flatMap((share) => combine(share, shares) ?? []),
      ...contents.flatMap((content) => content?.whole ?? []),
    ],
    withShares: idsWhere((own) => own !== undefined),
    damaged: idsWhere((own) => own?.length === 0),
  };
}

/**
 * Gives each group a share, or the whole secret if there is only one group, and then erases what the other volumes
 * have. Intact shares stay unless the groups or the secret have changed. Resolves with false if a volume is left to do.
 */
export async function spreadSecret(
  { groups, others }: KeyPlaces,
  secret: Uint8Array,
  random: Random,
): Promise<boolean> {
  const isSpread =
    groups.length > 1
      ? await renewShares(groups, padded(secret), random)
      : await onAll(groups.flat(), (disk) => keepWhole(disk, secret));
  return (await onAll(others, (disk) => erase(disk, rootKeyFileName, sharesFileName))) && isSpread;
}

async function onAll(places: readonly KeyPlace[], work: (disk: Disk) => Promise<true>): Promise<boolean> {
  return (await Promise.all(places.map((place) => place.use(work)))).every(Boolean);
}

async function keepWhole(disk: Disk, secret: Uint8Array): Promise<true> {
  const whole = await readWholeFile(disk, rootKeyFileName);
  if (whole === undefined || !equalBytes(whole, secret)) await replaceFile(disk, rootKeyFileName, secret);
  return await erase(disk, sharesFileName);
}

type Holder = { readonly place: KeyPlace; readonly index: number; readonly shares: readonly Share[] };

/**
 * Every volume gets its new share beside what it has, before any volume gives that up. So wherever a crash comes, two
 * volumes that could rebuild the secret still can.
 */
async function renewShares(groups: KeyPlaces['groups'], secret: Uint8Array, random: Random): Promise<boolean> {
  const holders = groups.map((group) => group.map(({ id }) => id).join('+')).join();
  const read = (place: KeyPlace, index: number) =>
    place.use(async (disk): Promise<Holder> => ({ place, index, shares: (await readContent(disk)).shares ?? [] }));
  const all = await Promise.all(groups.flatMap((group, index) => group.map((place) => read(place, index))));
  let present = all.filter((holder) => holder !== undefined);
  if (!canRebuild(present)) return false;
  if (!areCurrent(present, holders, secret)) {
    const [set, partsOf] = [hex(random.bytes(8)), split(secret, groups.length, random)];
    const newShare = ({ index }: Holder): Share => ({ set, holders, index, parts: partsOf(index) });
    const write = async (sharesOf: (holder: Holder) => readonly Share[]) => {
      const done = await Promise.all(
        present.map((each) => each.place.use((disk) => writeShares(disk, sharesOf(each)))),
      );
      return present.filter((_, at) => done[at]);
    };
    present = await write((holder) => [...holder.shares, newShare(holder)]);
    const isUsable = canRebuild(present);
    present = await write((holder) => (isUsable ? [newShare(holder)] : holder.shares));
    if (!isUsable) return false;
  }
  const places = present.map(({ place }) => place);
  return (await onAll(places, (disk) => erase(disk, rootKeyFileName))) && present.length === all.length;
}

function canRebuild(holders: readonly Holder[]): boolean {
  return new Set(holders.map(({ index }) => index)).size > 1;
}

function areCurrent(present: readonly Holder[], holders: string, secret: Uint8Array): boolean {
  const all = present.flatMap(({ shares }) => shares);
  return present.every(({ index, shares: [share, second] }) => {
    if (share?.holders !== holders || share.index !== index || share.set !== all[0]?.set || second) return false;
    return equalBytes(combine(share, all) ?? new Uint8Array(), secret);
  });
}
