/** How `status` and `doctor` describe a system disk, which is the file system of a data directory. */
import { MiB } from '../../base/units.ts';
import { type Issue, issue } from './issues.ts';

export type SystemDiskStatus = {
  /** The data directory. */
  readonly path: string;
  readonly state: 'ok' | 'low' | 'full' | 'read-only';
  readonly freeBytes: number;
  /** The number of free inodes, if they are scarce. */
  readonly freeInodes?: number | undefined;
};

export function isUnwritable(disk: SystemDiskStatus | undefined): boolean {
  return disk?.state === 'full' || disk?.state === 'read-only';
}

/** Describes a disk that is not `ok`. Neither text has a final period. */
export function describeSystemDisk({ path, state, freeBytes, freeInodes }: SystemDiskStatus, node?: string) {
  const subject = `The system disk${node === undefined ? '' : ` of node ${node}`}, which holds ${path},`;
  if (state === 'read-only')
    return { problem: `${subject} is read-only`, remedy: 'Look for its errors with dmesg, and mount it writable' };
  const free = `${Math.floor(freeBytes / MiB)} MiB${freeInodes === undefined ? '' : ` and ${freeInodes} inodes`}`;
  return {
    problem: `${subject} is ${state === 'low' ? 'nearly full' : 'full'} (${free} are free)`,
    remedy: 'Free space on it or raise its quota, but delete nothing in that directory. No restart is needed',
  };
}

export function systemDiskIssues(disk: SystemDiskStatus | undefined, node?: string): Issue[] {
  if (disk === undefined || disk.state === 'ok') return [];
  const { problem, remedy } = describeSystemDisk(disk, node);
  const code = disk.state === 'low' ? 'node.system_disk_low' : 'node.system_disk_full';
  return [issue(code, { node }, `${problem}. ${remedy}.`)];
}

/** Adds the issues of the disks. Where a disk explains why a member of etcd is down, it replaces the usual advice. */
export function withSystemDisks(issues: readonly Issue[], ofDisks: readonly Issue[]): Issue[] {
  const full = ofDisks.flatMap(({ code, about }) => (code === 'node.system_disk_full' ? (about.node ?? []) : []));
  // A catalog that is full gives up its reserve, so its disk looks only nearly full.
  const isCatalogFull = issues.some(({ code }) => code === 'catalog.disk_full');
  const low = isCatalogFull ? ofDisks.find(({ code }) => code === 'node.system_disk_low') : undefined;
  const explain = (found: Issue) => {
    const { code, about } = found;
    if (code === 'catalog.disk_full' && low !== undefined)
      return issue(code, about, `${found.message}. ${low.message}`);
    if (code !== 'catalog.member_down' || !full.includes(about.member ?? '')) return found;
    const message =
      `The member of etcd on node ${about.member} is down, and the system disk there cannot be written. ` +
      'Repair that first, and stop no other node that has a member.';
    return issue(code, about, message);
  };
  return [...ofDisks.filter((each) => each !== low), ...issues.map(explain)];
}
