/** Installs other servers once: from conda-forge, or by building their public packages in the user's cache folder. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { programsOf } from '../../test/project/deploy/conda.ts';
import { garage, minio, seaweedfs } from '../../tools/engines/s3-services.ts';

export type Built = { readonly program: string } | { readonly missing: string };

type Recipe = {
  readonly name: string;
  readonly version: string;
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** The path of the program after the build. */
  readonly program: string;
};

/** As the XDG Base Directory Specification says. */
export function cacheFolder(): string {
  return join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'copyset-bench');
}

function folderOf(name: string, version: string): string {
  return join(cacheFolder(), `${name}-${version}`);
}

/** `goPath` is the import path of the command. */
export function goPackage(name: string, goPath: string, version: string): Recipe {
  const folder = folderOf(name, version);
  const env = { CGO_ENABLED: '0', GOBIN: folder };
  return { name, version, env, command: ['go', 'install', `${goPath}@${version}`], program: join(folder, name) };
}

/** Builds with the lowest priority, because other programs may be running. Progress goes to stderr. */
export async function build({ name, version, command, env = {}, program }: Recipe): Promise<Built> {
  if (existsSync(program)) return { program };
  await mkdir(cacheFolder(), { recursive: true });
  console.error(`building ${name} ${version}, once: ${command.join(' ')}`);
  const child = spawn('nice', ['-n', '19', ...command], {
    stdio: ['ignore', 2, 2],
    env: { ...process.env, ...env },
  });
  const [code] = (await once(child, 'exit').catch((error: Error) => [error.message])) as [number | string | null];
  if (existsSync(program)) return { program };
  return { missing: `${command[0]} could not build it (exit ${code}); is ${command[0]} installed?` };
}

const condaPeers = {
  minio: { condaPackage: minio.condaPackage, program: 'minio' },
  garage: { condaPackage: garage.condaPackage, program: 'garage' },
  seaweedfs: { condaPackage: seaweedfs.condaPackage, program: 'weed' },
  rclone: { condaPackage: 'rclone=1.73.3', program: 'rclone' },
} as const;

export type Installed = { readonly program: string; readonly version: string } | { readonly missing: string };

/** Installs a server from conda-forge, once. Call it before entering a private network. */
export async function installPeer(name: keyof typeof condaPeers): Promise<Installed> {
  const { condaPackage, program } = condaPeers[name];
  const programs = await programsOf(name, [condaPackage]);
  if ('missing' in programs) return { missing: programs.missing };
  return { program: join(programs.bin, program), version: condaPackage.split('=')[1] ?? '' };
}
