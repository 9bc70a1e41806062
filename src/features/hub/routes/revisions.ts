/** Creates and deletes branches and tags, and drops old commits. */
import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { repositoryKey } from '../../../contracts/hub/layout.ts';
import { pruneRequestSchema } from '../../../contracts/hub/prune.ts';
import { prune, squash } from '../changes/discard.ts';
import { reserveCommit } from '../changes/memory.ts';
import { createRef, deleteRef, type Ref } from '../changes/refs.ts';
import { findRepository } from '../lookup.ts';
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
  await createRef(call, repository, { kind: 'tag', name: tag }, call.params.name ?? '');
  return jsonReply({});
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
  { ...post, name: 'HubSquash', path: '/api/:type/:id/super-squash/:name', handle: squashBranch },
  { ...post, name: 'HubPrune', path: '/api/:type/:id/prune', handle: pruneCommits },
];
