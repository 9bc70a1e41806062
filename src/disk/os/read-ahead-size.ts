/** Asks Linux whether a device is fast when the kernel's read-ahead alone decides the size of its requests. */
import { readFile } from 'node:fs/promises';

/** With smaller requests, a hard disk that has several readers spends most of its time seeking. */
const minHardDiskKiB = 512;

/** `device` is `st_dev` of a file. Returns true for a file system without a block device. */
export async function hasEnoughReadAhead(device: bigint, devicesFolder = '/sys/dev/block'): Promise<boolean> {
  // The encoding is that of makedev(3).
  const major = ((device >> 8n) & 0xfffn) | ((device >> 32n) & ~0xfffn);
  const minor = (device & 0xffn) | ((device >> 12n) & 0xffff_ff00n);
  const folder = `${devicesFolder}/${major}:${minor}`;
  const setting = (name: string) =>
    readFile(`${folder}/queue/${name}`, 'utf8')
      .catch(() => readFile(`${folder}/../queue/${name}`, 'utf8')) // A partition has the settings of its disk.
      .then(Number, () => undefined);
  const [rotational, readAheadKiB = 0] = await Promise.all([setting('rotational'), setting('read_ahead_kb')]);
  return rotational !== 1 || readAheadKiB >= minHardDiskKiB;
}
