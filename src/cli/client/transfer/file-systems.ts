/** Tells file systems apart by the types that statfs(2) reports on Linux. */
import { statfs } from 'node:fs/promises';

/** `disk` and `memory` are local. */
export type FileSystem = 'disk' | 'memory' | 'fuse' | 'other';

const [fuseType, tmpfsType] = [0x65735546, 0x01021994];
const diskTypes = {
  ext4: 0xef53,
  xfs: 0x58465342,
  btrfs: 0x9123683e,
  zfs: 0x2fc12fc1,
  overlay: 0x794c7630,
};

export async function fileSystemOf(path: string): Promise<FileSystem> {
  const { type } = await statfs(path);
  if (type === fuseType) return 'fuse';
  if (type === tmpfsType) return 'memory';
  return Object.values(diskTypes).includes(type) ? 'disk' : 'other';
}
