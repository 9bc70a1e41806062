/** Creates and deletes repositories. */
import * as v from 'valibot';
import { isRepositoryId, type RepositoryName, repositoryKey, repositoryTypes } from '../../hub-format/layout.ts';
import type { Reply } from '../../s3/operation.ts';
import { createRepository } from '../changes/repository.ts';
import { hubError } from '../errors.ts';
import { readEither } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import { readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { userName } from '../user-name.ts';
import { repositoryUrl } from '../writable.ts';

const nameSchema = v.object({ name: v.string(), organization: v.nullish(v.string()), type: v.nullish(v.string()) });

const visibilitySchema = v.object({
  private: v.nullish(v.boolean()),
  visibility: v.nullish(v.picklist(['public', 'private'])),
});

/** A name without an owner belongs to the sender. */
function nameInBody(call: HubCall, body: v.InferOutput<typeof nameSchema>): RepositoryName {
  const type = repositoryTypes.find((each) => each === `${body.type ?? 'model'}s`);
  if (type === undefined)
    throw hubError('BadRequest', 'Copyset stores only repositories of the types model and dataset');
  const id = `${body.organization ?? userName(call.identity)}/${body.name}`;
  if (isRepositoryId(id)) return { type, id };
  const rule = 'Use OWNER/NAME, each with 1 to 96 letters, digits, "_", "-" and ".", and without "--" or ".."';
  throw hubError('BadRequest', `${id.slice(0, 200)} is not a valid name for a repository. ${rule}`);
}

/** The URLs of these owners' models would be those of other routes. */
const reservedOwners = ['api', 'datasets', 'models', 'spaces'];

async function create(call: HubCall): Promise<Reply> {
  const body = await readJson(call, v.object({ ...nameSchema.entries, ...visibilitySchema.entries }));
  const name = nameInBody(call, body);
  const [owner = ''] = name.id.split('/');
  if (reservedOwners.includes(owner))
    throw hubError('BadRequest', `The owner ${owner} is reserved. Choose another one`);
  const place = { ...name, isPrivate: body.private === true || body.visibility === 'private' };
  await call.require('s3:PutObject', repositoryKey(place));
  const url = repositoryUrl(call, name);
  const existing = await readEither(call, name);
  // Clients ignore status 409, and would go on to upload private files to the public repository.
  if (place.isPrivate && existing?.isPrivate === false)
    throw hubError('BadRequest', `${name.id} exists and is not private. Choose another name, or delete it first`);
  if (existing === undefined && (await createRepository(call, place, userName(call.identity))))
    return jsonReply({ url, name: name.id, id: name.id });
  return { ...jsonReply({ error: `${name.id} already exists`, url }), status: 409 };
}

export const repositoryRoutes: readonly Route[] = [
  { name: 'HubCreateRepository', methods: ['POST'], path: '/api/repos/create', isWrite: true, handle: create },
];
