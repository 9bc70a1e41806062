/** Finds, packs and unpacks the stored examples. Each version has a folder next to this file. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';

/** The versions that have this example, oldest first. */
export function versionsWith(name: string): string[] {
  return readdirSync(import.meta.dirname)
    .filter((version) => /^\d/.test(version) && readdirSync(exampleOf(version, '')).includes(name))
    .sort(new Intl.Collator('en', { numeric: true }).compare);
}

/** The versions with a whole set of examples. A version in development may have only its records. */
export const baselines = versionsWith('commit');
export const newestBaseline = baselines.at(-1) ?? '';

export function exampleOf(version: string, name: string): string {
  return join(import.meta.dirname, version, name);
}

export function scratchFolder() {
  return mkdtempDisposable(join(tmpdir(), 'copyset-example-'));
}

/** Unpacks an example into a temporary folder. */
export async function openExample(version: string, name: string) {
  const folder = await scratchFolder();
  unpack(exampleOf(version, `${name}.tar.zst`), folder.path);
  return folder;
}

/** A store that was off for weeks doubts its clock until the operator does this. */
export async function confirmDate(directory: string): Promise<void> {
  await connectAdmin(directory).confirmDate({ date: new Date().toISOString().slice(0, 10) });
}

/** Larger than the distance between two copies of a block. */
const windowLog = 27;
/** A server creates these files again. The certificate lists the machine's addresses, and the others reserve space. */
const leftOut = ['tls/server.pem', 'catalog.sqlite-reserve', 'journal/reserve', 'wal/*.tmp'];

export function pack(directory: string, archive: string): void {
  const order = ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '--numeric-owner', '--sparse'];
  const tar = runTar(['-cf', '-', ...order, ...leftOut.map((name) => `--exclude=${name}`), '-C', directory, '.']);
  const params = {
    [constants.ZSTD_c_compressionLevel]: 3,
    [constants.ZSTD_c_windowLog]: windowLog,
    [constants.ZSTD_c_enableLongDistanceMatching]: 1,
  };
  writeFileSync(archive, zstdCompressSync(tar, { params }));
}

export function unpack(archive: string, directory: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  runTar(['-xpf', '-', '-C', directory], decompress(archive));
}

export function decompress(archive: string): Buffer {
  return zstdDecompressSync(readFileSync(archive), { params: { [constants.ZSTD_d_windowLogMax]: windowLog } });
}

function runTar(args: readonly string[], input?: Buffer): Buffer {
  return execFileSync('tar', args, { input, maxBuffer: 2 ** 30, stdio: 'pipe' });
}
