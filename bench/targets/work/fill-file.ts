/** Allocates and writes files, so that later writes reuse their space. */
import { constants } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { alignedMemory } from '../../../src/store/disk/direct.ts';

const pieceBytes = 2 ** 23;

/** Opens the file for direct I/O and creates it if necessary. */
export function openDirect(path: string): Promise<FileHandle> {
  return open(path, constants.O_RDWR | constants.O_CREAT | constants.O_DIRECT, 0o600);
}

/** `bytes` is a multiple of 8 MiB. A file of this size is not written again. */
export async function fillFile(file: FileHandle, bytes: number): Promise<void> {
  const { size } = await file.stat();
  const memory = alignedMemory(pieceBytes).fill(1);
  for (let at = size < bytes ? 0 : bytes; at < bytes; at += pieceBytes) await file.write(memory, 0, pieceBytes, at);
  await file.sync();
}
