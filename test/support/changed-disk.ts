/** Makes a disk misbehave in ways that a schedule of faults cannot express. */
import type { Disk, DiskFile } from '../../src/store/disk/disk.ts';

/** Returns a disk whose open files have the methods that `change` returns instead of their own. */
export function withFiles(disk: Disk, change: (file: DiskFile) => Partial<DiskFile>): Disk {
  return replacing(disk, {
    open: async (path, mode, options) => {
      const file = await disk.open(path, mode, options);
      return replacing(file, change(file));
    },
  });
}

function replacing<T extends object>(original: T, changes: Partial<T>): T {
  return new Proxy(original, {
    get: (_, name) => {
      const value: unknown = Reflect.get(name in changes ? changes : original, name);
      return typeof value === 'function' ? value.bind(original) : value;
    },
  });
}
