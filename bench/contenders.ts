/** All servers and physical limits that the benchmarks measure, in the order of the tables, and how to install them. */
import { installIfPossible } from '../tools/engines/debian.ts';
import { build, goPackage, installPeer } from './peers/packages.ts';
import type { Role } from './run/participant.ts';
import { copyset } from './targets/copyset.ts';
import { fio } from './targets/fio.ts';
import { garage } from './targets/garage.ts';
import { minio, rclone, versitygw } from './targets/go-peers.ts';
import { nginx, nginxProgram, nginxWithTls } from './targets/nginx.ts';
import { seaweedfs } from './targets/seaweedfs.ts';
import type { Target } from './targets/target.ts';

export type Contender = {
  /** The name for `--only` of the benchmark `peers`. */
  readonly name: string;
  readonly role: Role;
  /** Downloads and builds the program if necessary. */
  readonly prepare: () => Promise<Prepared>;
};

type Prepared = { readonly target: Target } | { readonly missing: string };

/** versitygw is neither in conda-forge nor in Debian. */
const versitygwPackage = goPackage('versitygw', 'github.com/versity/versitygw/cmd/versitygw', 'v1.8.0');

export const contenders: readonly Contender[] = [
  { name: 'copyset-1', role: 'ours', prepare: ready(copyset({ copies: 1 })) },
  { name: 'copyset-3', role: 'ours', prepare: ready(copyset({ copies: 3 })) },
  { name: 'copyset-tls', role: 'ours', prepare: ready(copyset({ copies: 1, isTls: true })) },
  { name: 'nginx', role: 'limit', prepare: () => prepareNginx(nginx) },
  { name: 'nginx-tls', role: 'limit', prepare: () => prepareNginx(nginxWithTls) },
  { name: 'fio', role: 'limit', prepare: () => fromDebian(fio, { program: 'fio', debianPackage: 'fio' }) },
  { name: 'minio', role: 'peer', prepare: fromConda('minio', minio) },
  { name: 'minio-tls', role: 'peer', prepare: fromConda('minio', withTls(minio)) },
  { name: 'versitygw', role: 'peer', prepare: () => prepareVersitygw(versitygw) },
  { name: 'versitygw-tls', role: 'peer', prepare: () => prepareVersitygw(withTls(versitygw)) },
  { name: 'rclone', role: 'peer', prepare: fromConda('rclone', rclone) },
  { name: 'garage', role: 'peer', prepare: fromConda('garage', garage) },
  { name: 'seaweedfs', role: 'peer', prepare: fromConda('seaweedfs', seaweedfs) },
  { name: 'seaweedfs-tls', role: 'peer', prepare: fromConda('seaweedfs', withTls(seaweedfs)) },
];

function ready(target: Target): Contender['prepare'] {
  return async () => ({ target });
}

type MakeTarget = (program: string, version: string) => Target;

function withTls(target: (program: string, version: string, chosen: { isTls: true }) => Target): MakeTarget {
  return (program, version) => target(program, version, { isTls: true });
}

function fromConda(name: Parameters<typeof installPeer>[0], target: MakeTarget): Contender['prepare'] {
  return async () => {
    const installed = await installPeer(name);
    return 'missing' in installed
      ? { missing: installed.missing }
      : { target: target(installed.program, installed.version) };
  };
}

async function fromDebian(
  target: Target,
  { program, debianPackage }: { readonly program: string; readonly debianPackage: string },
): Promise<Prepared> {
  const missing = installIfPossible(program, debianPackage);
  return missing === undefined ? { target } : { missing };
}

function prepareNginx(target: Target): Promise<Prepared> {
  return fromDebian(target, { program: nginxProgram, debianPackage: 'nginx-light' });
}

async function prepareVersitygw(target: MakeTarget): Promise<Prepared> {
  const built = await build(versitygwPackage);
  return 'missing' in built ? built : { target: target(built.program, versitygwPackage.version) };
}
