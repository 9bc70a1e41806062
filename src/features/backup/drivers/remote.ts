/** What the repositories in S3 and HDFS have in common. */
import { CopysetError, type ErrorCode, toCopysetError } from '../../../base/errors.ts';
import type { RepositoryFiles } from '../repository-files.ts';

const unreachable = 'check that the service of the backup repository is running, and that this server can reach it';

/** The usual hints of these codes speak of the store's own volumes and keys. */
const hints: Readonly<Partial<Record<ErrorCode, string>>> = {
  'disk.not_found': "check the repository's URL; a bucket must be created before it is used",
  'disk.full': 'free space in the backup repository, or keep fewer backups',
  'disk.io': 'check the health of the service that holds the backups',
  'access.denied': "check the credentials that the repository's URL names, and their permissions",
  not_serving: unreachable,
  timeout: unreachable,
  closed: unreachable,
};

const deleteDenied =
  'backups work without deletes, but freeing their space needs that permission, which S3 calls s3:DeleteObject. ' +
  'To protect them from thieves, use a bucket with versions instead; see docs/operating/back-up.md';

/** Returns the same repository, with errors that name it and say what to do. */
export function namingErrors(files: RepositoryFiles): RepositoryFiles {
  const fail = (thrown: unknown, ownHints: typeof hints = {}): never => {
    const error = toCopysetError(thrown);
    if (error.code === 'request.aborted') throw error;
    // Callers would take `not_found` for a missing backup or a missing bucket of the store.
    const code = error.code === 'not_found' ? 'disk.not_found' : error.code;
    const hint = ownHints[code] ?? hints[code];
    throw new CopysetError(code, `The backup repository ${files.url} failed: ${error.message}`, {
      cause: error,
      details: hint === undefined ? {} : { hint },
    });
  };
  return {
    ...files,
    put: (name, pieces, options) => files.put(name, pieces, options).catch(fail),
    get: (name, range, options) => files.get(name, range, options).catch(fail),
    async *list(folder, options) {
      try {
        yield* files.list(folder, options);
      } catch (error) {
        fail(error);
      }
    },
    delete: (name, options) =>
      files.delete(name, options).catch((error) => fail(error, { 'access.denied': deleteDenied })),
  };
}

/** Splits the path of a URL, so that all spellings of one folder lead to the same repository. */
export function folderNames(path: string): string[] {
  const names = path.split('/').filter((name) => name !== '');
  if (!names.includes('.') && !names.includes('..')) return names;
  throw new CopysetError(
    'request.invalid',
    `The path ${path} of a backup repository must not contain . or .. as a name`,
  );
}
