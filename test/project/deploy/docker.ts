/** A Docker daemon of its own, with images made from Debian's packages, so that no registry is needed. */
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const scripts = join(root, 'tools/engines/docker');
const needed = {
  dockerd: 'docker.io',
  iptables: 'iptables',
  ip: 'iproute2',
  mmdebstrap: 'mmdebstrap',
};
/** The packages that each system has beyond the minimum. Neither has a compiler. */
const systems = {
  'debian:12-slim': ['ca-certificates', 'libatomic1'],
  'debian:server': ['adduser', 'ca-certificates', 'dbus', 'libatomic1', 'python3-venv', 'systemd', 'systemd-sysv'],
};
const hasCgroupV1 = existsSync('/sys/fs/cgroup/systemd');
const boot = `${hasCgroupV1 ? '' : 'mount -o remount,rw /sys/fs/cgroup && '}exec /sbin/init`;
/** systemd needs these flags to run in a container. */
const forSystemd = [
  '--cap-add=SYS_ADMIN',
  '--security-opt=seccomp=unconfined',
  '--tmpfs=/run',
  '--tmpfs=/run/lock',
  hasCgroupV1 ? '--volume=/sys/fs/cgroup/systemd:/sys/fs/cgroup/systemd' : '--security-opt=apparmor=unconfined',
  '--env=container=docker',
];

/** Installs what a daemon and its images need. Returns why there can be no daemon, or undefined. */
export function whyNoDaemon(): string | undefined {
  if (process.getuid?.() !== 0) return 'only root can start a Docker daemon';
  return Object.entries(needed)
    .flatMap(([program, name]) => installIfPossible(program, name) ?? [])
    .at(0);
}

/**
 * Returns an archive of Debian 12 with its security updates. It has the licenses of its packages, but no manuals. An
 * archive is used for one day.
 */
export async function debianSystem(image: keyof typeof systems): Promise<string> {
  const args = [
    '--quiet',
    '--mode=unshare',
    '--variant=minbase',
    `--include=${systems[image].join()}`,
    ...['doc', 'info', 'locale', 'man'].map((name) => `--dpkgopt=path-exclude=/usr/share/${name}/*`),
    '--dpkgopt=path-include=/usr/share/doc/*/copyright',
    // These files would be copies of those on this machine.
    '--customize-hook=rm "$1/etc/hostname" "$1/etc/resolv.conf"',
    'bookworm',
  ];
  const recipe = [new Date().toDateString(), ...args].join(' ');
  const made = await installOnce(image.replace(':', '-'), recipe, async (folder) => {
    await output('mmdebstrap', [...args, join(folder, 'image.tar')], process.env);
  });
  if ('missing' in made) throw new Error(made.missing);
  return join(made.folder, 'image.tar');
}

export class DockerDaemon implements AsyncDisposable {
  readonly #folder: string;
  readonly #namespace = `docker-${randomUUID()}`;

  private constructor(folder: string) {
    this.#folder = folder;
  }

  static async start(folder: string): Promise<DockerDaemon> {
    const daemon = new DockerDaemon(folder);
    await output(join(scripts, 'start.sh'), [folder, daemon.#namespace], process.env);
    return daemon;
  }

  /** For the docker command. */
  get environment(): NodeJS.ProcessEnv {
    return { ...process.env, DOCKER_HOST: `unix://${this.#folder}/docker.sock`, DOCKER_BUILDKIT: '0' };
  }

  /** Runs a program that reaches the ports of the containers. */
  async run(program: string, args: readonly string[], environment = this.environment): Promise<string> {
    return (await output('nsenter', [`--net=/run/netns/${this.#namespace}`, program, ...args], environment)).trim();
  }

  docker(...args: readonly string[]): Promise<string> {
    return this.run('docker', args);
  }

  async loadDebian(image: keyof typeof systems): Promise<void> {
    await this.docker('import', await debianSystem(image), image);
  }

  /** Boots a minimal Debian with systemd for each name. `flags` are for `docker run`. */
  async bootDebian(names: readonly string[], flags: readonly string[] = []): Promise<void> {
    await this.loadDebian('debian:server');
    for (const name of names) {
      const own = [`--name=${name}`, `--hostname=${name}`];
      await this.docker('run', '--detach', ...own, ...flags, ...forSystemd, 'debian:server', 'sh', '-c', boot);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await output(join(scripts, 'stop.sh'), [this.#folder, this.#namespace], process.env);
  }
}
