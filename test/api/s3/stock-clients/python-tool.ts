/** Installs Python clients, each into its own environment, and runs them. */
import { spawn } from 'node:child_process';
import type { Ready } from '../../../support/dev-process.ts';
import { installOnce } from './support/install.ts';
import { type Missing, output, type Program } from './support/presence.ts';

export type PythonTool = { readonly python: string };

export type Ran = { readonly code: number | null; readonly out: string; readonly err: string };

/** Returns an environment with these packages, by default the newest version of the package `name`. */
export function pythonTool(name: string, packages: readonly string[] = [name]): Promise<PythonTool | Missing> {
  return makeEnvironment(name, [], packages);
}

/** Returns an environment with these packages, whose dependencies are Debian packages. */
export function pythonToolOnDebian(name: string, packages: readonly string[]): Promise<PythonTool | Missing> {
  return makeEnvironment(name, ['--system-site-packages', '--python=/usr/bin/python3'], ['--no-deps', ...packages]);
}

/** Returns an environment with these packages, which also sees the packages of `base`. */
export function pythonToolOn(base: PythonTool, name: string, packages: readonly string[]) {
  return makeEnvironment(name, ['--system-site-packages', `--python=${base.python}`], packages);
}

export async function installUv(): Promise<Program | Missing> {
  const uv = await installOnce('uv', 'uv', async (folder) => {
    await output('python3', ['-m', 'venv', folder], process.env);
    await output(`${folder}/bin/python`, ['-m', 'pip', 'install', '--quiet', 'uv'], process.env);
  });
  return 'missing' in uv ? uv : { path: `${uv.folder}/bin/uv` };
}

async function makeEnvironment(
  name: string,
  options: readonly string[],
  packages: readonly string[],
): Promise<PythonTool | Missing> {
  const uv = await installUv();
  if ('missing' in uv) return uv;
  const program = uv.path;
  const tool = await installOnce(name, packages.join(' '), async (folder) => {
    await output(program, ['venv', '--quiet', '--clear', ...options, folder], process.env);
    await output(program, ['pip', 'install', '--quiet', '--python', folder, ...packages], process.env);
  });
  return 'missing' in tool ? tool : { python: `${tool.folder}/bin/python` };
}

/** The variables that AWS clients read, without the user's own configuration. */
export function awsEnvironment(ready: Pick<Ready, 'endpoint' | 'accessKeyId' | 'secretAccessKey'>): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    HOME: '/nonexistent',
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_ENDPOINT_URL: ready.endpoint,
    AWS_ACCESS_KEY_ID: ready.accessKeyId,
    AWS_SECRET_ACCESS_KEY: ready.secretAccessKey,
    AWS_REGION: 'us-east-1',
    AWS_DEFAULT_REGION: 'us-east-1',
    PYTHONUTF8: '1',
  };
}

/** Runs to the end; a command that cannot be started ends with code 127. */
export async function run(command: string, args: readonly string[], env?: NodeJS.ProcessEnv): Promise<Ran> {
  const { promise, resolve } = Promise.withResolvers<Ran>();
  const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'], ...(env === undefined ? {} : { env }) });
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => out.push(chunk));
  child.stderr.on('data', (chunk: Buffer) => err.push(chunk));
  child.on('error', (error) => resolve({ code: 127, out: '', err: error.message }));
  child.on('close', (code) =>
    resolve({ code, out: Buffer.concat(out).toString(), err: Buffer.concat(err).toString() }),
  );
  return promise;
}
