/** Lists the branches, tags and commits of a repository. */

import type { Reply } from '../../../api/s3/operation.ts';
import { MiB } from '../../../base/units.ts';
import type { CommitDocument, RepositoryDocument } from '../../../contracts/hub/documents.ts';
import { findRepository, findRevision } from '../lookup.ts';
import { pageReply, pageSize } from '../pages.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';

const maxCommits = 50;
/** The size of the documents that are read for one page. */
const maxPageBytes = 16 * MiB;

async function listRefs(call: HubCall): Promise<Reply> {
  const { branches, tags, upstreamBranches = branches } = (await findRepository(call)).document;
  const describe = (refs: RepositoryDocument['tags'], folder: string) =>
    refs.map(({ name, commit }) => ({ name, ref: `refs/${folder}/${name}`, targetCommit: commit }));
  const unsupported = { converts: [], pullRequests: [] };
  return jsonReply({ branches: describe(upstreamBranches, 'heads'), tags: describe(tags, 'tags'), ...unsupported });
}

/** A commit may list all its files, so a page of large documents ends early. History ends at a deleted commit. */
async function listCommits(call: HubCall): Promise<Reply> {
  const { repository, commit: newest } = await findRevision(call);
  const limit = pageSize(call, maxCommits);
  const entries: object[] = [];
  let commit: CommitDocument | undefined = newest;
  while (commit !== undefined && entries.length < limit) {
    const { id, title, description = '', author, createdAt, parent }: CommitDocument = commit;
    entries.push({ id, title, message: description, authors: author ? [{ user: author }] : [], date: createdAt });
    const isFull = call.bucket.documentBytes > maxPageBytes;
    commit = parent === undefined ? undefined : await call.bucket.readCommitDocument(repository, parent);
    if (isFull) break;
  }
  return pageReply(call, entries, commit && { path: `/api/${repository.type}/${repository.id}/commits/${commit.id}` });
}

export const historyRoutes: readonly Route[] = [
  { name: 'HubListRefs', methods: ['GET'], path: '/api/:type/:id/refs', handle: listRefs },
  { name: 'HubListCommits', methods: ['GET'], path: '/api/:type/:id/commits/:revision', handle: listCommits },
];
