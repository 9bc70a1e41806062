/** Reads the JSON answers of a hub. Their paths become keys and file names, so nothing in them is trusted. */
import * as v from 'valibot';
import { MiB } from '../../base/units.ts';
import { printDetails } from '../../contracts/hub/details.ts';
import type { Commit, HubFile, RepositoryDocument } from '../../contracts/hub/documents.ts';
import { isCommitId, isFilePath, isRepositoryId } from '../../contracts/hub/layout.ts';
import { refusal, unreachable } from './failure.ts';

/** The description of a revision lists the names of all its files. */
const maxAnswerBytes = 32 * MiB;

export type RevisionInfo = {
  /** The current name of the repository. It differs from the requested one after a rename. */
  readonly id: string;
  readonly commit: string;
  readonly isPrivate: boolean;
  readonly isGated: boolean;
  readonly modifiedAtMs: number | undefined;
  /** The task, the tags and similar fields, as contracts/hub/details.ts prints them. */
  readonly details: string;
};

export type Refs = Pick<RepositoryDocument, 'branches' | 'tags'>;

export type CommitInfo = Pick<Commit, 'id' | 'title' | 'description' | 'author' | 'createdAt'>;

const gitId = v.pipe(v.string(), v.check(isCommitId));
const size = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const revisionSchema = v.looseObject({
  id: v.pipe(v.string(), v.check(isRepositoryId)),
  sha: gitId,
  private: v.nullish(v.boolean()),
  gated: v.nullish(v.union([v.boolean(), v.string()])),
  lastModified: v.nullish(v.string()),
});

const treeSchema = v.array(
  v.variant('type', [
    v.object({
      type: v.literal('file'),
      path: v.pipe(v.string(), v.check(isFilePath, 'the path could leave its folder')),
      size,
      oid: gitId,
      lfs: v.nullish(v.object({ oid: v.pipe(v.string(), v.regex(/^(?:[0-9a-f]{64}|\*+)$/)), size })),
    }),
    v.object({ type: v.picklist(['directory', 'unknown']) }),
  ]),
);

const refList = v.array(v.object({ name: v.pipe(v.string(), v.maxLength(1000)), targetCommit: gitId }));
const refsSchema = v.object({ branches: refList, tags: v.nullish(refList, []) });

const commitsSchema = v.array(
  v.object({
    id: gitId,
    title: v.string(),
    message: v.nullish(v.string(), ''),
    authors: v.nullish(v.array(v.object({ user: v.nullish(v.string()) })), []),
    date: v.pipe(v.string(), v.isoTimestamp(), v.transform(Date.parse), v.finite()),
  }),
);

const publisherSchema = v.object({ trustedKernelPublisher: v.nullish(v.boolean()) });

export async function readText(body: AsyncIterable<Uint8Array>, what: string): Promise<string> {
  const pieces: Uint8Array[] = [];
  let bytes = 0;
  for await (const piece of body) {
    bytes += piece.byteLength;
    if (bytes > maxAnswerBytes)
      throw unreachable(what, `the answer exceeds ${maxAnswerBytes} bytes`, { isFinal: true });
    pieces.push(piece);
  }
  return Buffer.concat(pieces).toString();
}

export function parseRevision(text: string, what: string): RevisionInfo {
  const { id, sha, gated, lastModified, ...rest } = parse(revisionSchema, text, what);
  const modifiedAtMs = Date.parse(lastModified ?? '') || undefined;
  const access = { isPrivate: rest.private === true, isGated: Boolean(gated) };
  return { id, commit: sha, ...access, modifiedAtMs, details: printDetails(rest) };
}

export function parseRefs(text: string, what: string): Refs {
  const { branches, tags } = parse(refsSchema, text, what);
  const convert = (refs: typeof branches) => refs.map(({ name, targetCommit }) => ({ name, commit: targetCommit }));
  return { branches: convert(branches), tags: convert(tags) };
}

/** Returns the commits on one page of a history. Texts are cut to the lengths that a stored commit may have. */
export function parseCommits(text: string, what: string): CommitInfo[] {
  return parse(commitsSchema, text, what).map(({ id, title, message, authors, date }) => ({
    id,
    title: title.slice(0, 10_000),
    description: message.slice(0, 100_000) || undefined,
    author: authors[0]?.user?.slice(0, 10_000),
    createdAt: new Date(date).toISOString(),
  }));
}

export function parseIsTrusted(text: string, what: string): boolean {
  return parse(publisherSchema, text, what).trustedKernelPublisher === true;
}

/** Returns the files on one page of a tree. */
export function parseTree(text: string, what: string): HubFile[] {
  return parse(treeSchema, text, what).flatMap((entry) => {
    if (entry.type !== 'file') return [];
    const { path, oid, lfs } = entry;
    // The Hub lists the files of a gated repository for everyone, but replaces their hashes with asterisks.
    if (lfs?.oid.startsWith('*')) throw refusal('GatedRepo', what);
    return [lfs ? { path, size: lfs.size, oid, sha256: lfs.oid } : { path, size: entry.size, oid }];
  });
}

function parse<Schema extends v.GenericSchema>(schema: Schema, text: string, what: string): v.InferOutput<Schema> {
  const result = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text, { abortEarly: true });
  if (result.success) return result.output;
  const [issue] = result.issues;
  const problem = `${v.getDotPath(issue) ?? 'the body'}: ${issue.message.slice(0, 200)}`;
  throw unreachable(what, `the answer is not valid for the Hub API (${problem})`, { isFinal: true });
}
