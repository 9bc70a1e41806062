/** Folders, secrets and a real key service for the tests of encryption. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { freePorts, kill } from '../../../tools/engines/child.ts';
import { programsOf } from '../../project/deploy/conda.ts';

/** Returns a function that makes paths in a folder, which is deleted after the test. */
export async function testFolder(): Promise<(...names: readonly string[]) => string> {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-encryption-'));
  onTestFinished(() => rm(folder, { recursive: true, force: true, maxRetries: 5 }));
  return (...names) => join(folder, ...names);
}

/** Content in which every 32 bytes are the same random canary. */
export function withCanary(bytes: number): { readonly canary: Buffer; readonly Body: Buffer } {
  const canary = randomBytes(32);
  return { canary, Body: Buffer.alloc(bytes, canary) };
}

/** The content of all files below a directory, by name. Files that disappear meanwhile are empty. */
export async function readFiles(directory: string): Promise<Record<string, Buffer>> {
  const files: Record<string, Buffer> = {};
  for (const name of await readdir(directory, { recursive: true })) {
    const path = join(directory, name);
    if ((await stat(path).catch(() => undefined))?.isFile())
      files[name] = await readFile(path).catch(() => Buffer.of());
  }
  return files;
}

/** Returns the names of the places that contain the secret as it is, in hex or in base64. */
export function placesWith(secret: Buffer, places: Readonly<Record<string, Buffer>>): string[] {
  const forms = [secret, secret.toString('hex'), secret.toString('base64')];
  return Object.keys(places).filter((name) => forms.some((form) => places[name]?.includes(form)));
}

/** Installs Vault if necessary. */
export const vaultPrograms = () => programsOf('vault', ['vault=2.0.1']);

/** Starts Vault in memory, with the transit engine. `call` makes a request with the root token. */
export async function startVault(bin: string, home: string) {
  const [port] = await freePorts(1);
  const args = [
    'server',
    '-dev',
    '-dev-no-store-token',
    '-dev-root-token-id=root',
    `-dev-listen-address=127.0.0.1:${port}`,
  ];
  const child = spawn(join(bin, 'vault'), args, { stdio: 'ignore', env: { HOME: home } });
  onTestFinished(() => kill(child));
  const api = `http://127.0.0.1:${port}/v1`;
  const call = async (path: string, body: object = {}, method = 'POST') => {
    const response = await fetch(`${api}/${path}`, {
      method,
      headers: { 'x-vault-token': 'root' },
      body: JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`Vault answered ${response.status}: ${text}`);
    return JSON.parse(text || '{}') as { readonly auth?: { readonly client_token: string } };
  };
  const mount = () => call('sys/mounts/transit', { type: 'transit' });
  await expect.poll(() => mount().catch(String), { timeout: 60_000 }).toEqual({});
  return { url: `${api}/transit`, call, stop: () => kill(child) };
}
