/** Creates and deletes branches and tags, fills the prefixes of revisions, and drops old commits. */
import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { hasPrefix } from '../../../contracts/hub/documents.ts';
import { repositoryKey, revisionPrefix } from '../../../contracts/hub/layout.ts';
import { pruneRequestSchema } from '../../../contracts/hub/prune.ts';
import { edgeOfKey } from '../../../store/access/credentials.ts';
import { prune, squash } from '../changes/discard.ts';
import { reserveCommit } from '../changes/memory.ts';
import { fillPrefix } from '../changes/prefix.ts';
import { createRef, deleteRef, type Ref } from '../changes/refs.ts';
import { namedCommits } from '../changes/repository.ts';
import { findRepository, findRevision } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import { readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { userName } from '../user-name.ts';
import { findWritable } from '../writable.ts';

const branchSchema = v.object({
  startingPoint: v.nullish(v.string(), 'main'),
  emptyBranch: v.nullish(v.literal(false, 'Copyset cannot create a branch without a commit')),
  overwrite: v.nullish(v.literal(false, 'Copyset cannot overwrite a branch; delete it first')),
});

async function createBranch(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const { startingPoint } = await readJson(call, branchSchema);
  await createRef(call, repository, { kind: 'branch', name: call.params.name ?? '' }, startingPoint);
  return jsonReply({});
}

/** A tag's message is not stored, because no route would return it. */
async function createTag(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const { tag } = await readJson(call, v.object({ tag: v.string() }));
  const work = createRef(call, repository, { kind: 'tag', name: tag }, call.params.name ?? '');
  return await slowJsonReply(
    call,
    work.then(() => ({})),
  );
}

/**
 * The copies change nothing that a client sees, so a key that only reads may ask for them. They take space, so it may
 * do that only for the head of a branch, and strangers and edges may not.
 */
async function fillRevision(call: HubCall): Promise<Reply> {
  const { repository, commit } = await findRevision(call);
  const reply = { commit: commit.id, prefix: revisionPrefix(repository, commit.id) };
  if (hasPrefix(commit)) return jsonReply(reply);
  const { identity } = call;
  const isReader =
    identity.kind !== 'anonymous' &&
    edgeOfKey(identity.accessKeyId) === undefined &&
    (await call.isOwnReader(repositoryKey(repository)));
  if (isReader && namedCommits(repository.document).includes(commit.id)) await call.beginChange();
  else await call.require('s3:PutObject', repositoryKey(repository));
  return await slowJsonReply(
    call,
    fillPrefix(call, repository, commit.id).then(() => reply),
  );
}

function deleteOne(kind: Ref['kind']): Route['handle'] {
  return async (call) => {
    await deleteRef(call, await findWritable(call), { kind, name: call.params.name ?? '' });
    return jsonReply({});
  };
}

const squashSchema = v.object({ message: v.nullish(v.pipe(v.string(), v.maxLength(10_000)), 'Squash the history') });

async function squashBranch(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const { message } = await readJson(call, squashSchema);
  const request = { branch: call.params.name ?? '', title: message, author: userName(call.identity) };
  const work = async () => {
    using _ = await reserveCommit(call, repository, request.branch);
    return { commitId: await squash(call, repository, request) };
  };
  return await slowJsonReply(call, work());
}

async function pruneCommits(call: HubCall): Promise<Reply> {
  const repository = await findRepository(call);
  await call.require('s3:PutObject', repositoryKey(repository));
  const request = await readJson(call, pruneRequestSchema);
  return await slowJsonReply(call, prune(call, repository, request));
}

const post = { methods: ['POST'], isWrite: true } as const;
const remove = { methods: ['DELETE'], isWrite: true } as const;

export const revisionRoutes: readonly Route[] = [
  { ...post, name: 'HubCreateBranch', path: '/api/:type/:id/branch/:name', handle: createBranch },
  { ...remove, name: 'HubDeleteBranch', path: '/api/:type/:id/branch/:name', handle: deleteOne('branch') },
  { ...post, name: 'HubCreateTag', path: '/api/:type/:id/tag/:name', handle: createTag },
  { ...remove, name: 'HubDeleteTag', path: '/api/:type/:id/tag/:name', handle: deleteOne('tag') },
  { ...post, name: 'HubFillPrefix', path: '/api/:type/:id/fill-prefix/:revision', handle: fillRevision },
  { ...post, name: 'HubSquash', path: '/api/:type/:id/super-squash/:name', handle: squashBranch },
  { ...post, name: 'HubPrune', path: '/api/:type/:id/prune', handle: pruneCommits },
];
