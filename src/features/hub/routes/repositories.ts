/** Creates, moves and deletes repositories. */
import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { mapBounded } from '../../../base/async/promises.ts';
import { KiB } from '../../../base/units.ts';
import {
  isRepositoryId,
  type RepositoryName,
  type RepositoryPlace,
  repositoryKey,
  repositoryTypes,
} from '../../../contracts/hub/layout.ts';
import { deleteRepository } from '../changes/discard.ts';
import { moveRepository, targetExists, wasMovedFrom } from '../changes/move.ts';
import { createRepository, refuseMirror } from '../changes/repository.ts';
import { hubError, isHubError } from '../errors.ts';
import { orMissing, type Repository } from '../hub-bucket.ts';
import { mayRead, readEither, unreadable } from '../lookup.ts';
import { admitNamespace } from '../namespaces.ts';
import { jsonReply } from '../replies.ts';
import { readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { userName } from '../user-name.ts';
import { findWritable, repositoryUrl } from '../writable.ts';

const nameSchema = v.object({ name: v.string(), organization: v.nullish(v.string()), type: v.nullish(v.string()) });

/** A body that names the repository must be read before a permission can be checked. */
const maxNameBytes = 8 * KiB;

const visibilitySchema = v.object({
  private: v.nullish(v.boolean()),
  visibility: v.nullish(v.picklist(['public', 'private'])),
});

function wantsPrivate(body: v.InferOutput<typeof visibilitySchema>): boolean | undefined {
  return body.visibility ? body.visibility === 'private' : (body.private ?? undefined);
}

/** A name without a namespace belongs to the sender. */
function nameInBody(call: HubCall, body: v.InferOutput<typeof nameSchema>): RepositoryName {
  const type = repositoryTypes.find((each) => each === `${body.type ?? 'model'}s`);
  if (type === undefined)
    throw hubError('BadRequest', 'Copyset stores only repositories of the types model, dataset and kernel');
  const id = `${body.organization ?? userName(call.identity)}/${body.name}`;
  if (isRepositoryId(id)) return { type, id };
  const rule = 'Use NAMESPACE/NAME, each with 1 to 96 letters, digits, "_", "-" and ".", and without "--" or ".."';
  throw hubError('BadRequest', `${id.slice(0, 200)} is not a valid name for a repository. ${rule}`);
}

/** The URLs of the models in these namespaces would be those of other routes. */
const reservedNamespaces = ['api', 'datasets', 'kernels', 'models', 'spaces'];

function refuseReserved({ type, id }: RepositoryName): void {
  if (type === 'kernels') throw hubError('BadRequest', 'Copyset only mirrors kernels; it cannot create one');
  const [namespace = ''] = id.split('/');
  if (reservedNamespaces.includes(namespace))
    throw hubError('BadRequest', `The namespace ${namespace} is reserved. Choose another one`);
}

async function create(call: HubCall): Promise<Reply> {
  const body = await readJson(call, v.object({ ...nameSchema.entries, ...visibilitySchema.entries }), maxNameBytes);
  const name = nameInBody(call, body);
  refuseReserved(name);
  const place = { ...name, isPrivate: wantsPrivate(body) ?? false };
  await call.require('s3:PutObject', repositoryKey(place));
  const url = repositoryUrl(call, name);
  const existing = await readEither(call, name);
  if (existing?.document.isDeleted === true)
    throw hubError('BadRequest', `${name.id} is still being deleted or moved. Wait, or delete it again to finish that`);
  // Clients ignore status 409, and would go on to upload private files to the public repository.
  if (place.isPrivate && existing?.isPrivate === false)
    throw hubError('BadRequest', `${name.id} exists and is not private. Choose another name, or make it private first`);
  if (existing === undefined) await admitNamespace(call, name);
  if (existing === undefined && (await createRepository(call, place, userName(call.identity))))
    return jsonReply({ url, name: name.id, id: name.id });
  return { ...jsonReply({ error: `${name.id} already exists`, url }), status: 409 };
}

/** Does not parse the document, so that a damaged or half-deleted repository can be deleted too. */
async function remove(call: HubCall): Promise<Reply> {
  const { store, name: bucket, options } = call.bucket;
  const body = await readJson(call, nameSchema, maxNameBytes);
  const name = nameInBody(call, body);
  // A mirror may have a name without a namespace.
  for (const id of typeof body.organization === 'string' ? [name.id] : [name.id, body.name]) {
    // A change of visibility that is running or was interrupted has the repository in both places.
    const places: RepositoryPlace[] = [];
    for (const place of [true, false].map((isPrivate) => ({ ...name, id, isPrivate }))) {
      const key = repositoryKey(place);
      if (!(await orMissing(store.head(bucket, key, options))) || !(await call.may('s3:GetObject', key))) continue;
      await call.require('s3:DeleteObject', key);
      places.push(place);
    }
    if (places.length === 0) continue;
    const work = mapBounded(places, 1, (place) => deleteRepository(call, place));
    return await slowJsonReply(
      call,
      work.then(() => ({})),
    );
  }
  throw hubError('RepoNotFound', `${name.id} does not exist in bucket ${bucket}, or is private`);
}

const settingsSchema = v.strictObject(
  {
    ...visibilitySchema.entries,
    gated: v.nullish(v.literal(false, 'Copyset cannot gate a repository; make it private')),
  },
  'Copyset does not support this setting',
);

/** A repetition finishes a change that was interrupted, which may have left the objects in both places. */
async function changeSettings(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const isPrivate = wantsPrivate(await readJson(call, settingsSchema));
  if (isPrivate === undefined) return jsonReply({});
  const { type, id } = repository;
  return await moveAndReply(call, { type, id, isPrivate: !isPrivate }, { type, id, isPrivate });
}

const moveSchema = v.object({ fromRepo: v.string(), toRepo: v.string(), type: nameSchema.entries.type });

async function rename(call: HubCall): Promise<Reply> {
  const { fromRepo, toRepo, type } = await readJson(call, moveSchema, maxNameBytes);
  const nameOf = (id: string) => {
    const [organization = '', ...rest] = id.split('/');
    return nameInBody(call, { organization, name: rest.join('/'), type });
  };
  const [from, to] = [nameOf(fromRepo), nameOf(toRepo)];
  refuseReserved(to);
  const source = await readEither(call, from, call);
  // The source is missing if this request repeats one whose reply was lost.
  const found = source === undefined || source.document.isDeleted ? await findMoved(call, from, to) : source;
  if (found === undefined || !(await mayRead(call, found))) throw unreadable(call, from, false);
  refuseMirror(found);
  const places = [
    { ...from, isPrivate: found.isPrivate },
    { ...to, isPrivate: found.isPrivate },
  ] as const;
  await call.require('s3:PutObject', ...places.map(repositoryKey));
  await call.require('s3:DeleteObject', repositoryKey(places[0]));
  // The documents may have been forged over S3, which a key can be allowed to do for one namespace and not for another.
  if (from.id.split('/')[0] !== to.id.split('/')[0]) await call.require('s3:ReplicateObject', repositoryKey(places[1]));
  const target = await readEither(call, to);
  if (target !== undefined && !wasMovedFrom(target, places[0])) throw targetExists(target);
  if (target === undefined) await admitNamespace(call, to);
  return await moveAndReply(call, ...places);
}

/** Finds the result of a finished move. A refusal to read it is not passed on, because it would reveal the target. */
async function findMoved(call: HubCall, from: RepositoryName, to: RepositoryName): Promise<Repository | undefined> {
  const unlessHidden = (error: unknown) => (isHubError(error, 'RepoNotFound') ? undefined : Promise.reject(error));
  const target = await readEither(call, to, call).catch(unlessHidden);
  return target && !target.document.isDeleted && wasMovedFrom(target, { ...target, ...from }) ? target : undefined;
}

/** The caller has made sure that the repository is in one of the two places. */
async function moveAndReply(call: HubCall, from: RepositoryPlace, to: RepositoryPlace): Promise<Reply> {
  call.outcome.copySource = `/${call.bucket.name}/${repositoryKey(from)}`;
  call.outcome.target = { level: 'object', bucket: call.bucket.name, key: repositoryKey(to) };
  const source = await call.bucket.readRepository(from);
  if (source === undefined) return jsonReply({});
  await call.require('s3:GetObject', repositoryKey(from));
  const work = source.document.isDeleted ? deleteRepository(call, from) : moveRepository(call, from, to);
  return await slowJsonReply(
    call,
    work.then(() => ({})),
  );
}

function refuse(message: string): Route['handle'] {
  return () => Promise.reject(hubError('BadRequest', message));
}

const noDiscussion = refuse('Copyset has no pull requests or discussions. Upload to a branch, with --revision NAME');

export const repositoryRoutes: readonly Route[] = [
  { name: 'HubCreateRepository', methods: ['POST'], path: '/api/repos/create', isWrite: true, handle: create },
  { name: 'HubDeleteRepository', methods: ['DELETE'], path: '/api/repos/delete', isWrite: true, handle: remove },
  { name: 'HubSettings', methods: ['PUT'], path: '/api/:type/:id/settings', isWrite: true, handle: changeSettings },
  { name: 'HubMoveRepository', methods: ['POST'], path: '/api/repos/move', isWrite: true, handle: rename },
  { name: 'HubUnsupported', methods: ['POST'], path: '/api/:type/:id/discussions', handle: noDiscussion },
];
