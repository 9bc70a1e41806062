/** Takes one set of data through all programs: a full backup, a restore, and a backup after a few changes. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Program, StartProgram } from './programs.ts';
import { type Cost, runProgram } from './run-program.ts';

/** The objects are random, so that nothing can be compressed or deduplicated. `changed` of them are replaced later. */
export type DataSet = { readonly objects: number; readonly bytes: number; readonly changed: number };

export type Measured = {
  readonly backup: Cost;
  readonly restore: Cost;
  /** The size of the repository after the full backup. */
  readonly storedBytes: number;
  readonly next?: Cost & { readonly addedBytes: number };
};

type Started = { readonly program: Program; readonly repository: string };

const objectsPerFolder = 1_000;
const checkedObjects = 1_000;

/** Returns the results by the name of the program, and the reasons why programs were skipped. */
export async function measure(data: DataSet, starts: readonly StartProgram[], parent: string) {
  await using cleanUp = new AsyncDisposableStack();
  const root = await mkdtemp(join(parent, 'copyset-bench-backup-'));
  cleanUp.defer(() => rm(root, { recursive: true }));
  const [files, keyFile] = [join(root, 'files'), join(root, 'key')];
  await writeFile(keyFile, randomBytes(32).toString('hex'), { mode: 0o600 });
  const keys = Array.from({ length: data.objects }, (_, at) => `shard-${Math.floor(at / objectsPerFolder)}/item-${at}`);
  writeFiles(files, keys, data.bytes);
  const [started, skipped] = [[] as Started[], [] as string[]];
  const results = new Map<string, Measured>();
  for (const [at, start] of starts.entries()) {
    const [repository, folder] = [join(root, `repository-${at}`), join(root, `work-${at}`)];
    await Promise.all([mkdir(repository), mkdir(folder)]);
    const program = await start({ files, fileBytes: data.bytes, keyFile, repository, folder, cleanUp });
    if ('missing' in program) skipped.push(program.missing);
    else {
      started.push({ program, repository });
      results.set(program.name, await backUpAndRestore({ program, repository }, files, keys));
    }
  }
  if (data.changed === 0) return { results, skipped };
  const changed = evenlyFrom(keys, data.changed);
  writeFiles(files, changed, data.bytes);
  for (const { program, repository } of started) {
    const first = results.get(program.name) as Measured;
    await program.load(changed);
    const cost = await step(`${program.name}: next backup`, repository, () => program.backUp());
    const addedBytes = (await bytesIn(repository)) - first.storedBytes;
    results.set(program.name, { ...first, next: { ...cost, addedBytes } });
  }
  return { results, skipped };
}

async function backUpAndRestore({ program, repository }: Started, files: string, keys: readonly string[]) {
  await program.load(keys);
  const backup = await step(`${program.name}: full backup`, repository, () => program.backUp());
  const restore = await step(`${program.name}: restore`, repository, () => program.restore());
  const read = await program.openRestored();
  for (const key of evenlyFrom(keys, checkedObjects))
    if (!(await read(key))?.equals(await readFile(join(files, key))))
      throw new Error(`${program.name} has restored ${key} with other content`);
  return { backup, restore, storedBytes: await bytesIn(repository) };
}

/** Syncs the file system first, so that no step pays for the writes of an earlier one. */
async function step(what: string, directory: string, work: () => Promise<Cost>): Promise<Cost> {
  await runProgram(['sync', '--file-system', directory]);
  console.error(`Measuring ${what}`);
  return await work();
}

function writeFiles(directory: string, keys: readonly string[], bytes: number): void {
  for (const folder of new Set(keys.map((key) => dirname(key))))
    mkdirSync(join(directory, folder), { recursive: true });
  for (const key of keys) writeFileSync(join(directory, key), randomBytes(bytes));
}

function evenlyFrom(keys: readonly string[], count: number): string[] {
  const distance = Math.ceil(keys.length / count);
  return keys.filter((_, at) => (at + 1) % distance === 0);
}

async function bytesIn(directory: string): Promise<number> {
  let bytes = 0;
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true }))
    if (entry.isFile()) bytes += (await stat(join(entry.parentPath, entry.name))).size;
  return bytes;
}
