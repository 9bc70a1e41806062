/** LVS directors in virtual machines, because the kernel of a test machine may lack IPVS. */
import { type ChildProcess, spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect } from 'vitest';
import { kill } from '../../../tools/engines/child.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { run } from '../../store/cluster/machines/machine.ts';
import type { Network } from '../../store/cluster/machines/network.ts';
import { patiently } from '../../store/cluster/machines/site.ts';

const packages = {
  'qemu-system-x86_64': 'qemu-system-x86',
  keepalived: 'keepalived',
  ipvsadm: 'ipvsadm',
  busybox: 'busybox-static',
  cpio: 'cpio',
  depmod: 'kmod',
  curl: 'curl',
  openssl: 'openssl',
};

/** Installs what is needed if possible. Returns undefined if directors can run here, otherwise the reason. */
export function whyNoDirectors(): string | undefined {
  if (process.arch !== 'x64') return 'needs an x64 machine';
  return Object.entries(packages).flatMap(([program, name]) => installIfPossible(program, name) ?? [])[0];
}

/**
 * Returns the folder of the image, which is used for one day. It may download a kernel, so call this before the test
 * leaves the real network.
 */
export async function directorImage(): Promise<string> {
  const scripts = fileURLToPath(new URL('../../../tools/engines/lvs', import.meta.url));
  const texts = await Promise.all(['build.sh', 'init.sh'].map((name) => readFile(join(scripts, name), 'utf8')));
  const made = await installOnce('lvs-director', [new Date().toDateString(), ...texts].join(), async (folder) => {
    await run([join(scripts, 'build.sh'), folder]);
  });
  if ('missing' in made) throw new Error(made.missing);
  return made.folder;
}

/** A node's weight, its open connections, and the bytes that the director has passed on for it in both directions. */
export type Row = Record<'weight' | 'connections' | 'bytes', number>;
/** The rows are indexed by the addresses of the nodes. They include only the nodes that use direct routing. */
type Table = { readonly scheduler: string | undefined; readonly nodes: ReadonlyMap<string, Row> };

export class Director implements AsyncDisposable {
  readonly #url: string;
  readonly #qemu: ChildProcess;
  /** What the kernel and keepalived have printed. */
  log = '';

  private constructor(address: string, qemu: ChildProcess) {
    this.#url = `http://${address}:8000/cgi-bin`;
    this.#qemu = qemu;
    for (const output of [qemu.stdout, qemu.stderr]) {
      output?.on('data', (text) => {
        this.log += text;
      });
    }
  }

  /** Returns before the machine has booted. keepalived starts when it gets its first configuration. */
  static async launch(network: Network, image: string): Promise<Director> {
    const { device, address, mac } = await network.addTap();
    const args = [
      // Emulation is slow, but also works on machines that are virtual themselves.
      ...['-accel', 'tcg', '-cpu', 'max', '-m', '256', '-nographic', '-no-reboot'],
      ...['-kernel', join(image, 'kernel'), '-initrd', join(image, 'initrd')],
      ...['-append', `console=ttyS0 quiet no_timer_check panic=-1 mitigations=off address=${address}/24`],
      ...['-netdev', `tap,id=cable,ifname=${device},script=no,downscript=no`],
      ...['-device', `virtio-net-pci,netdev=cable,mac=${mac},romfile=`],
    ];
    return new Director(address, spawn('qemu-system-x86_64', args, { stdio: ['ignore', 'pipe', 'pipe'] }));
  }

  async booted(): Promise<void> {
    await expect
      .poll(() => this.run('echo booted').catch((error: Error) => `${String(error.cause)}\n${this.log}`), patiently)
      .toContain('booted\nexit code 0');
  }

  /** Runs a shell script in the machine, and returns its output. Rejects if one of its commands fails. */
  async run(script: string): Promise<string> {
    const request = { method: 'POST', body: script, signal: AbortSignal.timeout(30_000) };
    const output = await (await fetch(`${this.#url}/run`, request)).text();
    if (!output.endsWith('exit code 0\n')) throw new Error(`a director could not run ${script}: ${output}`);
    return output;
  }

  /** A shell command that gives this file to keepalived. */
  reloadCommand(file: string): string {
    return `curl --silent --show-error --fail --data-binary @${file} ${this.#url}/reload`;
  }

  /** Reads the kernel's table. The kernel updates the numbers of bytes only every two seconds. */
  async table(): Promise<Table> {
    const text = await this.run('ipvsadm --list --numeric; ipvsadm --list --numeric --stats --exact');
    // The columns of the statistics are Conns, InPkts, OutPkts, InBytes and OutBytes.
    const statistics = text.matchAll(/-> ([\d.]+):\d+ +\d+ +\d+ +\d+ +(\d+) +(\d+)/g);
    const bytes = new Map(statistics.map(([, address, sent, returned]) => [address, Number(sent) + Number(returned)]));
    const rows = text.matchAll(/-> ([\d.]+):\d+ +Route +(\d+) +(\d+)/g).map(([, address = '', weight, open]) => {
      return [address, { weight: Number(weight), connections: Number(open), bytes: bytes.get(address) ?? 0 }] as const;
    });
    return { scheduler: /^TCP +[\d.:]+ +([a-z]+)/m.exec(text)?.[1], nodes: new Map(rows) };
  }

  async hasAddress(address: string): Promise<boolean> {
    return (await this.run('ip address show eth0')).includes(`inet ${address}/`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await kill(this.#qemu);
  }
}
