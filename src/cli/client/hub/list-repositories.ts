/** The output of `copyset hub ls`. */
import { mapBounded } from '../../../base/async/promises.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import {
  type Column,
  type Output,
  printBytes,
  printCount,
  printLine,
  printTable,
} from '../../../clients/terminal/print.ts';
import {
  type BucketReader,
  findPlaces,
  presenceOf,
  printName,
  readRepository,
  readRevision,
  repositoryRoots,
  type StoredRepository,
  totalBytes,
  traitsOf,
} from '../../../contracts/hub/browse.ts';
import { type Commit, hashOf } from '../../../contracts/hub/documents.ts';
import type { RepositoryPlace } from '../../../contracts/hub/layout.ts';
import { requireRevision } from './stored-hub.ts';

const parallelReads = 8;

/** `missingFiles` is undefined if the access key may not list the files. */
async function summarize(reader: BucketReader, repository: StoredRepository, commit: Commit | undefined) {
  const { missing, isDamaged, sites } = commit
    ? await presenceOf(reader, repository, commit)
    : { missing: [], isDamaged: false, sites: [] };
  const { files = [] } = commit ?? {};
  const summary = {
    repository: printName(repository),
    traits: traitsOf(repository),
    upstream: repository.document.upstream,
    commit: commit?.id,
    files: files.length,
    bytes: totalBytes(files),
    missingFiles: missing?.length,
    missingBytes: missing && totalBytes(missing),
    isDamaged,
    durableIn: sites,
  };
  return { summary, missing };
}

type Summary = Awaited<ReturnType<typeof summarize>>['summary'];

function describePresence({ files, missingFiles }: Summary): string {
  if (missingFiles === undefined) return 'unknown';
  return missingFiles === 0 ? 'all' : `${printCount(files - missingFiles)} of ${printCount(files)}`;
}

const describeSites = ({ durableIn, isDamaged }: Summary) =>
  isDamaged ? 'DAMAGED' : durableIn.join(', ') || 'this site';

const columns: readonly Column<Summary>[] = [
  { head: 'REPOSITORY', cell: ({ repository }) => repository },
  { head: 'KIND', cell: ({ traits }) => traits.join(', ') },
  { head: 'COMMIT', cell: ({ commit }) => commit?.slice(0, 8) ?? 'none' },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
  { head: 'FILES HERE', cell: describePresence },
  { head: 'SAFE IN', cell: describeSites },
];

/** Lists the default revision of each repository. `namespace` is empty, or a name with a slash at its end. */
export async function listRepositories(reader: BucketReader, namespace: string, output: Output): Promise<void> {
  const [, onlyType, name = ''] = /^(?:(datasets|kernels)\/)?(.*)$/s.exec(namespace) ?? [];
  const roots = repositoryRoots.filter(({ type }) => type === (onlyType ?? type));
  const places: RepositoryPlace[] = [];
  for (const { root } of roots) for await (const place of findPlaces(reader, root + name)) places.push(place);
  const rowsOf = async (place: RepositoryPlace) => {
    const repository = await readRepository(reader, place);
    if (repository === undefined || repository.document.aliasOf !== undefined) return [];
    return [(await summarize(reader, repository, await readRevision(reader, repository))).summary];
  };
  // One damaged document must not hide the other repositories.
  const unlessDamaged = (error: unknown) => {
    if (!isCopysetError(error, 'format.damaged')) throw error;
    output.note(error.message);
    return [];
  };
  const rows = (await mapBounded(places, parallelReads, (place) => rowsOf(place).catch(unlessDamaged))).flat();
  if (rows.length > 0) return output.rows(rows, columns);
  if (!output.lines)
    output.note('There are no repositories that this key may list. A limited key needs `copyset hub ls NAMESPACE/`.');
}

/** Shows the branches and tags of a repository, and the files of one revision. */
export async function listRevision(reader: BucketReader, name: string, output: Output): Promise<void> {
  const { repository, commit } = await requireRevision(reader, name);
  const { summary, missing } = await summarize(reader, repository, commit);
  const lacking = new Set(missing);
  const { branches, tags, upstream } = repository.document;
  const files = commit.files.map((file) => {
    return { path: file.path, bytes: file.size, hash: hashOf(file), isHere: missing && !lacking.has(file) };
  });
  const refs = [
    ...branches.map((ref) => ({ ...ref, kind: 'branch' })),
    ...tags.map((ref) => ({ ...ref, kind: 'tag' })),
  ];
  const refColumns: readonly Column<(typeof refs)[number]>[] = [
    { head: 'REVISION', cell: (ref) => ref.name },
    { head: 'KIND', cell: (ref) => ref.kind },
    { head: 'COMMIT', cell: (ref) => ref.commit },
  ];
  const fileColumns: readonly Column<(typeof files)[number]>[] = [
    { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
    { head: 'FILE', cell: ({ path }) => path },
    { head: '', cell: ({ isHere }) => (isHere === false ? (upstream ? 'not fetched' : 'MISSING') : '') },
  ];
  const size = `${counted(files.length, 'file')}, ${printBytes(summary.bytes)}`;
  const state = summary.isDamaged
    ? 'DAMAGED: objects were deleted or replaced over S3. Restore them, or upload a new commit'
    : `Safe in: ${describeSites(summary)}`;
  output.value({ ...summary, title: commit.title, branches, tags, entries: files }, () =>
    [
      `${summary.repository} (${summary.traits.join(', ')})\n`,
      printTable(refColumns, refs),
      `Commit ${commit.id}: ${printLine(commit.title)}\n` +
        `${size}. Files here: ${describePresence(summary)}. ${state}.\n`,
      printTable(fileColumns, files),
    ].join('\n'),
  );
}
