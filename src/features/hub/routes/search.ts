/** Lists the repositories that the sender may list and read: first the public ones, and then the private ones. */

import type { Reply } from '../../../api/s3/operation.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { findPlaces, type ListedPage } from '../../../contracts/hub/browse.ts';
import { commitOfRevision, maxDocumentBytes } from '../../../contracts/hub/documents.ts';
import { type RepositoryPlace, repositoryKey, repositoryPrefix } from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';
import { unlessDamaged } from '../hub-bucket.ts';
import { pagesOf } from '../listings.ts';
import { pageReply, pageSize } from '../pages.ts';
import type { HubCall, Route } from '../route.ts';
import { repositoryEntry } from './metadata.ts';

const maxRepositories = 100;
/** One request looks at this many folders. */
const maxExamined = 20_000;
/** One request spends about a second on policies at most. */
const maxSteps = 250_000_000;
const maxWords = 32;

/** These filters need the contents of model cards. A list that ignored them would be wrong. */
const unsupportedFilters = ['filter', 'pipeline_tag', 'apps', 'inference', 'inference_provider', 'num_parameters'];

/** The cursor is the prefix of the page's last repository. It must never name one that the sender may not see. */
async function listRepositories(call: HubCall): Promise<Reply> {
  const { query } = call;
  const unsupported = unsupportedFilters.find((name) => query.has(name));
  if (unsupported !== undefined)
    throw hubError('BadRequest', `Copyset cannot search by ${unsupported}; use \`search\` or \`author\``);
  const words = query.getAll('search').flatMap((text) => text.toLowerCase().split(/\s+/));
  if (words.length > maxWords) throw hubError('BadRequest', `A search has at most ${maxWords} words`);
  const limit = pageSize(call, maxRepositories);
  const entries: object[] = [];
  for await (const place of candidates(call)) {
    const entry = words.every((word) => place.id.toLowerCase().includes(word)) && (await describe(call, place));
    // Without a budget, every repository would look forbidden, and the list would be wrong.
    call.steps.spend(0);
    const isCostly = call.bucket.documentBytes > maxDocumentBytes || call.steps.spent > maxSteps / 2;
    if (entry && (entries.push(entry) === limit || isCostly))
      return pageReply(call, entries, { query: { cursor: repositoryPrefix(place) } });
    if (call.bucket.documentBytes > 2 * maxDocumentBytes)
      throw hubError('BadRequest', 'The search has passed too many damaged repositories; name an `author`');
    if (call.steps.spent > maxSteps)
      throw hubError(
        'BadRequest',
        'The search has passed too many repositories that you may not see; name an `author`',
      );
  }
  return pageReply(call, entries, undefined);
}

async function* candidates(call: HubCall): AsyncGenerator<RepositoryPlace> {
  const [cursor, author] = [call.query.get('cursor') ?? '', call.query.get('author')];
  const prefix = `${call.params.type}/${author === null ? '' : `${author}/`}`;
  const isAnonymous = call.identity.kind === 'anonymous';
  // Otherwise anyone could make the server search a bucket that is not public.
  if (isAnonymous) await call.require('s3:ListBucket', prefix);
  const namespaceOfCursor = cursor.replace(/(?<=^|\/)[^/]+\/$/, '');
  let examined = 0;
  async function* list(folder: string): AsyncGenerator<ListedPage> {
    // A listing that begins inside the folder of a namespace would skip the rest of that folder.
    const isAbove = namespaceOfCursor !== folder && namespaceOfCursor.startsWith(folder);
    if (isAbove) yield { folders: [namespaceOfCursor], objects: [] };
    for await (const page of pagesOf(call.bucket, folder, '/', isAbove ? namespaceOfCursor : cursor)) {
      examined += page.commonPrefixes.length + page.objects.length;
      if (examined > maxExamined)
        throw hubError('BadRequest', `The search has passed ${maxExamined} folders; name an \`author\``);
      yield { folders: page.commonPrefixes, objects: [] };
    }
  }
  yield* findPlaces({ list }, prefix);
  if (!isAnonymous) yield* findPlaces({ list }, `private/${prefix}`);
}

/** Resolves with undefined if the sender may not see the repository. One damaged document does not fail the list. */
async function describe(call: HubCall, place: RepositoryPlace): Promise<object | undefined> {
  if (!(await call.may('s3:ListBucket', repositoryPrefix(place)))) return undefined;
  if (!(await call.may('s3:GetObject', repositoryKey(place)))) return undefined;
  // The store refuses an encrypted document to the key of an edge.
  const skip = (error: unknown) => (isCopysetError(error, 'access.denied') ? undefined : unlessDamaged(error));
  const repository = await call.bucket.readRepository(place).catch(skip);
  if (repository === undefined || repository.document.aliasOf !== undefined || repository.document.isDeleted)
    return undefined;
  const lastModified = new Date(repository.modifiedAtMs).toISOString();
  return { ...repositoryEntry(repository), sha: commitOfRevision(repository.document, 'main'), lastModified };
}

export const searchRoutes: readonly Route[] = [
  { name: 'HubListRepositories', methods: ['GET'], path: '/api/:type', handle: listRepositories },
];
