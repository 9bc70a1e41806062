/**
 * Writes a commit. The files are scanned twice, once to check them and once to list them, so that only their
 * checksums are held in memory. The commit takes the next number with a conditional create, so each one was checked
 * against its predecessor.
 */

import { utf8 } from '../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { startHash } from '../../base/hash/hash.ts';
import { cmd } from '../../base/shell.ts';
import type { PooledBuffer } from '../../base/streams/byte-source.ts';
import { counted } from '../../base/text/counted.ts';
import { KiB } from '../../base/units.ts';
import { printBytes } from '../../clients/terminal/print.ts';
import {
  checksumsHeader,
  type Header,
  maxFiles,
  printChecksum,
  printFile,
  printHeader,
  problemOfName,
  trailer,
} from '../../contracts/checkpoints/commit-file.ts';
import {
  checkpointField,
  commitKey,
  maxCommitNumber,
  parseCommitKey,
} from '../../contracts/checkpoints/commit-keys.ts';
import type { CommitRequest } from '../../contracts/checkpoints/contract.ts';
import { isFolderMarker } from '../../contracts/checkpoints/folder-marker.ts';
import { type Provenance, problemOfNotes } from '../../contracts/checkpoints/provenance.ts';
import { planFences } from '../../store/catalog/app-locks.ts';
import { findCurrent, stillCurrent } from '../../store/catalog/find-version.ts';
import { type VersionRecord, versionCodec } from '../../store/catalog/records/version.ts';
import { requireHome } from '../../store/catalog/replicated.ts';
import type { Expectation } from '../../store/kv/kv.ts';
import type { CommitOptions } from '../../store/object/checkpoint-contract.ts';
import { putObject } from '../../store/object/objects.ts';
import type { WriteCondition } from '../../store/object/store.ts';
import { isSmaller, minBytesAfter, retentionOf } from './judge.ts';
import { choose } from './latest.ts';
import { requireNoneKeptAbove } from './marks.ts';
import { type Checkpoint, printable, type RunReader } from './run-reader.ts';
import { findOutside } from './uncommitted.ts';
import { wholeChecksumOf } from './whole-checksum.ts';

export type Committed = { readonly checkpoint: Checkpoint; readonly isWritten: boolean; readonly warnings: string[] };

type NewCommit = Extract<CommitRequest, { step: number }>;
type Renewal = Extract<CommitRequest, { isCopied: true }>;

/** Yields the files to commit. Each call reads them again. */
type Files = () => AsyncIterable<VersionRecord>;

/** `digest` and `listBytes` describe the list as it will be written. `etags` is as in a `Renewal`. */
type Survey = Pick<Header, 'fileCount' | 'bytes'> & {
  readonly digest: string;
  readonly listBytes: number;
  readonly etags: string;
  readonly checksumLines: readonly string[];
  readonly newest: VersionRecord | undefined;
};

const maxRaces = 16;
const chunkCharacters = 32 * KiB;

/** See `CheckpointCalls.commitCheckpoint`. */
export async function commit(run: RunReader, request: CommitRequest, options: CommitOptions): Promise<Committed> {
  const { bucket, context, folder } = run;
  requireHome(bucket);
  if (bucket.sites?.writers !== undefined)
    throw refusal(`Bucket ${bucket.name} is multi-primary, so its commits would have no single order. Use another one`);
  const problem = problemOfName(request.path.slice(folder.length));
  if (problem !== undefined) throw refusal(`A checkpoint ${problem}`);
  // A request that writes nothing must not succeed with a lost lock either.
  if (options.fence !== undefined) await planFences(context.kv, bucket, [options.fence], run.call);
  for (let races = 0; races < maxRaces; races++) {
    try {
      return await ('isCopied' in request ? renew(run, request, options) : add(run, request, options));
    } catch (error) {
      if (!isCopysetError(error, 'precondition_failed') || !String(error.details.condition).startsWith('If-'))
        throw error;
    }
  }
  throw new CopysetError('busy', `Many others are committing to ${run.urlOf(folder)}; try again`);
}

async function add(run: RunReader, request: NewCommit, options: CommitOptions): Promise<Committed> {
  // The number is chosen first, so that the write fails if any commit has followed what the checks have seen.
  const number = ((await firstOf(run.commits()))?.number ?? -1) + 1;
  const isObject = request.path.endsWith('/') || (await firstOf(run.files(request.path))) !== undefined;
  const path = isObject ? request.path : `${request.path}/`;
  const files = () => filesToCommit(run, path);
  const survey = await surveyFiles(run, files);
  await checkFiles(run, { ...request, path }, survey);
  const { fileCount, bytes } = survey;

  const { newest, chosen } = await choose(run, run.commits());
  const previous = chosen ?? (await run.newestHeader());
  // The search for an earlier commit can read the whole run, so a step that advances the run looks only at the newest.
  const advances = previous === undefined || request.step > previous.step;
  const newestOfPath = typeof newest === 'object' && newest.path === path ? newest : undefined;
  const earlier = advances ? newestOfPath : await inspectCommitted(run, path);
  const provenance = provenanceOf(request, earlier?.change === undefined ? earlier : undefined);
  const header = { checkpoint: path.slice(run.folder.length), step: request.step, fileCount, bytes, ...provenance };
  // A commit that advances the run gives nothing up, and some jobs always ask for a rollback.
  const givesUp = request.isRollback === true && previous !== undefined && header.step <= previous.step;
  if (givesUp && request.isAnyOrder !== true) await requireAllCommitted(run, header, previous);
  const isRepeated = chosen === newest && chosen?.path === path && chosen.step === header.step;
  if (
    isRepeated &&
    chosen.fileCount === fileCount &&
    JSON.stringify(provenance) === JSON.stringify(provenanceOf({}, chosen))
  )
    return { checkpoint: chosen, isWritten: false, warnings: [] };
  const expect = request.isRollback === true ? await expectNoDeletion(run, path) : [];
  if (request.isRollback !== true && previous !== undefined && header.step < previous.step)
    throw refusal(
      `The run ${run.urlOf(run.folder)} has reached step ${previous.step}, so step ${header.step} would turn it ` +
        'back. If another job writes to it, stop one of the two. To roll it back on purpose, run ' +
        cmd`copyset checkpoint commit ${run.urlOf(path)} --step ${header.step} --rollback`,
    );
  if (request.isRollback === true) await requireNoneKeptAbove(run, { path, step: header.step });
  // Only a commit that really turns the run back may be smaller, because some jobs always ask for a rollback.
  const follows = previous !== undefined && header.step >= previous.step;
  if (follows && request.allowsSmaller !== true) requireSize(run, header, previous);
  const key = commitKey(run.folder, Math.min(number, maxCommitNumber));
  if (number > maxCommitNumber) throw refusal(`No number is left after ${run.urlOf(key)}. Remove that object`);

  const checkpoint = await write(run, { key, header, files, survey, expect, condition: { ifNoneMatch: '*' } }, options);
  const hasShrunk = follows && isSmaller(header, previous);
  const advice = 'Check that the save has succeeded. No rule deletes a checkpoint for a smaller one.';
  const warnings = hasShrunk ? [`${compareSizes(header, previous)}. ${advice}`] : [];
  if (earlier?.data !== undefined && earlier.change !== undefined && request.data === undefined)
    warnings.push(
      `${run.urlOf(path)} has changed, so it no longer names the data ` +
        `${earlier.data.map(({ url }) => url).join(', ')}. If that is still right, commit it again with --data.`,
    );
  return { checkpoint, isWritten: true, warnings };
}

/** A rollback or a repeated request must not make the same files lose what is known about them. */
function provenanceOf(request: Provenance, intact: Provenance | undefined): Provenance {
  const data = request.data ?? intact?.data ?? [];
  const entries = Object.entries({ ...intact?.notes, ...request.notes }).filter(([, text]) => text !== '');
  const notes = Object.fromEntries(entries);
  const problem = problemOfNotes(notes);
  if (problem !== undefined) throw refusal(problem);
  return { data: data.length > 0 ? data : undefined, notes: entries.length > 0 ? notes : undefined };
}

/**
 * `--each` passes over the abandoned saves that have commits, but could not tell the others from new ones. It takes
 * only names that differ from those of the checkpoints in their numbers, so logs are no saves. It takes no lower step.
 */
async function requireAllCommitted(run: RunReader, { checkpoint, step }: Header, previous: Header): Promise<void> {
  const [url, runUrl] = [run.urlOf(run.folder + checkpoint), run.urlOf(run.folder)];
  const formOf = (name: string) => name.replaceAll(/\d+/g, '0');
  const isLaterSave = (name: string) =>
    [checkpoint, previous.checkpoint].map(formOf).includes(formOf(name)) &&
    name.match(/\d+/g)?.some((digits) => Number(digits) >= step);
  const { entries } = await findOutside(run, await Array.fromAsync(run.commits()));
  const other = entries.find((each) => each.url !== url && isLaterSave(each.url.slice(runUrl.length)));
  if (other === undefined) return;
  throw refusal(
    `${printable(other.url)} is not committed. If it is a save that you give up, --each would commit it later, and ` +
      `so undo this rollback. Remove such saves first; ${cmd`copyset checkpoint ls ${runUrl}`} prints the commands. ` +
      `If you do not use --each, run ${cmd`copyset checkpoint commit ${url} --step ${step} --rollback --force`}`,
  );
}

function requireSize(run: RunReader, header: Header, previous: Header): void {
  if (header.bytes >= minBytesAfter(previous, retentionOf(run.bucket, run.folder))) return;
  const url = run.urlOf(run.folder + header.checkpoint);
  throw new CopysetError(
    'request.invalid',
    `${compareSizes(header, previous)}, so its save may be incomplete. If it is whole, run ` +
      cmd`copyset checkpoint commit ${url} --step ${header.step} --allow-smaller` +
      '. If the sizes of this run vary, give its checkpoint rule that option',
    { details: { what: 'checkpoint_size' } },
  );
}

/** Gives the commit of a copied checkpoint the ETags of the copies. */
async function renew(run: RunReader, { path, etags }: Renewal, options: CommitOptions): Promise<Committed> {
  const found = await inspectCommitted(run, path);
  if (found === undefined) throw refusal(`${run.urlOf(path)} has no readable commit to renew`);
  if (found.change === undefined) return { checkpoint: found, isWritten: false, warnings: [] };
  async function* files(copied: Checkpoint) {
    for await (const { listed, file } of run.pairs(copied, versionCodec)) {
      if (listed === undefined) continue;
      if (file?.record.bytes === listed.bytes) yield file.record;
      else throw refusal(`${printable(listed.name)} ${file ? 'has another size than in its commit' : 'is missing'}`);
    }
  }
  const survey = await surveyFiles(run, () => files(found));
  if (etags !== undefined && etags !== survey.etags) throw hasChanged(run, found.path);
  const { key, etag } = found.commit;
  const renewal = { key, header: found, files: () => files(found), survey, condition: { ifMatch: [etag] } };
  return { checkpoint: await write(run, renewal, options), isWritten: true, warnings: [] };
}

async function* filesToCommit(run: RunReader, path: string): AsyncGenerator<VersionRecord> {
  for await (const { record } of run.files(path, versionCodec)) {
    if (parseCommitKey(record.key) !== undefined)
      throw refusal(`${run.urlOf(path)} contains commits, so it is a run. Commit one of its objects or subfolders`);
    if (!isFolderMarker(record)) yield record;
  }
}

function lineOf({ folder }: RunReader, { key, bytes, etag }: VersionRecord, index: number): string {
  return printFile({ name: key.slice(folder.length), bytes, etag }, index);
}

async function surveyFiles(run: RunReader, files: Files): Promise<Survey> {
  const [hash, etags] = [startHash('sha256'), startHash('sha256')];
  const checksumLines: string[] = [];
  let [fileCount, bytes, listBytes] = [0, 0, 0];
  let newest: VersionRecord | undefined;
  for await (const file of files()) {
    const line = lineOf(run, file, fileCount++);
    if (fileCount > maxFiles) throw refusal(`A checkpoint has at most ${maxFiles} files. Combine small ones`);
    hash.update(line);
    etags.update(`${file.etag}\n`);
    checksumLines.push(printChecksum(await wholeChecksumOf(run, file), checksumLines.length));
    bytes += file.bytes;
    listBytes += Buffer.byteLength(line);
    if (file.modifiedAtMs > (newest?.modifiedAtMs ?? 0)) newest = file;
  }
  return { fileCount, bytes, listBytes, newest, checksumLines, digest: hash.digest('hex'), etags: etags.digest('hex') };
}

/** Throws unless the checkpoint is as the request describes it. */
async function checkFiles(run: RunReader, request: NewCommit, { fileCount, bytes, newest }: Survey): Promise<void> {
  const { path, expected, lastFile, isAnyOrder } = request;
  const url = run.urlOf(path);
  if (bytes === 0) throw refusal(`${url} ${fileCount === 0 ? 'does not exist' : 'is empty'}. Commit after the save`);
  if (expected !== undefined && (expected.files !== fileCount || expected.bytes !== bytes)) {
    const found = `${url} has ${counted(fileCount, 'file')} with ${bytes} bytes`;
    throw refusal(`${found} instead of ${expected.files} with ${expected.bytes}. Something else may be writing to it`);
  }
  if (lastFile === undefined) return;
  const last = await firstOf(run.files(`${path}${lastFile}`));
  if (last === undefined) throw refusal(`${url} lacks ${printable(lastFile)}, so its save has not finished`);
  if (isAnyOrder === true || newest === undefined || newest.modifiedAtMs <= last.record.modifiedAtMs) return;
  throw refusal(
    `${printable(run.urlOf(newest.key))} is newer than ${printable(lastFile)}, so a job may be overwriting the ` +
      'checkpoint. If its files belong together, as after a copy, add --force',
  );
}

/**
 * A rule may be about to delete the checkpoint to which a run is rolled back. The commit expects the file with which
 * that deletion begins, and the deletion expects no new commit, so only one of the two succeeds.
 */
async function expectNoDeletion(run: RunReader, path: string): Promise<readonly Expectation[]> {
  const earlier = await inspectCommitted(run, path);
  if (earlier === undefined) return [];
  const first = earlier.firstKey && (await findCurrent(run.context.kv, run.bucket, earlier.firstKey, run.call));
  const missing = earlier.missingFiles || (first && first.current?.record.isDeleteMarker !== false ? 1 : 0);
  if (missing === 0) return first ? stillCurrent(run.bucket, first) : [];
  const lack = `${run.urlOf(path)} lacks ${counted(missing, 'file')} of its earlier commit`;
  throw refusal(`${lack}. Roll back to an intact checkpoint; \`copyset checkpoint ls\` shows them`);
}

async function inspectCommitted(run: RunReader, path: string): Promise<Checkpoint | undefined> {
  const found = await run.findCommit(path);
  const checkpoint = found && (await run.inspect(found));
  return typeof checkpoint === 'object' ? checkpoint : undefined;
}

type Writing = {
  readonly key: string;
  readonly header: Header;
  readonly files: Files;
  readonly survey: Survey;
  readonly condition: WriteCondition;
  readonly expect?: readonly Expectation[];
};

/** Stores the commit, and rejects if the checkpoint has changed before or right after that. */
async function write(run: RunReader, writing: Writing, options: CommitOptions): Promise<Checkpoint> {
  const { key, header, survey, condition } = writing;
  const { fence, encryption, origin } = options;
  const path = `${run.folder}${header.checkpoint}`;
  const frameBytes = Buffer.byteLength(printHeader(header) + trailer + checksumsHeader + trailer);
  const declaredBytes = survey.checksumLines.reduce((sum, { length }) => sum + length, frameBytes + survey.listBytes);
  const buffers = contentOf(run, writing, () => hasChanged(run, path));
  const body = { buffers, declaredBytes, md5: undefined, seal: async () => ({ checksum: undefined }) };
  const metadata = { [checkpointField]: encodeURIComponent(header.checkpoint) };
  const object = { body, encryption, headers: { contentType: 'application/json', metadata } };
  const call = { ...run.call, origin, condition: { ...condition, ...(fence && { fence }) } };
  await putObject(run.context, { bucket: run.bucket.name, key }, object, call, writing.expect);
  const written = await inspectCommitted(run, path);
  if (written === undefined || written.change !== undefined) throw hasChanged(run, path);
  return written;
}

async function* contentOf(run: RunReader, writing: Writing, changed: () => Error): AsyncGenerator<PooledBuffer> {
  const { header, files, survey } = writing;
  const hash = startHash('sha256');
  let [text, index, listBytes] = [printHeader(header), 0, 0];
  for await (const file of files()) {
    const line = lineOf(run, file, index++);
    listBytes += Buffer.byteLength(line);
    if (listBytes > survey.listBytes) throw changed();
    hash.update(line);
    text += line;
    if (text.length < chunkCharacters) continue;
    yield { bytes: utf8(text), release: () => undefined };
    text = '';
  }
  if (hash.digest('hex') !== survey.digest) throw changed();
  text += trailer + checksumsHeader;
  for (const line of survey.checksumLines) {
    text += line;
    if (text.length < chunkCharacters) continue;
    yield { bytes: utf8(text), release: () => undefined };
    text = '';
  }
  yield { bytes: utf8(text + trailer), release: () => undefined };
}

function hasChanged(run: RunReader, path: string): CopysetError {
  return refusal(`${run.urlOf(path)} has changed during its commit. Commit it when all processes have finished saving`);
}

function compareSizes(header: Header, previous: Header): string {
  const sizeOf = ({ fileCount, bytes }: Header) => `${counted(fileCount, 'file')} with ${printBytes(bytes)}`;
  return `Step ${header.step} has ${sizeOf(header)}, but step ${previous.step} has ${sizeOf(previous)}`;
}

async function firstOf<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item;
  return undefined;
}

function refusal(message: string): CopysetError {
  return new CopysetError('request.invalid', message);
}
