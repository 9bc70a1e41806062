/** Finds the volumes that share a disk. */
import type { VolumeStatus } from './volume-service.ts';

type Located = { readonly id: string; readonly node?: string | undefined; readonly device?: string | undefined };

/** Returns a text that is equal for volumes on one file system. Such volumes share their free space. */
export function diskOf({ id, node = '', device }: Located): string {
  return device === undefined ? id : `${node}/${device}`;
}

/** Whether some volumes count as different disks although they share one, as they do in a trial. */
export function isTrial(volumes: readonly VolumeStatus[]): boolean {
  const domains = new Map<string, string>();
  for (const { node, domain, disks = [] } of volumes.filter(({ state }) => state !== 'retired')) {
    for (const disk of disks.map((name) => `${node}/${name}`)) {
      if ((domains.get(disk) ?? domain) !== domain) return true;
      domains.set(disk, domain);
    }
  }
  return false;
}
