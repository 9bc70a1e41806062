/** The kinds of damage to a file. The file keeps its inode, so a server that has it open is affected. */
import {
  closeSync,
  fsyncSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs';
import type { Random } from '../../../../src/base/random.ts';
import { ifPresent } from '../../checks/census.ts';

const pageBytes = 4096;

function overwrite(path: string, position: number, length: number, change: (bytes: Buffer) => void): void {
  const fd = openSync(path, 'r+');
  const bytes = Buffer.alloc(length);
  const read = readSync(fd, bytes, 0, length, position);
  change(bytes);
  writeSync(fd, bytes, 0, read, position);
  fsyncSync(fd);
  closeSync(fd);
}

export function flipBit(path: string, position: number, random: Random): void {
  overwrite(path, position, 1, (byte) => byte.writeUInt8(byte.readUInt8() ^ (1 << random.integer(8))));
}

/** Much of a file can be garbage, so the damage is in several places. */
const harms = {
  'flipped bits': (path, places, random) => {
    for (const at of places) flipBit(path, at, random);
  },
  'zeroed pages': (path, places) => {
    for (const at of places) overwrite(path, at - (at % pageBytes), pageBytes, (page) => page.fill(0));
  },
  truncated: (path, [at = 0]) => truncateSync(path, Math.floor(at / 2)),
  deleted: (path) => rmSync(path),
} satisfies Record<string, (path: string, places: readonly number[], random: Random) => void>;

export type Harm = keyof typeof harms;
export const allHarms = Object.keys(harms) as Harm[];

/** Returns the files that were changed. Those that are missing or have only zeros are left alone. */
export function inflict(harm: Harm, paths: readonly string[], random: Random): string[] {
  return paths.filter((path) =>
    ifPresent(() => {
      const usedBytes = readFileSync(path).findLastIndex((byte) => byte !== 0) + 1;
      const count = Math.min(40, Math.ceil(usedBytes / pageBytes));
      const places = Array.from({ length: count }, () => random.integer(usedBytes));
      if (count > 0) harms[harm](path, places, random);
      return count > 0;
    }),
  );
}

/** Returns a function that says whether the file was changed since this call. Appending to it does not count. */
export function watchForReplacement(path: string): () => boolean {
  const read = () => ifPresent(() => readFileSync(path));
  const inode = () => statSync(path, { throwIfNoEntry: false })?.ino;
  const [damaged, damagedInode] = [read(), inode()];
  return () =>
    inode() !== damagedInode ||
    (damaged?.length ? !read()?.subarray(0, damaged.length).equals(damaged) : Boolean(read()?.length));
}
