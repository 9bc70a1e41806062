/** What the repositories in file systems have in common. */
import { totalBytes } from '../../../base/bytes.ts';

/** Files are written in this folder and then renamed. */
export const unfinished = 'unfinished';

const maxPieces = 256;

/** Joins many small pieces, because one system call accepts only a limited number, and each call takes time. */
export function joined(pieces: readonly Uint8Array[]): readonly Uint8Array[] {
  if (pieces.length <= maxPieces) return pieces;
  return Array.from({ length: Math.ceil(pieces.length / maxPieces) }, (_, at) => {
    const some = pieces.slice(at * maxPieces, (at + 1) * maxPieces);
    return Buffer.concat(some, totalBytes(some));
  });
}

export function folderOf(name: string): string {
  return name.slice(0, name.lastIndexOf('/'));
}
