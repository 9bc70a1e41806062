/** Writes the documents of a revision of the upstream: first the commit, then the repository, and last an alias. */
import { CopysetError, throwIfBug } from '../../../base/errors.ts';
import type { RevisionInfo } from '../../../clients/hub/answers.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import type { Commit, RepositoryDocument } from '../../../contracts/hub/documents.ts';
import {
  abbreviates,
  commitKey,
  isCommitId,
  type RepositoryName,
  type RepositoryPlace,
} from '../../../contracts/hub/layout.ts';
import { namespaceOf } from '../../../contracts/hub/namespaces.ts';
import { removeCommit } from '../changes/removal.ts';
import { type HubBucket, isWritten } from '../hub-bucket.ts';
import { readEither } from '../lookup.ts';
import type { MirrorContext } from './context.ts';
import { isMirror, type MirroredCommit, type RevisionName } from './contract.ts';
import { makePrivate } from './make-private.ts';
import { missingFiles } from './stored-files.ts';

/** Clients choose which branches and tags are stored. Beyond this number, the one that was changed longest ago goes. */
const maxRefs = 1000;
const maxAttempts = 10;

type Described = RevisionName & { readonly info: RevisionInfo };

/** Resolves with the commit if the bucket did not have it before. */
export async function storeRevision(
  context: MirrorContext,
  bucket: HubBucket,
  request: Described,
): Promise<MirroredCommit | undefined> {
  const { name, revision, info } = request;
  const named = await readEither({ bucket }, name);
  // A repository that is stored keeps its name after a rename, because S3 clients use its keys.
  const target = named === undefined || named.document.aliasOf !== undefined ? { ...name, id: info.id } : name;
  // The upstream chooses `info.id`, and a namespace may have become local while the upstream was answering.
  const refuseLocal = async () => {
    for (const namespace of new Set([name, target].map(namespaceOf)))
      await context.localNamespaces.refuse(bucket, namespace);
  };
  await refuseLocal();
  if (info.isPrivate || info.isGated) await makePrivate(context, bucket, target, info);
  const stored = await readEither({ bucket }, target);
  const place = { ...target, isPrivate: stored?.isPrivate === true || info.isPrivate || info.isGated };
  const empty = emptyDocument(context, info);
  let added: MirroredCommit | undefined;
  if (stored === undefined || isMirror(stored)) {
    const known = await bucket.readCommit(place, info.commit);
    const commit = known ?? (await listCommit(context, bucket, place, info));
    await refuseLocal();
    if (known === undefined) await addCommit(bucket, place, commit);
    // The upstream can change the details. The old ones stay if this write fails, for example if the bucket is full.
    else if (known.details !== info.details) await changeDetails(bucket, place, info).catch(throwIfBug);
    const own = (document = empty) => (document.aliasOf === undefined ? document : empty);
    const kernel = place.type === 'kernels' ? await describeKernel(context, bucket, place) : {};
    // An import that has not seen a new commit must notice it, even if no ref names it.
    const count = ({ changes = 0 } = empty) => known === undefined && { changes: changes + 1 };
    await changeMirror(bucket, place, (document) =>
      withFields(withRef(own(document), revision, info.commit), { ...kernel, ...count(document) }),
    );
    if (known === undefined) await removeIfTooLate(bucket, place, commit);
    if (known === undefined) added = { place, commit: info.commit };
  }
  if (target.id === name.id) return added;
  const alias = { ...name, isPrivate: named?.isPrivate ?? place.isPrivate };
  const isSettled = ({ aliasOf = target.id }: RepositoryDocument) => aliasOf === target.id;
  await changeMirror(bucket, alias, (document) =>
    document && isSettled(document) ? document : { ...empty, aliasOf: target.id },
  );
  return added;
}

/** An import may have written the same commit meanwhile, with its parent and its message. */
async function addCommit(bucket: HubBucket, place: RepositoryPlace, commit: Commit): Promise<void> {
  await isWritten(bucket.writeCommit(place, commit, { ifNoneMatch: '*' }));
}

async function changeDetails(bucket: HubBucket, place: RepositoryPlace, info: RevisionInfo): Promise<void> {
  const { etag } = await bucket.store.head(bucket.name, commitKey(place, info.commit), bucket.options);
  const commit = await bucket.readCommit(place, info.commit);
  if (commit !== undefined)
    await isWritten(bucket.writeCommit(place, { ...commit, details: info.details }, { ifMatch: [etag] }));
}

/** Nobody would fetch the files of a commit that has arrived after an import has made its repository local. */
async function removeIfTooLate(bucket: HubBucket, place: RepositoryPlace, commit: Commit): Promise<void> {
  const document = (await bucket.readRepository(place))?.document;
  if (document === undefined || document.upstream !== undefined) return;
  if ((await missingFiles(bucket, place, commit)).length > 0) await removeCommit(bucket, place, commit.id);
}

function emptyDocument({ clock, upstream }: MirrorContext, { isGated, isPrivate }: RevisionInfo): RepositoryDocument {
  const createdAt = new Date(clock.wallMs()).toISOString();
  const gate = isGated && !isPrivate && { isGated };
  return { format: 1, createdAt, upstream: upstream.client.endpoint, ...gate, branches: [], tags: [] };
}

async function listCommit(
  context: MirrorContext,
  bucket: HubBucket,
  place: RepositoryPlace,
  info: RevisionInfo,
): Promise<Commit> {
  const { client } = context.upstream;
  const files = await client.listFiles(place, info.commit, { signal: bucket.options.signal });
  const nowMs = context.clock.wallMs();
  const createdAt = new Date(Math.max(0, Math.min(nowMs, info.modifiedAtMs ?? nowMs))).toISOString();
  const title = `Mirrored from ${client.endpoint}`;
  return { format: 1, id: info.commit, title, createdAt, details: info.details, files };
}

/** Asks for what the library `kernels` needs besides files. A field is left out if the upstream fails to answer. */
async function describeKernel({ upstream: { client } }: MirrorContext, { options }: HubBucket, name: RepositoryName) {
  const unlessRefused = (error: unknown) => (refusalOf(error) === undefined ? throwIfBug(error) : false);
  const branches = (await client.listRefs(name, { signal: options.signal }).catch(throwIfBug))?.branches;
  const [namespace = ''] = name.id.split('/');
  const isTrusted = await client.isTrustedPublisher(namespace, { signal: options.signal }).catch(unlessRefused);
  return {
    ...(branches && { upstreamBranches: branches.slice(0, maxRefs) }),
    ...(typeof isTrusted === 'boolean' && { isTrustedPublisher: isTrusted }),
  };
}

/** Returns the same document if it has these fields already. */
function withFields(document: RepositoryDocument, fields: Partial<RepositoryDocument>): RepositoryDocument {
  const changed = { ...document, ...fields };
  return JSON.stringify(changed) === JSON.stringify(document) ? document : changed;
}

type Change = (document: RepositoryDocument | undefined) => RepositoryDocument;

/** Writes nothing if `change` returns its argument, or if a local repository has taken the name. */
async function changeMirror(bucket: HubBucket, place: RepositoryPlace, change: Change): Promise<void> {
  for (let attempts = 0; attempts < maxAttempts; attempts++) {
    const stored = await readEither({ bucket }, place);
    if (stored !== undefined && (!isMirror(stored) || stored.isPrivate !== place.isPrivate)) return;
    const document = change(stored?.document);
    if (document === stored?.document || (await bucket.writeRepository(stored ?? place, document))) return;
  }
  throw new CopysetError('busy', `The mirror of ${place.id} has changed ${maxAttempts} times during one request`);
}

/** The upstream does not say whether a plain name is a branch or a tag. It is stored as a branch. */
function withRef(document: RepositoryDocument, revision: string, commit: string): RepositoryDocument {
  const list = revision.startsWith('refs/tags/') ? 'tags' : 'branches';
  const name = revision.replace(/^refs\/(?:heads|tags)\//, '');
  const refs = document[list];
  const isId = isCommitId(revision) || abbreviates(revision, commit);
  if (isId || refs.some((ref) => ref.name === name && ref.commit === commit)) return document;
  const others = refs.filter((ref) => ref.name !== name);
  if (others.length >= maxRefs) others.splice(others[0]?.name === 'main' ? 1 : 0, 1);
  return { ...document, [list]: [...others, { name, commit }] };
}
