/** The routes with which a client commits: it asks how to send each file, uploads the large ones, and commits. */

import * as v from 'valibot';
import type { Reply } from '../../../api/s3/operation.ts';
import { charged } from '../../../api/s3/transfer-memory.ts';
import type { Computation } from '../../../base/async/computation.ts';
import { computeInSteps, mapInSteps } from '../../../base/async/steps.ts';
import { copiesOf } from '../../../base/streams/byte-stages.ts';
import { MiB } from '../../../base/units.ts';
import { type Commit, fileKey, hashOf } from '../../../contracts/hub/documents.ts';
import { commit } from '../changes/commit.ts';
import type { FileChange } from '../changes/file-changes.ts';
import { reserveCommit } from '../changes/memory.ts';
import { findBranch } from '../changes/repository.ts';
import { checkPath } from '../changes/tree.ts';
import { hubError } from '../errors.ts';
import { ignoredPaths } from '../git-ignore.ts';
import { type Repository, readBytes } from '../hub-bucket.ts';
import { fileAt, keysToRead } from '../lookup.ts';
import { requireQuota } from '../quota.ts';
import { jsonReply } from '../replies.ts';
import { parseJson, readJson } from '../request-body.ts';
import { bodyBytes, readLines } from '../request-lines.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { userName } from '../user-name.ts';
import { findWritable, repositoryUrl } from '../writable.ts';
import { openFile } from './download.ts';

/** Text up to this size travels in the commit itself. */
const maxSmallBytes = MiB;
/** A line can hold 10 MiB in base64, because the public Hub accepts small files of that size. */
const maxLineBytes = 14 * MiB;

const size = v.pipe(v.number(), v.safeInteger(), v.minValue(0));

const preuploadSchema = v.object({
  files: v.pipe(v.array(v.object({ path: v.string(), size, sample: v.nullish(v.string(), '') })), v.maxLength(1000)),
  gitIgnore: v.nullish(v.string()),
});

async function preupload(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const head = await call.bucket.readCommit(repository, findBranch(repository, call.params.revision ?? '').commit);
  const { files, gitIgnore } = await readJson(call, preuploadSchema);
  const paths = files.map(({ path }) => path);
  for (const path of paths) checkPath(repository, path);
  const rules = gitIgnore ?? (head && (await storedGitIgnore(call, repository, head))) ?? '';
  const ignored = await computeInSteps(ignoredPaths(rules, paths, call.steps), call);
  // If no file has changed, huggingface_hub 0.x builds a URL that it cannot parse with our endpoint. It must commit.
  const mayCompare = !/\bhf_hub\/0\./.test(call.headers.get('user-agent') ?? '');
  const describe = (file: (typeof files)[number]) => {
    const { path } = file;
    const current = head && fileAt(head, path);
    const isLarge = file.size > maxSmallBytes || Buffer.from(file.sample, 'base64').includes(0);
    const oid = mayCompare ? current && hashOf(current) : undefined;
    // As in Git, the rules do not apply to a file that is already in the repository.
    return { path, uploadMode: isLarge ? 'lfs' : 'regular', shouldIgnore: !current && ignored.has(path), oid };
  };
  // The Xet client does not show why a xorb was refused. A file with the size of a stored one may need no space.
  const storedSizes = new Set<number>();
  await mapInSteps(head?.files ?? [], ({ size }) => storedSizes.add(size));
  const sent = files.filter((file) => !describe(file).shouldIgnore && !storedSizes.has(file.size));
  await requireQuota(call.bucket, sent);
  return jsonReply({ files: files.map(describe) });
}

async function storedGitIgnore(call: HubCall, repository: Repository, head: Commit): Promise<string | undefined> {
  const file = fileAt(head, '.gitignore');
  if (file === undefined || file.size > maxSmallBytes) return undefined;
  if (!(await call.may('s3:GetObject', ...keysToRead({ repository, commit: head }, file)))) return undefined;
  const key = fileKey(repository, head, file);
  const reader = await openFile(call, { key, file });
  return reader && (await readBytes(reader.buffers, maxSmallBytes, key)).toString();
}

const text = (maxLength: number) => v.pipe(v.string(), v.maxLength(maxLength));

const headerSchema = v.object({
  key: v.literal('header'),
  value: v.object({
    summary: v.pipe(text(10_000), v.nonEmpty()),
    description: v.nullish(text(100_000), ''),
    parentCommit: v.nullish(v.pipe(v.string(), v.regex(/^[0-9a-f]{5,40}$/i), v.toLowerCase())),
  }),
});

const path = v.string();

const changeSchema = v.variant('key', [
  v.object({
    key: v.literal('file'),
    value: v.object({ path, content: v.string(), encoding: v.optional(v.picklist(['base64', 'utf-8']), 'utf-8') }),
  }),
  v.object({
    key: v.literal('lfsFile'),
    value: v.object({ path, oid: v.pipe(v.string(), v.regex(/^[0-9a-f]{64}$/)), size: v.optional(size) }),
  }),
  v.object({ key: v.literal('deletedFile'), value: v.object({ path }) }),
  v.object({ key: v.literal('deletedFolder'), value: v.object({ path }) }),
]);

function* decodingChange({ key, value }: v.InferOutput<typeof changeSchema>): Computation<FileChange> {
  if (key === 'lfsFile') return { kind: 'large', path: value.path, sha256: value.oid, size: value.size };
  if (key === 'deletedFile') return { kind: 'deletion', of: 'file', path: value.path };
  if (key === 'deletedFolder') return { kind: 'deletion', of: 'folder', path: value.path.replace(/\/$/, '') };
  const content = Buffer.from(value.content, value.encoding);
  yield;
  // Node.js skips the characters that are not base64, so a damaged file would be stored.
  if (value.encoding === 'base64' && content.toString('base64') !== value.content)
    throw hubError('BadRequest', `The content of ${value.path.slice(0, 200)} is not valid base64`);
  yield;
  return { kind: 'small', path: value.path, content };
}

/** The body has one JSON value in each line: a header, and then the changes. */
async function commitFiles(call: HubCall): Promise<Reply> {
  const repository = await findWritable(call);
  const branch = call.params.revision ?? '';
  using held = new DisposableStack();
  findBranch(repository, branch);
  const body = held.use(call.holdBody(bodyBytes(call, maxLineBytes)));
  const lines = readLines(copiesOf(charged(call.source, body)), maxLineBytes);
  const { summary, description, parentCommit } = (await parseJson(headerSchema, (await lines.next()).value ?? ''))
    .value;
  // The commit may outlast this call.
  const memory = held.move();
  const received = Promise.withResolvers<void>();
  async function* changes() {
    let count = 0;
    for await (const line of lines) {
      count += 1;
      yield await computeInSteps(decodingChange(await parseJson(changeSchema, line)));
    }
    received.resolve();
    memory.use(await reserveCommit(call, repository, branch, count));
    body.release();
  }
  const work = commit(call, repository, {
    title: summary,
    description: description || undefined,
    author: userName(call.identity),
    branch,
    parentCommit: parentCommit ?? undefined,
    changes: changes(),
  }).finally(() => memory.dispose());
  const url = repositoryUrl(call, repository);
  const describe = (id: string) => ({ success: true, commitOid: id, commitUrl: `${url}/commit/${id}`, hookOutput: '' });
  return await slowJsonReply(call, work.then(describe), received.promise);
}

/** Clients ask this before they upload a README.md. Copyset accepts every card, and ignores an invalid one. */
async function validateCard({ source, limits }: HubCall): Promise<Reply> {
  // No permission is needed, so nothing is kept. A client that is still sending would not read the reply.
  let bytes = 0;
  for await (const buffer of copiesOf(source)) {
    bytes += buffer.bytes.byteLength;
    buffer.release();
    if (bytes > limits.maxDocumentBytes) break;
  }
  return jsonReply({ errors: [], warnings: [] });
}

const post = { methods: ['POST'], isWrite: true } as const;

export const commitRoutes: readonly Route[] = [
  { ...post, name: 'HubPreupload', path: '/api/:type/:id/preupload/:revision', handle: preupload },
  { ...post, name: 'HubCommit', path: '/api/:type/:id/commit/:revision', handle: commitFiles },
  { name: 'HubValidateCard', methods: ['POST'], path: '/api/validate-yaml', handle: validateCard },
];
