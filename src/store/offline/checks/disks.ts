/**
 * Checks the data directory and the directories of the volumes: whether they exist, are writable, are on different
 * disks and have free space, and whether a sync reaches the disk.
 */

import { randomUUID } from 'node:crypto';
import { open, readFile, rm, stat, statfs } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { settlesWithin, systemClock } from '../../../base/clock.ts';
import { type BlockDevice, disksBelow, type Mount, mountOf, readMounts } from '../../../base/os/mounts.ts';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { describeSystemDisk } from '../../../contracts/admin/system-disk.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { StoreOptions } from '../../runtime/open-store.ts';
import { readStoreFile } from '../../startup/directory/store-file.ts';
import { systemDiskGauge } from '../../startup/directory/system-disk.ts';
import { identify } from '../../startup/volumes/volumes.ts';

type Location = {
  /** The configured path. */
  readonly path: string;
  /** The directory, or its nearest existing parent if it does not exist yet. */
  readonly directory: string;
  readonly mount: Mount | undefined;
  readonly disks: readonly BlockDevice[];
};

const minFree = 0.05;
const warnBelowFree = 0.15;
const syncs = 8;
/** No hard disk can sync faster than this, because it rotates at most 250 times a second. */
const fastestRotationMs = 1;
const slowSyncMs = 200;
const syncsTimeoutMs = 20_000;
/** File systems that lose everything when the machine restarts. */
const volatile = ['tmpfs', 'ramfs', 'overlay'];
const unsafeOptions = ['nobarrier', 'barrier=0', 'data=writeback'];

type Options = Pick<StoreOptions, 'directory' | 'volumes' | 'catalog'>;

export async function checkDisks(options: Options): Promise<readonly Diagnosis[]> {
  const { directory, volumes } = options;
  const home = await locate(directory);
  const file = home.directory === directory ? await readStoreFile(openOsDisk(directory)) : undefined;
  // After a first start that failed, the next one creates the configured volumes.
  const store = file?.initialised === true ? file : undefined;
  const paths = (store?.volumes ?? initialVolumes(options)).map(({ path }) => path).filter((path) => !isUrl(path));
  if (options.catalog !== undefined && paths.length === 0) return [await checkWithoutDisks(home)];
  const missing = store === undefined ? [] : await findMissing(paths);
  const locations = await Promise.all(paths.filter((path) => !missing.includes(path)).map(locate));
  const user = await serviceUser(home);
  // Check the owner only of volumes outside the data directory, because the server creates those inside it.
  const separate = locations.filter(({ path }) => !path.startsWith(`${directory}/`));
  const owners = await Promise.all(separate.map((location) => checkFileOwner(location, user)));
  const single = await Promise.all([checkHome(home), ...locations.map(checkLocation)]);
  const found = [
    ...missing.map(missingVolume),
    ...sharedDisks(locations, typeof volumes === 'number' ? 'warning' : 'problem'),
    ...owners.filter((each) => each !== undefined),
    ...single.flat(),
  ];
  if (found.length > 0) return found;
  const message = `The data directory and ${counted(locations.length, 'volume')} are healthy.`;
  return [{ check: 'disks', state: 'ok', message }];
}

/** A node without disks keeps nothing that must last, so its data directory may be in memory or in a container. */
async function checkWithoutDisks(home: Location): Promise<Diagnosis> {
  const full = await checkSystemDisk(home);
  if (full !== undefined) return full;
  const found = await checkSync(home);
  return found?.state === 'problem' ? found : { check: 'disks', state: 'ok', message: 'This node has no disks.' };
}

function initialVolumes({ directory, volumes }: Options) {
  if (typeof volumes !== 'number') return volumes;
  return Array.from({ length: volumes }, (_, at) => ({ path: join(directory, 'volumes', `v${at + 1}`) }));
}

async function findMissing(paths: readonly string[]): Promise<readonly string[]> {
  const identities = await Promise.all(paths.map((path) => identify(path)));
  return paths.filter((_, at) => identities[at] === undefined);
}

function missingVolume(path: string): Diagnosis {
  const fix = 'Mount its disk there. If the disk is broken, run `copyset volume replace`.';
  return { check: 'disks', state: 'problem', message: `There is no volume at ${path}.`, fix };
}

async function locate(path: string): Promise<Location> {
  const directory = await nearestDirectory(path);
  const mount = mountOf(directory, await readMounts());
  return { path, directory, mount, disks: await disksBelow(directory, mount) };
}

async function nearestDirectory(path: string): Promise<string> {
  const found = await stat(path).catch(() => undefined);
  return found?.isDirectory() === true || path === '/' ? path : nearestDirectory(dirname(path));
}

/** Reports volumes that are on the same physical disk, because their copies would be lost together. */
function sharedDisks(locations: readonly Location[], state: Diagnosis['state']): readonly Diagnosis[] {
  const uses = locations.flatMap(({ path, disks }) => disks.map(({ name }) => ({ name, path })));
  return [...Map.groupBy(uses, ({ name }) => name)].flatMap(([name, users]): readonly Diagnosis[] => {
    if (users.length < 2) return [];
    const message = `${users.map(({ path }) => path).join(', ')} are on the same disk (${name}): they fail together.`;
    const fix = 'Use one volume per disk. If a disk should be mounted at one of these paths, mount it.';
    return [{ check: 'disks', state, message, fix }];
  });
}

async function checkHome(home: Location): Promise<readonly Diagnosis[]> {
  const space = await checkSystemDisk(home);
  const found = [checkMount(home), space, space?.state === 'problem' ? undefined : await checkSync(home)];
  return found.filter((each) => each !== undefined);
}

async function checkSystemDisk({ path, directory }: Location): Promise<Diagnosis | undefined> {
  const disk = await systemDiskGauge(directory)();
  if (disk === undefined || disk.state === 'ok') return undefined;
  const { problem, remedy } = describeSystemDisk({ ...disk, path });
  const state = disk.state === 'low' ? 'warning' : 'problem';
  return { check: 'disks', state, message: `${problem}.`, fix: `${remedy}.` };
}

async function checkLocation(location: Location): Promise<readonly Diagnosis[]> {
  const found = [checkMount(location), await checkSpace(location), await checkSync(location)];
  return found.filter((each) => each !== undefined);
}

function checkMount({ path, mount }: Location): Diagnosis | undefined {
  if (mount === undefined) return undefined;
  const on = `${path} is on ${mount.path}`;
  if (volatile.includes(mount.type)) {
    const message = `${on} (${mount.type}), whose content is lost at a restart.`;
    return {
      check: 'disks',
      state: 'problem',
      message,
      fix: 'Use a directory on a disk. In a container, mount a volume.',
    };
  }
  const unsafe = mount.options.find((option) => unsafeOptions.includes(option));
  if (unsafe === undefined) return undefined;
  const message = `${on}, which is mounted with ${unsafe}: a power failure can destroy acknowledged data.`;
  return { check: 'disks', state: 'problem', message, fix: `Remove ${unsafe} from /etc/fstab and mount it again.` };
}

async function checkSpace({ path, directory }: Location): Promise<Diagnosis | undefined> {
  const { bavail, blocks, ffree, files } = await statfs(directory);
  // Some file systems have no fixed number of inodes and report 0.
  const free = Math.min(bavail / blocks, files === 0 ? 1 : ffree / files);
  if (free >= warnBelowFree) return undefined;
  const message = `${path} has ${Math.floor(free * 100)} % free space or inodes.`;
  const fix = 'Add a disk with `copyset volume add`, or delete objects.';
  return { check: 'disks', state: free < minFree ? 'problem' : 'warning', message, fix };
}

type User = { readonly uid: number; readonly gid: number };

/**
 * Returns the user that the server runs as: the owner of the data directory or, before the first start, the user that
 * the Debian package creates. Returns undefined if this process is not root, because the write test then reveals
 * missing permissions.
 */
async function serviceUser(home: Location): Promise<User | undefined> {
  if (process.getuid?.() !== 0) return undefined;
  if (home.directory === home.path) return stat(home.path);
  const [, uid, gid] = /^copyset:[^:]*:(\d+):(\d+):/m.exec(await readFile('/etc/passwd', 'utf8').catch(() => '')) ?? [];
  return uid === undefined ? undefined : { uid: Number(uid), gid: Number(gid) };
}

async function checkFileOwner({ path, directory }: Location, user: User | undefined): Promise<Diagnosis | undefined> {
  if (user === undefined) return undefined;
  const { uid, mode } = await stat(directory);
  if (uid === user.uid || (directory !== path && (mode & 0o002) !== 0)) return undefined;
  const owner = `${user.uid}:${user.gid}`;
  if (directory === path) {
    const message = `${path} belongs to user ${uid}, but the server runs as user ${user.uid}.`;
    return { check: 'disks', state: 'problem', message, fix: sh`chown -R ${owner} ${path}` };
  }
  const message = `${path} does not exist, and the user of the server (${user.uid}) cannot create it.`;
  return { check: 'disks', state: 'problem', message, fix: sh`install -d -o ${user.uid} -g ${user.gid} ${path}` };
}

async function checkSync({ path, directory, disks }: Location): Promise<Diagnosis | undefined> {
  const timing = syncTime(directory);
  if (!(await settlesWithin(timing, syncsTimeoutMs, { clock: systemClock }))) {
    const fix = 'Check the disk for errors (dmesg, smartctl). If its file system is frozen, thaw it with fsfreeze -u.';
    return { check: 'disks', state: 'problem', message: `Writes to ${path} hang or take seconds.`, fix };
  }
  const ms = await timing.catch((error: NodeJS.ErrnoException) => error);
  if (typeof ms !== 'number') {
    const fix = 'Check the owner and the mount. Run this command as the user of the server.';
    return { check: 'disks', state: 'problem', message: `${path} cannot be written: ${ms.message}`, fix };
  }
  if (ms < fastestRotationMs && disks.some(({ isRotational }) => isRotational)) {
    const message = `${path} syncs in ${ms.toFixed(2)} ms, which no rotating disk can: its cache may lose data.`;
    const fix = 'If its cache has no battery, turn it off: hdparm -W0 DEVICE';
    return { check: 'disks', state: 'warning', message, fix };
  }
  if (ms < slowSyncMs) return undefined;
  const message = `${path} needs ${Math.round(ms)} ms for a sync, and every write waits for one.`;
  return {
    check: 'disks',
    state: 'warning',
    message,
    fix: 'Check the disk for errors (dmesg, smartctl) and other load.',
  };
}

/** Returns the duration of the fastest of several syncs, because other load may slow some of them down. */
async function syncTime(directory: string): Promise<number> {
  const path = join(directory, `.copyset-doctor-${randomUUID()}`);
  try {
    await using file = await open(path, 'wx');
    let fastestMs = Number.POSITIVE_INFINITY;
    for (let round = 0; round < syncs; round++) {
      const startedMs = systemClock.monotonicMs();
      await file.write(Buffer.alloc(4096, round), 0, 4096, 0);
      await file.datasync();
      fastestMs = Math.min(fastestMs, systemClock.monotonicMs() - startedMs);
    }
    return fastestMs;
  } finally {
    await rm(path, { force: true });
  }
}
