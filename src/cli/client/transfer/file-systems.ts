/** Tells file systems apart by the types that statfs(2) reports on Linux. */
import { statfs } from 'node:fs/promises';

const fuseType = 0x65735546;
const localTypes = {
  ext4: 0xef53,
  xfs: 0x58465342,
  btrfs: 0x9123683e,
  zfs: 0x2fc12fc1,
  tmpfs: 0x01021994,
  overlay: 0x794c7630,
};

export async function fileSystemOf(path: string): Promise<'local' | 'fuse' | 'other'> {
  const { type } = await statfs(path);
  if (type === fuseType) return 'fuse';
  return Object.values(localTypes).includes(type) ? 'local' : 'other';
}
