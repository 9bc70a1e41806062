/**
 * Disks of a known speed. Each is a loop device with ext4 that only its machine has mounted. A control group limits
 * each device separately, so the disks do not compete for the one real disk or for the processor.
 */
import { existsSync } from 'node:fs';
import { mkdir, rmdir, writeFile } from 'node:fs/promises';
import { MiB } from '../../src/base/units.ts';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import { whyNoMounts } from '../../test/support/mounts.ts';
import { evictFromPageCache } from '../run/evict-from-page-cache.ts';

const controller = '/sys/fs/cgroup/blkio';

export const whyNoSlowDisks =
  whyNoMounts ?? (existsSync(controller) ? undefined : 'needs the controller blkio of cgroup v1, to slow disks down');

/** `path` is the mount point on the machine. */
export type Disk = { readonly node: Machine; readonly path: string };

/** Dispose of it after the programs of its machines have ended. */
export class SlowDisks {
  readonly all: Disk[] = [];
  readonly #group = `${controller}/copyset-bench-${process.pid}`;

  /** The disk is as fast as the real one until `slowDown` is called. */
  async mount(disk: Disk, bytes: number): Promise<void> {
    const script = `mkdir -p "$0"; mkfs.ext4 -q -m 0 -b 4096 -E lazy_itable_init=0 "$0.image" ${bytes / MiB}M
      mount -o loop,noatime "$0.image" "$0"`;
    await shell(disk, script);
    this.all.push(disk);
  }

  /** Returns the used bytes of each disk, as `df` shows them. */
  usedBytes(): Promise<number[]> {
    return Promise.all(
      this.all.map(async (disk) => Number(await shell(disk, 'sync -f "$0"; df -B1 --output=used "$0" | tail -1'))),
    );
  }

  /**
   * Limits the programs that now run, and makes them read from the disks again. A control group cannot limit the sum of
   * reads and writes, so each gets half of the speed.
   */
  async slowDown(bytesPerSecond: number): Promise<void> {
    await mkdir(this.#group);
    for (const disk of this.all) {
      const device = (await shell(disk, 'mountpoint -d "$0"')).trim();
      for (const kind of ['read', 'write'])
        await writeFile(`${this.#group}/blkio.throttle.${kind}_bps_device`, `${device} ${bytesPerSecond / 2}`);
      await evictFromPageCache(`/proc/${disk.node.pid}/root${disk.path}`);
    }
    for (const pid of new Set(this.all.flatMap(({ node }) => node.programs())))
      await writeFile(`${this.#group}/cgroup.procs`, String(pid));
  }

  /** Returns the sum of the bytes per second at which `dd` writes a file to the slow disk and reads it. */
  async measureSpeed(disk: Disk, bytes: number): Promise<number> {
    const rateOf = async (operands: string) => {
      const startedMs = performance.now();
      await shell(disk, `echo $$ > ${this.#group}/cgroup.procs; dd bs=1M count=${bytes / MiB} ${operands}`);
      return (1000 * bytes) / (performance.now() - startedMs);
    };
    const write = await rateOf('if=/dev/zero of="$0/probe" conv=fsync');
    const read = await rateOf('if="$0/probe" of=/dev/null iflag=direct');
    await shell(disk, 'rm "$0/probe"');
    return write + read;
  }

  async pullOut(disk: Disk): Promise<void> {
    await shell(disk, 'umount --lazy "$0"');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (existsSync(this.#group)) await rmdir(this.#group);
  }
}

function shell({ node, path }: Disk, script: string): Promise<string> {
  return run([...node.under, 'sh', '-ec', script, path]);
}
