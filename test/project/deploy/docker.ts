/** A Docker daemon of its own, with images made from Debian's packages, because tests cannot pull any. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildDebianPackage } from '../../../deploy/debian/build.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { shareOf } from '../../../tools/long-share.ts';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const scripts = join(root, 'tools/engines/docker');
const needed = {
  dockerd: 'docker.io',
  iptables: 'iptables',
  ip: 'iproute2',
  debootstrap: 'debootstrap',
  etcd: 'etcd-server',
};
/** systemd needs these flags to run in a container. */
const forSystemd = [
  '--cap-add=SYS_ADMIN',
  '--security-opt=seccomp=unconfined',
  '--tmpfs=/run',
  '--tmpfs=/run/lock',
  '--volume=/sys/fs/cgroup/systemd:/sys/fs/cgroup/systemd',
  '--env=container=docker',
];

/** Why there can be no daemon; undefined if there can be one. */
export function whyNoDocker(): string | undefined {
  if (shareOf(100) < 10) return 'this takes minutes: npm run test:long';
  if (process.getuid?.() !== 0) return 'only root can start a Docker daemon';
  return Object.entries(needed)
    .flatMap(([program, name]) => installIfPossible(program, name) ?? [])
    .at(0);
}

export class DockerDaemon implements AsyncDisposable {
  readonly #folder: string;
  readonly #namespace = `docker-${process.pid}`;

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

  /** Makes an image of Debian 12 with these packages. */
  async makeDebian(image: string, packages: readonly string[] = []): Promise<void> {
    const include = ['ca-certificates', ...packages].join();
    const made = await installOnce(image.replace(':', '-'), include, async (folder) => {
      const root = join(folder, 'root');
      await output('debootstrap', ['--variant=minbase', `--include=${include}`, 'bookworm', root], process.env);
      const unused = ['var/cache/apt/archives/*.deb', 'var/lib/apt/lists/*', 'usr/share/{doc,locale,man}/*'];
      await output('bash', ['-c', `cd ${root} && rm -rf ${unused.join(' ')} && tar cf ../image.tar .`], process.env);
      await output('rm', ['-rf', root], process.env);
    });
    if ('missing' in made) throw new Error(made.missing);
    await this.docker('import', join(made.folder, 'image.tar'), image);
  }

  /** Boots a minimal Debian with systemd for each name. `flags` are for `docker run`. */
  async bootDebian(names: readonly string[], flags: readonly string[] = []): Promise<void> {
    await this.makeDebian('debian:systemd', ['adduser', 'dbus', 'libstdc++6', 'systemd', 'systemd-sysv']);
    for (const name of names) {
      const own = [`--name=${name}`, `--hostname=${name}`];
      await this.docker('run', '--detach', ...own, ...forSystemd, ...flags, 'debian:systemd', '/sbin/init');
    }
  }

  /** Builds the image of this source tree. */
  async buildCopyset(image: string): Promise<void> {
    await this.makeDebian('debian:12-slim');
    const packages = join(this.#folder, 'dist');
    await buildDebianPackage(packages);
    await this.docker('build', '--quiet', '--tag', image, '--file', `${root}deploy/docker/Dockerfile`, packages);
  }

  /** Builds the image, and returns an archive with it. */
  async archiveCopyset(image: string): Promise<string> {
    await this.buildCopyset(image);
    const archive = join(this.#folder, 'image.tar');
    await this.docker('save', '--output', archive, image);
    return archive;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await output(join(scripts, 'stop.sh'), [this.#folder, this.#namespace], process.env);
  }
}
