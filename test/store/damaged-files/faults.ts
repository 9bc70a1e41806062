/** What a disk does to one file. */
import { createHash } from 'node:crypto';

export type Target = {
  readonly bytes: Buffer;
  /** The file at an earlier stop of the store, if it existed then. */
  readonly older: Buffer | undefined;
  /** Chooses the place of the damage. */
  readonly seed: string;
};

/** Returns the damaged content, or undefined to delete the file. An unchanged content means that it does not apply. */
type Fault = (target: Target) => Buffer | undefined;

/** Most of a database is free pages and old records, so the damage aims at the record of the object with this key. */
export const aimedKey = 'aimed-at';
const pageBytes = 4096;
const recordBytes = 64;

export const faults = {
  'flip a bit': (target) => {
    const bytes = Buffer.from(target.bytes);
    const bit = 1 << draw(`${target.seed} bit`, 3);
    for (const at of placesIn(target)) bytes.writeUInt8(bytes.readUInt8(at) ^ bit, at);
    return bytes;
  },
  'zero a page': (target) => {
    const bytes = Buffer.from(target.bytes);
    for (const at of placesIn(target))
      bytes
        .subarray(at - (at % pageBytes))
        .subarray(0, pageBytes)
        .fill(0);
    return bytes;
  },
  truncate: (target) => target.bytes.subarray(0, placesIn(target)[0]),
  delete: () => undefined,
  'put back an older version': ({ bytes, older }) => older ?? bytes,
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof faults;

/** Returns a place in each copy of the aimed record, or else one byte that is not zero. */
function placesIn({ bytes, seed }: Target): number[] {
  const places: number[] = [];
  for (let at = bytes.indexOf(aimedKey); at >= 0; at = bytes.indexOf(aimedKey, at + 1))
    places.push(Math.min(bytes.length - 1, at + draw(seed, recordBytes)));
  if (places.length > 0) return places;
  const usedBytes = bytes.findLastIndex((byte) => byte !== 0) + 1;
  if (usedBytes === 0) return [];
  const from = draw(seed, usedBytes);
  return [from + bytes.subarray(from).findIndex((byte) => byte !== 0)];
}

function draw(seed: string, below: number): number {
  return createHash('sha256').update(seed).digest().readUInt32BE() % below;
}
