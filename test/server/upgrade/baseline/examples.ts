/** Finds, packs and unpacks the stored examples. Each release has a folder next to this file. */
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { connectAdmin } from '../../../../src/clients/admin/client.ts';

/** Lists every example with its checksum, in the order in which they were added. */
export const listFile = join(import.meta.dirname, 'checksums.txt');

export const examples = readFileSync(listFile, 'utf8')
  .split('\n')
  .filter((line) => line !== '')
  .map((line) => {
    const [checksum = '', release = '', name = ''] = line.split(/ +|\//);
    return { checksum, release, name };
  });

/** The releases that have this example, oldest first. */
export function releasesWith(name: string): string[] {
  return examples.filter((example) => example.name === name).map(({ release }) => release);
}

/** The newest release with a whole set of examples. A later one may have added only records. */
export const newestBaseline = releasesWith('store.tar.zst').at(-1) ?? '';

export function exampleOf(release: string, name: string): string {
  return join(import.meta.dirname, release, name);
}

/** The lines of a text example, from all releases. */
export function linesOf(name: string): string[] {
  return releasesWith(name).flatMap((release) => readFileSync(exampleOf(release, name), 'utf8').trim().split('\n'));
}

/** Records and fields may be renamed, so only the stored bytes of records count. */
export function checksumOf(release: string, name: string): string {
  const content = readFileSync(exampleOf(release, name));
  const fixed = name === 'records.jsonl' ? String(content.toString().match(/"bytes":"\w*"/g)) : content;
  return createHash('sha256').update(fixed).digest('hex');
}

export function scratchFolder() {
  return mkdtempDisposable(join(tmpdir(), 'copyset-example-'));
}

/** Unpacks an example into a temporary folder. */
export async function openExample(release: string, name: string) {
  const folder = await scratchFolder();
  unpack(exampleOf(release, `${name}.tar.zst`), folder.path);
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
