/** The files of a target in a local or mounted directory. The `Disk` contract has no times and no symbolic links. */
import * as fs from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { raceAbort, throwIfAborted } from '../../../base/async/abort.ts';
import type { Semaphore } from '../../../base/async/semaphore.ts';
import { type Clock, deadline } from '../../../base/clock.ts';
import { CopysetError, type ErrorCode, isCopysetError } from '../../../base/errors.ts';
import { type Content, verifiedContent } from '../../../clients/transfer/copy-version.ts';
import { forbiddenNames } from '../../../clients/transfer/files.ts';
import type { FileEntry, Files } from './files.ts';

type Options = { readonly clock: Clock; readonly signal: AbortSignal; readonly systemCalls: Semaphore };
type Call = <T>(work: () => Promise<T>) => Promise<T>;

/** A network file system whose server is down does not fail a call, but never answers. */
const timeoutMs = 120_000;

const codes: Readonly<Record<string, ErrorCode>> = {
  ENOSPC: 'disk.full',
  EDQUOT: 'disk.full',
  EROFS: 'read_only',
  EACCES: 'access.denied',
  EPERM: 'access.denied',
  ENOENT: 'disk.not_found',
};

export function openLocalFiles(root: string, { clock, signal, systemCalls }: Options): Files {
  const call: Call = async (work) => {
    using limit = deadline(clock, timeoutMs, `a call of the file system in ${root}`, { signal });
    throwIfAborted(limit.signal);
    return await raceAbort(systemCalls.use(1, work, limit).catch(convertError), limit.signal);
  };
  const at = (path: string) => join(root, path);
  return {
    root,
    forbidden: forbiddenNames.local,
    makeRoot: () => call(() => fs.mkdir(root, 0o700).then(() => sync(dirname(root)), ignoring('EEXIST'))),
    stat: (path) => call(() => stat(at(path))),
    list: (path) => call(() => fs.readdir(at(path))),
    makeDirectory: (path) => call(() => makeDirectory(root, path)),
    write: (path, content, options) => writeFile(at(path), content, options?.isPrivate ? 0o600 : 0o666, call),
    rename: (from, to) =>
      call(async () => {
        await fs.rename(at(from), at(to));
        // The directory of a deleted file may be removed at the same time, which syncs its parent.
        for (const path of [to, from]) await sync(dirname(at(path))).catch(ignoring('ENOENT'));
      }),
    removeIfEmpty: (path) =>
      call(async () => {
        const isRemoved = await fs.rmdir(at(path)).then(() => true, ignoring('ENOTEMPTY', 'EEXIST', 'EBUSY'));
        if (isRemoved) await sync(dirname(at(path)));
        return isRemoved === true;
      }),
    removeAll: (path) => call(() => fs.rm(at(path), { recursive: true, force: true })),
    [Symbol.dispose]: () => undefined,
  };
}

async function stat(path: string): Promise<FileEntry | undefined> {
  const found = await fs.lstat(path).catch(ignoring('ENOENT', 'ENOTDIR'));
  if (found === undefined) return undefined;
  const kind = found.isFile() ? 'file' : found.isDirectory() ? 'directory' : 'other';
  return { kind, bytes: found.size, modifiedAtMs: Math.round(found.mtimeMs) };
}

/** Every parent is synced, because another call may have created a directory and not yet synced it. */
async function makeDirectory(root: string, path: string): Promise<void> {
  let parent = root;
  for (const name of path.split('/')) {
    await fs.mkdir(join(parent, name)).catch(ignoring('EEXIST'));
    await sync(parent);
    parent = join(parent, name);
  }
}

async function writeFile(path: string, content: Content | Uint8Array, mode: number, call: Call): Promise<void> {
  let opening: Promise<fs.FileHandle> | undefined;
  try {
    const file = await call(() => {
      opening = fs.open(path, 'wx', mode);
      return opening;
    });
    if (content instanceof Uint8Array) await call(() => file.writeFile(content));
    else {
      for await (const piece of verifiedContent(content, () => undefined)) await call(() => file.writeFile(piece));
      const seconds = content.version.modifiedAtMs / 1000;
      await call(() => file.utimes(seconds, seconds));
    }
    await call(() => file.sync());
  } finally {
    // Closing may hang like any other call. After the sync, its result no longer matters.
    opening?.then((file) => file.close()).catch(() => undefined);
  }
}

async function sync(directory: string): Promise<void> {
  await using handle = await fs.open(directory, 'r');
  // Some network file systems cannot sync a directory, and do not need it.
  await handle.sync().catch(ignoring('EINVAL', 'ENOTSUP'));
}

function ignoring(...names: readonly string[]): (error: unknown) => undefined {
  return (error) => {
    if (!names.includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
  };
}

function convertError(cause: unknown): never {
  const { code, message } = cause as NodeJS.ErrnoException;
  if (isCopysetError(cause) || code === undefined) throw cause;
  throw new CopysetError(codes[code] ?? 'disk.io', message, { cause });
}
