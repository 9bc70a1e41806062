/** Describes repositories and their files. */
import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { Steps } from '../../../base/async/steps.ts';
import { arrayPieces, objectPieces } from '../../../base/text/json.ts';
import { type Commit, type HubFile, lfsPointer } from '../../../contracts/hub/documents.ts';
import { readDetails } from '../cards/read-details.ts';
import { firstFrom, hasFolder } from '../changes/tree.ts';
import { hubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import { fileAt, findRevision } from '../lookup.ts';
import { pageReply, pageSize } from '../pages.ts';
import { jsonReply, longJsonReply } from '../replies.ts';
import { checked, readForm, readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { xetHashOf } from '../xet/advertise.ts';

const maxEntries = 1000;

/** The fields of a repository that do not depend on a commit. Clients require the counters, which stay at zero. */
export function repositoryEntry({ id, isPrivate, document: { isGated = false, createdAt } }: Repository): object {
  const author = id.includes('/') ? id.split('/')[0] : undefined;
  const access = { private: isPrivate && !isGated, gated: isGated && 'manual', disabled: false };
  return { _id: id, id, author, ...access, createdAt, downloads: 0, likes: 0, tags: [] };
}

async function describeRevision(call: HubCall): Promise<Reply> {
  const { params, query } = call;
  // The JavaScript client calls the default branch HEAD.
  const named = params.revision === 'HEAD' ? { ...call, params: { ...params, revision: 'main' } } : call;
  const { repository, commit } = await findRevision(named);
  const fields = [...query.getAll('expand'), ...query.getAll('expand[]')];
  const describe = isTrue(query.get('blobs')) ? blobEntry : ({ path }: HubFile) => ({ rfilename: path });
  const details = await readDetails(call, { repository, commit });
  const entry = {
    ...repositoryEntry(repository),
    ...details,
    sha: commit.id,
    lastModified: commit.createdAt,
  };
  const headers = { 'x-repo-commit': commit.id };
  if (fields.length > 0 && !fields.includes('siblings')) return jsonReply(entry, headers);
  return await longJsonReply(objectPieces(entry, 'siblings', commit.files.values().map(describe)), headers);
}

function blobEntry({ path, size, oid, sha256 }: HubFile): object {
  const lfs = sha256 && { sha256, size, pointerSize: lfsPointer({ sha256, size }).length };
  return { rfilename: path, size, blobId: oid, lfs };
}

/** The cursor is a position in the commit's files. The link names the commit, because the branch may move meanwhile. */
async function listTree(call: HubCall): Promise<Reply> {
  const { repository, commit } = await findRevision(call);
  const { query, params } = call;
  const folder = (params.path ?? '').replace(/\/$/, '');
  const from = Number(checked(v.pipe(v.string(), v.digits()), query.get('cursor') ?? '0'));
  const [limit, more] = [pageSize(call, maxEntries), expansion(commit, isTrue(query.get('expand')))];
  const entries: object[] = [];
  const steps = new Steps();
  for (const { at, folders, file } of walk(commit, { folder, from, isRecursive: isTrue(query.get('recursive')) })) {
    if (steps.isPauseDue()) await steps.pause(call);
    if (file === undefined && folders.length === 0) continue;
    if (entries.length >= limit) {
      const path = `/api/${repository.type}/${repository.id}/tree/${commit.id}/${encodeURIComponent(folder)}`;
      return pageReply(call, entries, { path, query: { cursor: String(at) } });
    }
    entries.push(...folders.map((path) => ({ ...folderEntry(commit, path), ...more })));
    if (file !== undefined) entries.push({ ...fileEntry(call, file), ...more });
  }
  if (entries.length === 0 && folder !== '' && from === 0)
    throw hubError('EntryNotFound', `${repository.id} has no folder ${folder} in this revision`);
  return await longJsonReply(arrayPieces(entries));
}

type Walk = { readonly folder: string; readonly from: number; readonly isRecursive: boolean };

/** For each file below a folder, yields the folders that begin with it, and the file itself if it is listed. */
function* walk({ files }: Commit, { folder, from, isRecursive }: Walk) {
  const prefix = folder === '' ? '' : `${folder}/`;
  for (let at = Math.max(from, firstFrom(files, prefix)); at < files.length; at++) {
    const file = files[at] as HubFile;
    const { path } = file;
    if (!path.startsWith(prefix)) return;
    const folders: string[] = [];
    const firstSlash = path.indexOf('/', prefix.length);
    const shared = sharedLength(files[at - 1]?.path ?? '', path);
    for (let slash = firstSlash; slash >= 0; slash = isRecursive ? path.indexOf('/', slash + 1) : -1)
      if (slash >= shared) folders.push(path.slice(0, slash));
    const isListed = isRecursive || firstSlash < 0;
    yield { at, folders, file: isListed ? file : undefined };
  }
}

function sharedLength(left: string, right: string): number {
  let length = 0;
  while (length < left.length && left.charCodeAt(length) === right.charCodeAt(length)) length += 1;
  return length;
}

const pathsSchema = v.object({
  paths: v.pipe(v.array(v.string()), v.maxLength(maxEntries)),
  expand: v.optional(v.boolean(), false),
});

/** Paths that do not exist are left out. */
async function describePaths(call: HubCall): Promise<Reply> {
  const { commit } = await findRevision(call);
  const { paths, expand } = await readPaths(call);
  const wanted = new Set(paths.map((path) => path.replace(/\/$/, '')));
  const entries: object[] = [];
  for (const file of [...wanted].flatMap((path) => fileAt(commit, path) ?? [])) {
    entries.push(fileEntry(call, file));
    wanted.delete(file.path);
  }
  for (const path of wanted) if (hasFolder(commit.files, path)) entries.push(folderEntry(commit, path));
  const more = expansion(commit, expand);
  return await longJsonReply(arrayPieces(entries.map((entry) => ({ ...entry, ...more }))));
}

/** Python sends a form, and JavaScript sends JSON. */
async function readPaths(call: HubCall): Promise<v.InferOutput<typeof pathsSchema>> {
  if (call.headers.get('content-type')?.includes('json') === true) return await readJson(call, pathsSchema);
  const form = await readForm(call);
  return checked(pathsSchema, { paths: form.getAll('paths'), expand: isTrue(form.get('expand')) });
}

/** Python writes `True`, and JavaScript writes `true`. */
function isTrue(text: string | null): boolean {
  return /^(true|1)$/i.test(text ?? '');
}

/** Nothing records which commit has last changed a file, so every entry gets the commit that is being read. */
function expansion({ id, title, createdAt }: Commit, isExpanded: boolean): object {
  return isExpanded ? { lastCommit: { id, title: title.slice(0, 200), date: createdAt } } : {};
}

function folderEntry(commit: Commit, path: string): object {
  return { type: 'directory', path, size: 0, oid: commit.id };
}

function fileEntry(call: HubCall, file: HubFile): object {
  const { path, size, oid, sha256 } = file;
  const lfs = sha256 && { oid: sha256, size, pointerSize: lfsPointer({ sha256, size }).length };
  return { type: 'file', path, size, oid, lfs, xetHash: xetHashOf(call, file) };
}

export const metadataRoutes: readonly Route[] = [
  { name: 'HubListTree', methods: ['GET'], path: '/api/:type/:id/tree/:revision/:path?', handle: listTree },
  { name: 'HubDescribePaths', methods: ['POST'], path: '/api/:type/:id/paths-info/:revision', handle: describePaths },
  { name: 'HubDescribe', methods: ['GET'], path: '/api/:type/:id/revision/:revision', handle: describeRevision },
  { name: 'HubDescribe', methods: ['GET'], path: '/api/:type/:id', handle: describeRevision },
];
