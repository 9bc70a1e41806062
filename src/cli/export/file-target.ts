/** Where an export writes files: a local directory, or HDFS. */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { lstat, mkdir, rm, stat, utimes } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import type { S3Path } from '../../clients/s3/client.ts';
import { expectSameContent } from '../../clients/transfer/copy-version.ts';
import { forbiddenNames, isFileName, writeVerified } from '../../clients/transfer/files.ts';
import type { ImportSource, SourceVersion } from '../../clients/transfer/source.ts';
import type { TransferContext } from '../../clients/transfer/transfer.ts';
import type { HdfsDirectory } from '../import/hdfs-source.ts';
import { type DownloadContext, downloadObject } from '../transfer/download.ts';
import { TargetDirectory } from '../transfer/target-directory.ts';
import type { FileState } from './exported-files.ts';
import { UnfinishedFiles, unfinishedName } from './unfinished-files.ts';

type ExportedObject = {
  readonly source: ImportSource;
  readonly path: S3Path;
  readonly name: string;
  readonly version: SourceVersion;
  /**
   * The state of the file that the object replaces, if any. If `write` finds a different file at the path, it fails
   * with `already_exists`.
   */
  readonly replaces: FileState | undefined;
};

export type FileTarget = {
  /** Matches the names that a file or a directory cannot have. */
  readonly forbidden: RegExp;
  urlOf(file: string): string;
  /**
   * Returns the state of the file, or undefined if it does not exist. Call this only once for each file. Fails with
   * `request.invalid` if a directory has this name, or if the name collides with another exported file.
   */
  find(file: string): Promise<FileState | undefined>;
  /**
   * Writes the verified content and gives the file the object's modification time. `state` describes the file as it was
   * written, so any later difference means that another program changed it. `resumedBytes` is the number of bytes that
   * an earlier run had already written.
   */
  write(file: string, object: ExportedObject): Promise<{ readonly state: FileState; readonly resumedBytes: number }>;
  /** Deletes a file. Fails with `already_exists` if it is no longer as it was found. */
  remove(file: string, found: FileState): Promise<void>;
  makeDirectory(file: string): Promise<unknown>;
};

export function localTarget(directory: string, context: TransferContext): FileTarget {
  const pathOf = (file: string) => join(directory, file);
  const files = new TargetDirectory(directory);
  const find = async (path: string): Promise<FileState | undefined> => {
    // `lstat` is the fallback for a dangling symbolic link.
    const found = await stat(path).catch(() => lstat(path).catch(() => undefined));
    if (found?.isDirectory()) throw directoryInTheWay(path);
    return found && { bytes: found.size, modifiedAtMs: Math.round(found.mtimeMs) };
  };
  return {
    forbidden: forbiddenNames.local,
    urlOf: pathOf,
    find: async (file) => find(await files.allocate(file)),
    write: async (file, object) => {
      const path = pathOf(file);
      await files.makeParents(path);
      const { bytes, modifiedAtMs } = object.version;
      let state: FileState = { bytes, modifiedAtMs };
      const check: DownloadContext['check'] = async (partial, { etag, isVerified }) => {
        if (!isVerified || etag !== object.version.etag) await verifyFile(partial, object);
        await utimes(partial, modifiedAtMs / 1000, modifiedAtMs / 1000);
        // The state is read back, because some file systems round the modification time to seconds.
        state = (await find(partial)) ?? state;
        expectUnchanged(path, object.replaces, await find(path));
      };
      const { resumedBytes } = await downloadObject(object.path, path, { ...context, check, cleansUp: true });
      return { state, resumedBytes };
    },
    remove: async (file, found) => {
      expectUnchanged(pathOf(file), found, await find(pathOf(file)));
      await rm(pathOf(file));
    },
    makeDirectory: async (file) => mkdir(await files.allocate(file.slice(0, -1)), { recursive: true }),
  };
}

function directoryInTheWay(url: string): CopysetError {
  return new CopysetError('request.invalid', `cannot write ${url}: it is a directory; remove it and try again`);
}

function expectUnchanged(url: string, before: FileState | undefined, now: FileState | undefined): void {
  if (before?.bytes === now?.bytes && before?.modifiedAtMs === now?.modifiedAtMs) return;
  throw new CopysetError('already_exists', `another program changed ${url} during the export`);
}

async function verifyFile(path: string, { source, name, version }: ExportedObject): Promise<void> {
  const hash = createHash('md5');
  for await (const piece of createReadStream(path)) hash.update(piece as Uint8Array);
  const md5 = hash.digest('hex');
  if (md5 !== version.etag) await expectSameContent({ source, name, version }, [{ from: 0, to: version.bytes }], [md5]);
}

export function hdfsTarget({ client, pathOf, urlOf }: HdfsDirectory, context: TransferContext): FileTarget {
  const unfinished = new UnfinishedFiles(client);
  return {
    forbidden: forbiddenNames.hdfs,
    urlOf,
    find: async (file) => {
      const found = await client.stat(pathOf(file));
      if (found?.isDirectory) throw directoryInTheWay(urlOf(file));
      return found;
    },
    write: async (file, object) => {
      using _ = await context.pieces.acquire();
      const path = pathOf(file);
      const { bytes, modifiedAtMs } = object.version;
      const partial = posix.join(posix.dirname(path), unfinishedName(file));
      await unfinished.remove(partial);
      try {
        await writeVerified(client, partial, object);
        await client.touch(partial, modifiedAtMs);
        expectUnchanged(urlOf(file), object.replaces, await client.stat(path));
        await client.rename(partial, path, { replace: object.replaces !== undefined });
      } catch (error) {
        // A failed cleanup is ignored, because the original error is more informative.
        await client.delete(partial).catch(() => undefined);
        throw error;
      }
      context.onBytes(bytes);
      return { state: { bytes, modifiedAtMs }, resumedBytes: 0 };
    },
    remove: async (file, found) => {
      expectUnchanged(urlOf(file), found, await client.stat(pathOf(file)));
      await client.delete(pathOf(file));
    },
    makeDirectory: (file) => client.makeDirectory(pathOf(file.slice(0, -1))),
  };
}

/**
 * The directory for objects whose keys are not valid file names. Such objects are stored there under percent-encoded
 * names, such as `copyset-renamed/a%2Fb`, so that none of them is lost.
 */
export const renamedDirectory = 'copyset-renamed';

/**
 * An encoded name that is longer than one piece is split into nested directories. Their names end with `+`, which never
 * occurs in an encoded name.
 */
const piece = /.{1,200}/g;

export type Named<T> = { readonly item: T; readonly file: string; readonly isRenamed: boolean };

/**
 * Chooses a file name for each object. `items` must be sorted by name, as in a bucket listing. An object `a` then comes
 * before `a/b`, which has to be renamed because `a` cannot be both a file and a directory. `forbidden` is described in
 * `FileTarget`. `isDirectory` marks an empty object whose key ends with a slash.
 */
export async function* withFileNames<T extends { readonly name: string; readonly isDirectory: boolean }>(
  items: AsyncIterable<T>,
  forbidden: RegExp,
): AsyncGenerator<Named<T>> {
  // `files` holds the earlier file names that are prefixes of the current name.
  let files: string[] = [];
  for await (const item of items) {
    const { name, isDirectory } = item;
    files = files.filter((file) => name.startsWith(file));
    const isRenamed =
      name.split('/')[0] === renamedDirectory ||
      !isFileName(isDirectory ? name.slice(0, -1) : name, forbidden) ||
      files.some((file) => name.startsWith(`${file}/`));
    if (!isRenamed && !isDirectory) files.push(name);
    yield { item, isRenamed, file: isRenamed ? encodedName(name) : name };
  }
}

function encodedName(name: string): string {
  const encoded = encodeURIComponent(name).replace(/^\.+$|^\.(?=snapshot$)/, (dots) => '%2E'.repeat(dots.length));
  // An object whose key is the exported prefix itself has an empty name.
  const pieces = encoded.match(piece) ?? ['%'];
  return `${renamedDirectory}/${pieces.join('+/')}`;
}
