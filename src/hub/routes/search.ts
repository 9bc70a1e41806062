/** Lists the repositories that the sender may list and read: first the public ones, and then the private ones. */
import { isCopysetError } from '../../base/errors.ts';
import { commitOfRevision } from '../../hub-format/documents.ts';
import { findPlaces, searchPrefix } from '../../hub-format/find-repositories.ts';
import { type RepositoryPlace, type RepositoryType, repositoryKey, repositoryPrefix } from '../../hub-format/layout.ts';
import type { Reply } from '../../s3/operation.ts';
import { hubError } from '../errors.ts';
import type { HubBucket } from '../hub-bucket.ts';
import { pageReply, pageSize } from '../pages.ts';
import type { HubCall, Route } from '../route.ts';
import { repositoryEntry } from './metadata.ts';

const maxRepositories = 100;
/** One request looks at this many folders. */
const maxExamined = 20_000;

/** These filters need the contents of model cards. A list that ignored them would be wrong. */
const unsupportedFilters = ['filter', 'pipeline_tag', 'apps', 'inference', 'inference_provider', 'num_parameters'];

/** The cursor is the last repository of the page. It must never name one that the sender may not see. */
async function listRepositories(call: HubCall): Promise<Reply> {
  const { query } = call;
  const unsupported = unsupportedFilters.find((name) => query.has(name));
  if (unsupported !== undefined)
    throw hubError('BadRequest', `Copyset cannot search by ${unsupported}; use \`search\` or \`author\``);
  const words = query.getAll('search').flatMap((text) => text.toLowerCase().split(/\s+/));
  const limit = pageSize(call, maxRepositories);
  const entries: object[] = [];
  for await (const place of candidates(call)) {
    const entry = words.every((word) => place.id.toLowerCase().includes(word)) && (await describe(call, place));
    if (!entry) continue;
    const cursor = `${place.isPrivate ? 'private' : 'public'}:${place.id}`;
    if (entries.push(entry) === limit) return pageReply(call, entries, { query: { cursor } });
  }
  return pageReply(call, entries, undefined);
}

async function* candidates(call: HubCall): AsyncGenerator<RepositoryPlace> {
  const [part, after] = call.query.get('cursor')?.split(':') ?? [];
  const scope = { type: call.params.type as RepositoryType, owner: call.query.get('author') ?? undefined };
  const isAnonymous = call.identity.kind === 'anonymous';
  // Otherwise anyone could make the server search a bucket that is not public.
  if (isAnonymous) await call.require('s3:ListBucket', searchPrefix({ ...scope, isPrivate: false }));
  let examined = 0;
  async function* list(prefix: string, from: string) {
    for await (const folder of listFolders(call.bucket, prefix, from)) {
      if (++examined > maxExamined)
        throw hubError('BadRequest', `The search has passed ${maxExamined} folders; name an \`author\``);
      yield folder;
    }
  }
  if (part !== 'private') yield* findPlaces(list, { ...scope, isPrivate: false, after });
  if (isAnonymous) return;
  yield* findPlaces(list, { ...scope, isPrivate: true, after: part === 'private' ? after : undefined });
}

async function* listFolders({ store, name, options }: HubBucket, prefix: string, from: string) {
  for (let after: string | undefined = from; after !== undefined; ) {
    const page = await store.list(name, { prefix, delimiter: '/', after, limit: 1000 }, options);
    yield* page.commonPrefixes;
    after = page.next;
  }
}

/** Resolves with undefined if the sender may not see the repository. One damaged document does not fail the list. */
async function describe(call: HubCall, place: RepositoryPlace): Promise<object | undefined> {
  if (!(await call.may('s3:ListBucket', repositoryPrefix(place)))) return undefined;
  if (!(await call.may('s3:GetObject', repositoryKey(place)))) return undefined;
  const repository = await call.bucket
    .readRepository(place)
    .catch((error: unknown) => (isCopysetError(error, 'format.damaged') ? undefined : Promise.reject(error)));
  if (repository === undefined || repository.document.aliasOf !== undefined) return undefined;
  const lastModified = new Date(repository.modifiedAtMs).toISOString();
  return { ...repositoryEntry(repository), sha: commitOfRevision(repository.document, 'main'), lastModified };
}

export const searchRoutes: readonly Route[] = [
  { name: 'HubListRepositories', methods: ['GET'], path: '/api/:type', handle: listRepositories },
];
