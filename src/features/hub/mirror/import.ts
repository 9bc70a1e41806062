/**
 * Takes over a repository from the upstream. It stays a mirror while its commits are completed, so an import can be
 * interrupted and repeated. One conditional write then gives it the upstream's refs, and makes it local. If the mirror
 * or the upstream has changed meanwhile, another round comes first.
 */

import type { Reply } from '../../../api/s3/operation.ts';
import { sh } from '../../../base/shell.ts';
import { KiB } from '../../../base/units.ts';
import type { Refs, RevisionInfo } from '../../../clients/hub/answers.ts';
import { printName } from '../../../contracts/hub/browse.ts';
import type { RepositoryDocument } from '../../../contracts/hub/documents.ts';
import {
  type ImportProgress,
  type ImportRequest,
  type ImportResult,
  importRequestSchema,
} from '../../../contracts/hub/intake.ts';
import {
  isRevisionFileKey,
  type RepositoryName,
  type RepositoryPlace,
  repositoryKey,
  repositoryPrefix,
} from '../../../contracts/hub/layout.ts';
import { namespaceOf, stateOf } from '../../../contracts/hub/namespaces.ts';
import { abortUpload } from '../changes/removal.ts';
import { readAgain } from '../changes/repository.ts';
import { hubError, isHubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import { commitIds, uploadsBelow } from '../listings.ts';
import { findRepository, nameOf, readEither } from '../lookup.ts';
import { keepNamespace, readNamespaces } from '../namespaces.ts';
import { readJson } from '../request-body.ts';
import type { HubCall, Route } from '../route.ts';
import { workReply } from '../work-reply.ts';
import { askMirror, isAllowed, isMirror } from './contract.ts';
import type { History } from './history.ts';
import { ImportedCommits } from './import-commits.ts';
import { reveals } from './mirrored-reads.ts';

const maxRounds = 5;
/** Each file of each commit becomes a record of the catalog. More than this need an explicit depth. */
const maxRecords = 1_000_000;

type Import = ImportRequest & { readonly call: HubCall; readonly progress: ImportProgress };

async function importRepository(call: HubCall): Promise<Reply> {
  const name = nameOf(call);
  if (!(await mayImport(call, { ...name, isPrivate: true }))) await requireImport(call, { ...name, isPrivate: false });
  if (name.type === 'kernels' || !name.id.includes('/'))
    throw hubError('BadRequest', 'Only models and data sets can be imported. Name one as NAMESPACE/NAME');
  const request = await readJson(call, importRequestSchema, KiB);
  const progress = { commits: 0, doneCommits: 0, bytes: 0, doneBytes: 0 };
  return workReply(call, takeOver({ ...request, call, progress }, name), progress);
}

/** The commits keep their ids, so an import needs the same permission as any copy from another store. */
const actions = ['s3:GetObject', 's3:ReplicateObject', 's3:PutObject'] as const;

async function mayImport(call: HubCall, place: RepositoryPlace): Promise<boolean> {
  for (const action of actions) if (!(await call.may(action, repositoryKey(place)))) return false;
  return true;
}

async function requireImport(call: HubCall, place: RepositoryPlace): Promise<void> {
  for (const action of actions) await call.require(action, repositoryKey(place));
}

async function takeOver(task: Import, name: RepositoryName): Promise<ImportResult> {
  const { call, dryRun } = task;
  const stored = await readEither(call, name, call);
  if (stored !== undefined && !isMirror(stored)) return await describeImported(call, name);
  const info = await describeUpstream(call, name, stored);
  const place = { ...name, isPrivate: stored?.isPrivate === true || info.isPrivate || info.isGated };
  if (place.isPrivate && !(await call.may('s3:GetObject', repositoryKey(place)))) throw notInUpstream(name);
  await requireImport(call, place);
  // A mirror that is stored keeps its name after a rename.
  const id = stored === undefined ? info.id : (stored.document.aliasOf ?? name.id);
  if (id !== name.id) throw hubError('BadRequest', `${name.id} is another name of ${id}. Import that one`);
  if (!dryRun) {
    await keepNamespace(call, name);
    await askMirror(call, 'update', { name, revision: 'main', info, isStored: false }, 'import');
  }
  const commits = new ImportedCommits(call, place, task.progress, dryRun);
  for (let rounds = 0; rounds < maxRounds; rounds++) {
    const result = await runRound(task, place, commits);
    if (result !== undefined) return result;
  }
  throw hubError('Conflict', `${name.id} keeps changing. Stop the pushes to the upstream hub, and import it again`);
}

async function describeUpstream(call: HubCall, name: RepositoryName, stored?: Repository): Promise<RevisionInfo> {
  if (call.mirror === undefined) {
    const advice = 'Give the server the option hub-upstream, and import into its hub-bucket';
    throw hubError('BadRequest', `Bucket ${call.bucket.name} has no upstream hub. ${advice}`);
  }
  if (!isAllowed(call.mirror, name))
    throw hubError('Forbidden', `This server may not fetch ${name.id}. Add it to the option hub-repositories`);
  try {
    return await askMirror(call, 'describe', { name, revision: 'main' }, 'import');
  } catch (error) {
    const isHidden = isHubError(error, 'RepoNotFound') || (stored === undefined && (await reveals(error, call, name)));
    throw isHidden ? notInUpstream(name) : error;
  }
}

function notInUpstream({ id }: RepositoryName): Error {
  const advice = 'A private one needs the options hub-token-file and hub-token-namespaces, and a key for private/';
  return hubError('RepoNotFound', `The upstream hub shows no repository ${id}. ${advice}`);
}

/** Answers a repetition, and rejects if users have created the repository. */
async function describeImported(call: HubCall, name: RepositoryName): Promise<ImportResult> {
  const repository = await findRepository(call, name);
  if (repository.document.importedFrom === undefined)
    throw hubError('Conflict', `${name.id} exists in bucket ${call.bucket.name}. Rename or delete it first`);
  const counts = { branches: 0, tags: 0, commits: 0, files: 0, fetchedBytes: 0 };
  return { state: 'unchanged', ...counts, ...(await traitsOf(call, repository)) };
}

async function traitsOf({ bucket }: HubCall, place: RepositoryPlace) {
  const state = stateOf(await readNamespaces(bucket), namespaceOf(place));
  return { isPrivate: place.isPrivate, isNamespaceMirrored: state !== 'local' };
}

/** Resolves with undefined if another round is needed. */
async function runRound(
  task: Import,
  place: RepositoryPlace,
  commits: ImportedCommits,
): Promise<ImportResult | undefined> {
  const { call, depth, dryRun, progress } = task;
  const history = await askMirror(call, 'readHistory', { name: place, depth }, 'import');
  // The mirror changes this document after it has added a commit, so it must be read before the commits are listed.
  const mirror = dryRun ? undefined : await readAgain(call.bucket, place);
  if (mirror !== undefined && !isMirror(mirror)) return await describeImported(call, place);
  if (mirror !== undefined) refuseUnsettled(call, mirror);
  const stored = await Array.fromAsync(commitIds(call.bucket, place));
  for (const id of stored) await commits.noteStored(id);
  const past = new Map(history.commits.map((commit) => [commit.id, commit]));
  // Jobs may have pinned a commit that is no longer in the upstream's history.
  const ids = new Set([...past.keys(), ...stored]);
  Object.assign(progress, { commits: ids.size, doneCommits: 0 });
  let files = 0;
  for (const id of ids) {
    files += await commits.complete(id, past.get(id));
    progress.doneCommits += 1;
    const records = Math.round((files / progress.doneCommits) * ids.size);
    if (records > maxRecords && depth === undefined && !dryRun) throw tooManyRecords(place, ids.size, records);
  }
  const counts = { branches: history.branches.length, tags: history.tags.length, commits: ids.size, files };
  const result = { ...counts, fetchedBytes: commits.fetchedBytes, ...(await traitsOf(call, place)) };
  if (mirror === undefined) return { state: 'planned', ...result };
  if (printRefs(await askMirror(call, 'listRefs', { name: place }, 'import')) !== printRefs(history.listed))
    return undefined;
  // The cleanup looks for the parts of abandoned fetches only in mirrors.
  for await (const upload of uploadsBelow(call.bucket, repositoryPrefix(place)))
    if (isRevisionFileKey(upload.key)) await abortUpload(call.bucket, upload);
  await requireImport(call, place);
  const isLocal = await call.bucket.writeRepository(mirror, localDocument(mirror.document, history));
  return isLocal ? { state: 'imported', ...result } : undefined;
}

/** The upstream promises no order. */
function printRefs({ branches, tags }: Refs): string {
  return JSON.stringify([branches, tags].map((refs) => refs.map(({ name, commit }) => `${commit} ${name}`).sort()));
}

function refuseUnsettled({ bucket }: HubCall, mirror: Repository): void {
  const { unlisted = [], isMoving } = mirror.document;
  if (isMoving === true) throw hubError('Conflict', `${mirror.id} is being made private. Import it again`);
  if (unlisted.length === 0) return;
  const prune = sh`copyset hub prune ${printName(mirror)} --bucket ${bucket.name}`;
  throw hubError(
    'Conflict',
    `Commits of ${mirror.id} are being removed. Wait for that, or finish it with \`${prune}\``,
  );
}

function tooManyRecords({ id }: RepositoryName, commits: number, records: number): Error {
  const problem = `The ${commits} commits of ${id} have about ${records} files in all`;
  return hubError(
    'TooLarge',
    `${problem}, and each is a record of the catalog. Choose how many to import with --depth`,
  );
}

/** The other refs that the mirror has served stay, such as `refs/pr/1`, because jobs may still name them. */
function localDocument(document: RepositoryDocument, { branches, tags }: History): RepositoryDocument {
  const { upstream, isGated: _, ...rest } = document;
  const names = new Set([...branches, ...tags].map(({ name }) => name));
  const others = (refs: History['tags']) => refs.filter(({ name }) => !names.has(name));
  return {
    ...rest,
    importedFrom: upstream,
    branches: [...branches, ...others(document.branches)],
    tags: [...tags, ...others(document.tags)],
    changes: (document.changes ?? 0) + 1,
  };
}

export const importRoute: Route = {
  name: 'HubImport',
  methods: ['POST'],
  path: '/api/:type/:id/import',
  isWrite: true,
  handle: importRepository,
};
