/** The backup programs, each with its default settings. Both write to a directory on the disk that holds the data. */
import { execFile } from 'node:child_process';
import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { eachBounded } from '../../src/base/async/promises.ts';
import { MiB } from '../../src/base/units.ts';
import { S3Client } from '../../test/support/client.ts';
import { startDev } from '../../test/support/dev-process.ts';
import { installIfPossible } from '../../tools/engines/debian.ts';
import { type Cost, runProgram } from './run-program.ts';

export type Place = {
  /** The directory with the data, as files. */
  readonly files: string;
  readonly fileBytes: number;
  readonly keyFile: string;
  /** An empty directory for the backups, and another one for everything else. */
  readonly repository: string;
  readonly folder: string;
  readonly cleanUp: AsyncDisposableStack;
};

export type Program = {
  readonly name: string;
  /** Called when these files are new or have changed. */
  load(keys: readonly string[]): Promise<void>;
  backUp(): Promise<Cost>;
  /** Restores the newest backup into an empty directory. */
  restore(): Promise<Cost>;
  /** Returns a function that reads what was restored. */
  openRestored(): Promise<(key: string) => Promise<Buffer | undefined>>;
};

export type StartProgram = (place: Place) => Promise<Program | { readonly missing: string }>;

const bucket = 'bench';
const copysetCommand = [process.execPath, fileURLToPath(new URL('../../bin/copyset.mjs', import.meta.url))];
/** restic reads and restores one copy, too. */
const oneCopy = ['--volumes', '1', '--replicas', '1'];

const copyset: StartProgram = async ({ files, fileBytes, keyFile, repository, folder, cleanUp }) => {
  const [store, restored] = [join(folder, 'store'), join(folder, 'restored')];
  const dev = cleanUp.adopt(await startDev(store, ...oneCopy), async (each) => void (await each.end()));
  const client = cleanUp.use(new S3Client(dev.ready));
  await client.createBucket(bucket);
  const command = (verb: string) => [...copysetCommand, 'backup', verb, repository, '--backup-key-file', keyFile];
  const bounds = { atOnce: 64, maxBytes: 512 * MiB, bytesOf: () => fileBytes };
  const upload = async (key: string) => void (await client.put(bucket, key, await readFile(join(files, key))));
  return {
    name: 'Copyset',
    load: (keys) => eachBounded(keys, bounds, upload),
    backUp: () => runProgram([...command('create'), '--dir', store], dev.ready.pid),
    restore: () => runProgram([...command('restore'), '--dir', restored, ...oneCopy]),
    async openRestored() {
      const reader = cleanUp.use(new S3Client(cleanUp.use(await startDev(restored)).ready));
      return async (key) => (await reader.get(bucket, key))?.body;
    },
  };
};

const restic: StartProgram = async ({ files, keyFile, repository, folder }) => {
  const missing = installIfPossible('restic', 'restic');
  if (missing !== undefined) return { missing };
  const restored = join(folder, 'restored');
  await mkdir(restored);
  const command = ['restic', '--repo', repository, '--password-file', keyFile, '--cache-dir', join(folder, 'cache')];
  await runProgram([...command, 'init']);
  const { stdout } = await promisify(execFile)('restic', ['version']);
  // restic does not sync the files that it restores, whereas a store acknowledges only what is durable.
  const thenSync = ['sh', '-c', '"$@" && sync --file-system "$0"', restored];
  return {
    name: stdout.split(' ', 2).join(' '),
    load: async () => undefined,
    backUp: () => runProgram([...command, 'backup', files]),
    restore: () => runProgram([...thenSync, ...command, 'restore', 'latest', '--target', restored]),
    openRestored: async () => (key) => readFile(join(restored, files, key)),
  };
};

export const programs: Readonly<Record<string, StartProgram>> = { copyset, restic };
