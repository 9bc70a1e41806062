/** Describes repositories and their files. */
import { type HubFile, lfsPointer } from '../../hub-format/documents.ts';
import type { Reply } from '../../s3/operation.ts';
import { hubError } from '../errors.ts';
import { findRevision } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';

async function describeRevision(call: HubCall): Promise<Reply> {
  const { repository, commit } = await findRevision(call);
  const { id, isPrivate, document } = repository;
  const siblings = commit.files.map(({ path }) => ({ rfilename: path }));
  const access = { private: isPrivate && document.isGated !== true, gated: document.isGated === true && 'manual' };
  const times = { createdAt: document.createdAt, lastModified: commit.createdAt };
  return jsonReply({ id, sha: commit.id, ...access, ...times, siblings }, { 'x-repo-commit': commit.id });
}

async function listTree(call: HubCall): Promise<Reply> {
  const { repository, commit } = await findRevision(call);
  const { path = '' } = call.params;
  const prefix = path === '' ? '' : path.replace(/\/*$/, '/');
  const isRecursive = call.query.get('recursive')?.toLowerCase() === 'true';
  const entries = new Map<string, object>();
  for (const file of commit.files.filter((each) => each.path.startsWith(prefix))) {
    const folders = file.path.slice(prefix.length).split('/').slice(0, -1);
    for (let depth = 1; depth <= (isRecursive ? folders.length : Math.min(1, folders.length)); depth++) {
      const folder = prefix + folders.slice(0, depth).join('/');
      entries.set(folder, { type: 'directory', path: folder, size: 0, oid: commit.id });
    }
    if (isRecursive || folders.length === 0) entries.set(file.path, fileEntry(file));
  }
  if (entries.size === 0 && prefix !== '')
    throw hubError('EntryNotFound', `${repository.id} has no folder ${path} in this revision`);
  return jsonReply([...entries.values()]);
}

function fileEntry({ path, size, oid, sha256 }: HubFile): object {
  const lfs = sha256 && { oid: sha256, size, pointerSize: lfsPointer({ sha256, size }).length };
  return { type: 'file', path, size, oid, lfs };
}

export const metadataRoutes: readonly Route[] = [
  { name: 'HubListTree', methods: ['GET'], path: '/api/:type/:id/tree/:revision/:path?', handle: listTree },
  { name: 'HubDescribe', methods: ['GET'], path: '/api/:type/:id/revision/:revision', handle: describeRevision },
  { name: 'HubDescribe', methods: ['GET'], path: '/api/:type/:id', handle: describeRevision },
];
