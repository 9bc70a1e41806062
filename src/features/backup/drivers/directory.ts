/** A repository in a local or mounted directory. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { hex } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import type { Disk } from '../../../store/disk/disk.ts';
import type { ListedFile, RepositoryFiles } from '../repository-files.ts';
import { folderOf, joined, unfinished } from './file-systems.ts';

/** The directory must exist, so that a disk which is not mounted is never mistaken for an empty repository. */
export function directoryFiles(disk: Disk): RepositoryFiles {
  const requireRoot = async (options: CallOptions) => {
    if ((await disk.stat('', options))?.kind === 'directory') return;
    throw new CopysetError('disk.not_found', `The directory ${disk.root} does not exist`, {
      details: { hint: 'mount its disk, or create it' },
    });
  };
  let cleaned: Promise<void> | undefined;
  return {
    url: disk.root,
    async put(name, pieces, options) {
      await requireRoot(options);
      cleaned ??= removeUnfinished(disk).catch(throwIfBug);
      await cleaned;
      await writeFile(disk, name, joined(pieces), options).catch(explainFull);
    },
    async get(name, range, options) {
      const file = await disk.open(name, 'read', options).catch(undefinedIfMissing);
      if (file === undefined) return await requireRoot(options).then(() => undefined);
      try {
        const { from = 0, to = Number.POSITIVE_INFINITY } = range ?? {};
        const size = Math.max(0, Math.min(to, await file.size(options)) - from);
        const bytes = options.memory?.take(size) ?? new Uint8Array(Buffer.allocUnsafeSlow(size).buffer);
        return bytes.subarray(0, await file.read(bytes, from, options));
      } finally {
        await file.close();
      }
    },
    async *list(folder, options) {
      await requireRoot(options);
      yield* listFiles(disk, folder, options);
    },
    async delete(name, options) {
      await requireRoot(options);
      await disk.remove(name, options);
      await disk.syncDirectory(folderOf(name), options).catch(undefinedIfMissing);
    },
    close: async () => undefined,
  };
}

async function* listFiles(disk: Disk, folder: string, options: CallOptions): AsyncGenerator<ListedFile> {
  for (const name of (await disk.list(folder, options).catch(undefinedIfMissing)) ?? []) {
    const entry = await disk.stat(`${folder}/${name}`, options);
    if (entry?.kind === 'file') yield { name, bytes: entry.bytes };
    if (entry?.kind !== 'directory') continue;
    for await (const file of listFiles(disk, `${folder}/${name}`, options))
      yield { ...file, name: `${name}/${file.name}` };
  }
}

async function writeFile(disk: Disk, name: string, pieces: readonly Uint8Array[], options: CallOptions) {
  const folder = folderOf(name);
  for (const directory of [unfinished, folder]) await disk.makeDirectory(directory, options);
  const path = `${unfinished}/${hex(systemRandom.bytes(8))}`;
  try {
    const file = await disk.open(path, 'create-new', options);
    try {
      await file.write(pieces, 0, options);
      await file.sync(options);
    } finally {
      await file.close();
    }
    await disk.rename(path, name, options);
  } catch (error) {
    await disk.remove(path).catch(throwIfBug);
    throw error;
  }
  const [top = ''] = name.split('/');
  for (const directory of new Set(['', unfinished, top, folder])) await disk.syncDirectory(directory, options);
}

/** Removes what a crash has left. If another process is writing at this moment, its `put` fails and harms nothing. */
async function removeUnfinished(disk: Disk): Promise<void> {
  for (const name of await disk.list(unfinished)) await disk.remove(`${unfinished}/${name}`);
}

function explainFull(cause: unknown): never {
  if (!isCopysetError(cause, 'disk.full')) throw cause;
  throw new CopysetError('disk.full', `The backup repository is full: ${cause.message}`, {
    cause,
    details: {
      hint: 'free space there, or keep fewer backups and run `copyset backup prune`',
      commands: ['copyset backup prune'],
    },
  });
}

function undefinedIfMissing(error: unknown): undefined {
  if (!isCopysetError(error, 'disk.not_found')) throw error;
}
