/** Creates and deletes branches and tags. */
import { commitOfRevision, hasPrefix } from '../../../contracts/hub/documents.ts';
import { isCommitId, type RepositoryPlace, repositoryKey } from '../../../contracts/hub/layout.ts';
import { hubError } from '../errors.ts';
import { readRevision } from '../lookup.ts';
import { fillPrefix } from './prefix.ts';
import { changeRepository, refuseMirror, type Writer } from './repository.ts';

export type Ref = { readonly kind: 'branch' | 'tag'; readonly name: string };

const lists = { branch: 'branches', tag: 'tags' } as const;

/** Every request reads the document that lists the refs. */
const maxRefs = 1000;

/** These are the rules of `git check-ref-format`. Clients also use the name as a path in their cache. */
const forbidden = /[\p{Cc} ~^:?*[\\]|\.\.|@\{|\/\/|^[-/]|(?:^|\/)\.|[/.]$|\.lock(?:$|\/)|^refs\/|^(?:HEAD|@|)$/u;

/** Gives the commit of `revision` a new name. A tag publishes a revision, so its prefix is filled first. */
export async function createRef(writer: Writer, place: RepositoryPlace, { kind, name }: Ref, revision: string) {
  if (name.length > 200 || !name.isWellFormed() || forbidden.test(name) || isCommitId(name))
    throw hubError(
      'BadRequest',
      `${name.slice(0, 200)} is not a valid name for a ${kind}. Use letters, digits and "-"`,
    );
  await writer.require('s3:PutObject', repositoryKey(place));
  let wanted = revision;
  await changeRepository(writer, place, async (repository) => {
    refuseMirror(repository);
    const { id, document } = repository;
    const refs = document[lists[kind]];
    if (refs.some((each) => each.name === name)) throw hubError('Conflict', `${id} already has a ${kind} ${name}`);
    // Clients may ignore status 409, and would then assume that the ref of this kind exists.
    if (commitOfRevision(document, name) !== undefined)
      throw hubError('BadRequest', `A branch and a tag cannot both be named ${name}. Choose another name`);
    if (refs.length >= maxRefs) throw hubError('TooLarge', `${id} has ${maxRefs} ${lists[kind]}. Delete some first`);
    if ((await readRevision(writer.bucket, repository, name)) !== undefined)
      throw hubError('BadRequest', `${name} is the beginning of a commit id. Choose another name`);
    const commit = await readRevision(writer.bucket, repository, wanted);
    if (commit === undefined) throw hubError('RevisionNotFound', `${id} has no revision ${revision}`);
    if (kind === 'tag' && !hasPrefix(commit)) {
      // A busy branch moves on meanwhile, and the next attempt must not fill its new head.
      wanted = commit.id;
      await fillPrefix(writer, place, commit.id);
    }
    return { [lists[kind]]: [...refs, { name, commit: commit.id }] };
  });
}

/** The commits stay until they are pruned. */
export async function deleteRef(writer: Writer, place: RepositoryPlace, { kind, name }: Ref): Promise<void> {
  await writer.require('s3:PutObject', repositoryKey(place));
  await changeRepository(writer, place, (repository) => {
    refuseMirror(repository);
    if (kind === 'branch' && name === 'main') throw hubError('BadRequest', 'The branch main cannot be deleted');
    const refs = repository.document[lists[kind]];
    const others = refs.filter((each) => each.name !== name);
    if (others.length === refs.length) throw hubError('RevisionNotFound', `${place.id} has no ${kind} ${name}`);
    return { [lists[kind]]: others };
  });
}
