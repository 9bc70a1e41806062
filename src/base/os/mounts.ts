/** Finds the file system and the physical disks that hold a path. On systems other than Linux, it finds nothing. */
import { readdir, readFile, realpath, stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';

export type Mount = {
  readonly path: string;
  readonly type: string;
  /** The options of the mount, followed by those of the file system. */
  readonly options: readonly string[];
  /** The mounted device, such as `/dev/sda1`, or a name such as `tmpfs` if there is no device. */
  readonly source: string;
};

/** Parses /proc/self/mountinfo. The format is described in proc_pid_mountinfo(5). */
export function parseMounts(text: string): readonly Mount[] {
  return text.split('\n').flatMap((line) => {
    const [before = '', after] = line.split(' - ');
    const [, , , , path, options = ''] = before.split(' ');
    const [type = '', source = '', more = ''] = after?.split(' ') ?? [];
    if (path === undefined || after === undefined) return [];
    return {
      path: decodeOctal(path),
      type,
      options: [...options.split(','), ...more.split(',')],
      source: decodeOctal(source),
    };
  });
}

/** Decodes the octal escapes that mountinfo uses for spaces and some other characters. */
function decodeOctal(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, code: string) => String.fromCharCode(Number.parseInt(code, 8)));
}

export async function readMounts(): Promise<readonly Mount[]> {
  return parseMounts(await readFile('/proc/self/mountinfo', 'utf8').catch(() => ''));
}

/** Returns the mount that contains `path`. If several mounts have the same mount point, the last one is visible. */
export function mountOf(path: string, mounts: readonly Mount[]): Mount | undefined {
  const above = mounts.filter((mount) => path === mount.path || path.startsWith(mount.path.replace(/\/?$/, '/')));
  return above.reduce<Mount | undefined>(
    (best, each) => (each.path.length >= (best?.path.length ?? 0) ? each : best),
    undefined,
  );
}

export type BlockDevice = { readonly name: string; readonly isRotational: boolean };

/** Returns the physical disks that hold the file system of `path`. With RAID or LVM, there can be several. */
export async function disksBelow(path: string, mount: Mount | undefined): Promise<readonly BlockDevice[]> {
  const { dev } = await stat(path);
  const [major, minor] = [(dev >> 8) & 0xfff, (dev & 0xff) | ((dev >> 12) & 0xfff00)];
  const link = mount?.source.startsWith('/dev/')
    ? `/sys/class/block/${basename(await realpath(mount.source).catch(() => mount.source))}`
    : `/sys/dev/block/${major}:${minor}`;
  // The link does not exist if the file system is not on a block device.
  const device = await realpath(link).catch(() => undefined);
  return device === undefined ? [] : physicalDisks(device);
}

/**
 * Names the disks of `path`, so that paths which fail together have a name in common until the next reboot. A file
 * system without a block device counts as a disk. The list is empty for FUSE, which hides where it stores its files.
 */
export async function diskNamesOf(path: string): Promise<readonly string[]> {
  const mount = mountOf(await realpath(path), await readMounts());
  if (mount?.type === 'zfs') return [`pool ${mount.source.split('/')[0]}`];
  const disks = await disksBelow(path, mount);
  if (disks.length > 0) return disks.map(({ name }) => name);
  return mount?.type.startsWith('fuse') ? [] : [String((await stat(path)).dev)];
}

/** Like `diskNamesOf`, for a directory that may not exist yet. The list is empty if its parent is missing too. */
export function diskNamesOfNew(path: string): Promise<readonly string[]> {
  return diskNamesOf(path).catch(() => diskNamesOf(dirname(path)).catch(() => []));
}

async function physicalDisks(device: string): Promise<readonly BlockDevice[]> {
  if (await exists(`${device}/partition`)) return physicalDisks(dirname(device));
  const parts = await readdir(`${device}/slaves`).catch(() => []);
  if (parts.length > 0) {
    const found = await Promise.all(
      parts.map(async (part) => physicalDisks(await realpath(`${device}/slaves/${part}`))),
    );
    return found.flat();
  }
  const rotational = await readFile(`${device}/queue/rotational`, 'utf8').catch(() => '0');
  const name = basename(device);
  // Virtual disks report that they are rotational even if they are not.
  const isVirtual = /^x?vd/.test(name);
  return [{ name, isRotational: rotational.trim() === '1' && !isVirtual }];
}

function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    () => false,
  );
}
