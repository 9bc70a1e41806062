/**
 * Keeps the kernel from reading far beyond a range. The next block in a segment is usually read from another copy, or
 * not at all, so the kernel's read-ahead wasted up to half of a disk's time. It stops at pages that are already in the
 * page cache, so the end of a range is requested first. Explicit requests need four times the CPU time of read-ahead,
 * and so they cover no more than necessary.
 */
import { readFile } from 'node:fs/promises';
import { pageBytes } from '../../base/libc.ts';
import { KiB } from '../../base/units.ts';

export type DeviceQueue = {
  readonly isRotational: boolean;
  readonly readAheadBytes: number;
  readonly maxRequestBytes: number;
};

type Range = { readonly position: number; readonly bytes: number };

/** With smaller requests, a hard disk that has several readers spends most of its time seeking. */
const minHardDiskBytes = 512 * KiB;

/** Returns the parts of a range to request explicitly, before all of it is read. */
export function explicitRequests(queue: DeviceQueue, { position, bytes }: Range): Range[] {
  const { isRotational, readAheadBytes } = queue;
  // The kernel reads up to two windows ahead.
  const tailBytes = 2 * readAheadBytes;
  const isWhole = readAheadBytes < (isRotational ? minHardDiskBytes : 1) || 2 * tailBytes >= bytes;
  // The kernel shortens a larger request.
  const stepBytes = Math.max(readAheadBytes, queue.maxRequestBytes);
  const end = position + bytes;
  const requests: Range[] = [];
  for (let at = alignDown(isWhole ? position : end - tailBytes); at < end; at += stepBytes)
    requests.push({ position: at, bytes: Math.min(stepBytes, end - at) });
  return requests;
}

function alignDown(position: number): number {
  return position - (position % pageBytes);
}

/** `device` is `st_dev` of a file on Linux. Returns undefined for a file system without a block device. */
export async function deviceQueueOf(
  device: bigint,
  devicesFolder = '/sys/dev/block',
): Promise<DeviceQueue | undefined> {
  // The encoding is that of makedev(3).
  const major = ((device >> 8n) & 0xfffn) | ((device >> 32n) & ~0xfffn);
  const minor = (device & 0xffn) | ((device >> 12n) & 0xffff_ff00n);
  const folder = `${devicesFolder}/${major}:${minor}`;
  const setting = (name: string) =>
    readFile(`${folder}/queue/${name}`, 'utf8')
      .catch(() => readFile(`${folder}/../queue/${name}`, 'utf8')) // A partition has the settings of its disk.
      .then(Number, () => 0);
  const [rotational, readAheadKiB, maxRequestKiB] = await Promise.all([
    setting('rotational'),
    setting('read_ahead_kb'),
    setting('max_sectors_kb'),
  ]);
  if (!(maxRequestKiB > 0)) return undefined;
  return { isRotational: rotational === 1, readAheadBytes: readAheadKiB * KiB, maxRequestBytes: maxRequestKiB * KiB };
}
