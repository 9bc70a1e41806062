/**
 * `copyset cp hf://…` copies files of one commit from huggingface.co, or from the hub in HF_ENDPOINT.
 *
 * A hub knows only the hash of a whole file, and the parts of an upload cannot be read back. So a file on its way to a
 * bucket is downloaded into the state directory, verified, and then uploaded. Both steps resume, and a wrong file never
 * becomes an object. The first failure ends such a copy, because a file that has failed keeps its space.
 */

import { hash } from 'node:crypto';
import { lstat, mkdir, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { Semaphore } from '../../../base/async/semaphore.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { spaceOf } from '../../../base/os/space.ts';
import { systemRandom } from '../../../base/random.ts';
import { refusalOf } from '../../../clients/hub/failure.ts';
import { HubClient } from '../../../clients/hub/hub-client.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import { Verifier } from '../../../clients/transfer/checksums.ts';
import type { Connection, Transfer, TransferContext } from '../../../clients/transfer/transfer.ts';
import { defaultStateDirectory } from '../../../clients/transfer/upload-states.ts';
import { printName } from '../../../contracts/hub/browse.ts';
import { type HubFile, hashOf } from '../../../contracts/hub/documents.ts';
import { hashMetadata } from '../../../contracts/hub/layout.ts';
import { tokenPrefix } from '../../../contracts/hub/tokens.ts';
import { connectS3 } from '../../common/connect-s3.ts';
import { toCommandError, withHint } from '../../common/report-error.ts';
import { parseTarget, prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import type { Call } from '../options/table.ts';
import { infoOf } from '../transfer/comparisons.ts';
import { downloadFile, type RemoteFile } from '../transfer/download.ts';
import { isDirectory, keyFor, lastName } from '../transfer/plan-transfers.ts';
import { runInOrder } from '../transfer/run-in-order.ts';
import { contextOf, filterOf, runAll, runOne, type transferOptionNames } from '../transfer/run-transfers.ts';
import { openSource } from '../transfer/source-file.ts';
import { pathBelow, TargetDirectory } from '../transfer/target-directory.ts';
import { uploadFile } from '../transfer/upload.ts';
import { onlyIncluded } from './hub-filter.ts';
import { type HubLocation, parseHubLocation } from './hub-location.ts';
import { noteWaits } from './note-waits.ts';

type CopyCall = Call<(typeof transferOptionNames)[number] | 'versionId' | 'force' | 'dryRun' | 'exclude' | 'include'>;

/** A file to copy. `name` is its path below the folder that the user has named. */
type Source = {
  readonly file: HubFile;
  readonly name: string;
  readonly url: string;
  readonly read: RemoteFile['read'];
};

/** The files in the state directory take at most this much, and half of its free space, unless one file is larger. */
const maxStagedBytes = 16 * 2 ** 30;

export async function copyFromHub(call: CopyCall, context: CommandContext): Promise<ExitCode> {
  const { args, options } = call;
  const { recursive, force } = options;
  if (options.versionId !== undefined)
    throw new CopysetError(
      'request.invalid',
      'a hub has no version ids; name a revision, as in hf://NAMESPACE/NAME@v1',
    );
  if (args[1] === '-') throw new CopysetError('request.invalid', 'the target must be s3://BUCKET/KEY or a local path');
  const [from, to] = [parseHubLocation(args[0] ?? ''), parseTarget(args[1] ?? '', recursive)];
  const filter = filterOf({ recursive, ...onlyIncluded(options) });
  await using cleanup = new AsyncDisposableStack();
  const hub = cleanup.adopt(clientOf(context), (client) => client.close());
  const all = await sourcesAt(hub, from, recursive).catch(withAdvice);
  const sources = all
    .toSorted((left, right) => (left.name < right.name ? -1 : 1))
    .filter(({ name }) => filter.includes(name));
  const progress = new TransferProgress(context, systemClock);
  let transfers: readonly Transfer[];
  let client: Connection | undefined;
  if (to.kind === 'local') {
    const isBelow = recursive || (await isDirectory(to.path));
    transfers = downloads(sources, { path: to.path, isBelow }, (bytes) => progress.advance(bytes));
  } else {
    client = cleanup.use(await connectS3(call, context, options.parallel + 2));
    transfers = await uploads(sources, to, { ...options, ...contextOf(options, client, progress) });
  }
  const chosen = force
    ? transfers.map((transfer) => ({ ...transfer, isUnchanged: undefined, isSame: transfer.isUnchanged }))
    : transfers;
  if (!recursive) return await runAll(chosen, progress, { ...options, isOnly: true });
  const canSend = (name: string) => sources.some((source) => source.name === name);
  const run = (transfer: Transfer) => runOne(transfer, progress, { ...options, isOnly: to.kind !== 'local' });
  for (const transfer of chosen) progress.expect(transfer);
  await runInOrder(chosen, { ...options, to, client, filter, canSend, run }).finally(() => progress.clear());
  progress.end(options.dryRun);
  return progress.failed === 0 ? exitCodes.ok : exitCodes.notMet;
}

function clientOf(context: CommandContext): HubClient {
  const { HF_ENDPOINT: endpoint, HF_TOKEN: token } = context.terminal.environment;
  // A token for this store must not reach huggingface.co.
  const isMisplaced = !endpoint && token?.startsWith(tokenPrefix);
  const access = { endpoint: endpoint || 'https://huggingface.co', token: isMisplaced ? undefined : token };
  return new HubClient({ ...access, clock: systemClock, random: systemRandom, onAttempt: noteWaits(context) });
}

function withAdvice(error: unknown): never {
  if (!(error instanceof CopysetError) || (refusalOf(error) === undefined && error.code !== 'hub.unreachable'))
    throw error;
  throw withHint(error, 'check the name, and the variables HF_ENDPOINT and HF_TOKEN');
}

async function sourcesAt(hub: HubClient, from: HubLocation, recursive: boolean): Promise<readonly Source[]> {
  const { id, commit } = await hub.describe(from, from.revision ?? 'main');
  const repository = { type: from.type, id };
  const urlOf = (path: string) => `hf://${printName(repository)}@${commit}/${path}`;
  const files = await hub.listFiles(repository, commit);
  const prefix = prefixBelow(from.path);
  const [single, below] = [
    files.filter(({ path }) => path === from.path),
    files.filter(({ path }) => path.startsWith(prefix)),
  ];
  if (single.length + below.length === 0)
    throw withHint(new CopysetError('not_found', `there are no files at ${urlOf(from.path)}`), 'check the path');
  const chosen = recursive ? below : single;
  if (chosen.length === 0) {
    const problem = recursive ? 'a single file; copy it without -r' : 'a folder; use -r';
    throw new CopysetError('request.invalid', `${urlOf(from.path)} is ${problem}`);
  }
  return chosen.map((file) => ({
    file,
    name: recursive ? file.path.slice(prefix.length) : lastName(file.path),
    url: urlOf(file.path),
    read: async (at, write) => {
      for await (const chunk of hub.download(repository, commit, file, { from: at })) await write(chunk);
    },
  }));
}

function downloads(
  sources: readonly Source[],
  to: { readonly path: string; readonly isBelow: boolean },
  onBytes: TransferContext['onBytes'],
): readonly Transfer[] {
  const directory = new TargetDirectory(to.path);
  return sources.map((source) => {
    const path = to.isBelow ? pathBelow(to.path, source.name) : to.path;
    return {
      from: source.url,
      to: path,
      name: source.name,
      bytes: source.file.size,
      ...(to.isBelow && { check: () => directory.allocate(source.name) }),
      isUnchanged: () => hasContent(path, source.file),
      run: () => directory.makeParents(path).then(() => download(source, path, onBytes)),
    };
  });
}

async function uploads(sources: readonly Source[], to: S3Location, context: TransferContext & CopyCall['options']) {
  const folder = join(context.stateDir ?? defaultStateDirectory(), 'from-hub');
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const { freeBytes } = spaceOf(await statfs(folder));
  const capacity = Math.min(maxStagedBytes, 1 + Math.floor(freeBytes / 2));
  const space = new Semaphore('space for files from a hub', capacity, context.parallel);
  let failure: CopysetError | undefined;
  const fail = (thrown: unknown): never => {
    const error = toCommandError(thrown);
    const isFull = error.code === 'disk.full' && error.details.status === undefined;
    failure ??= isFull ? withHint(error, `each file passes through ${folder}; name a larger --state-dir`) : error;
    throw failure;
  };
  return sources.map((source): Transfer => {
    const { file, name } = source;
    const target = { bucket: to.bucket, key: context.recursive ? prefixBelow(to.key) + name : keyFor(to.key, name) };
    const path = join(folder, hash('sha256', `${context.client.endpoint} ${printS3Location(target)}`));
    const isUnchanged = async () => {
      const info = await infoOf(target, context);
      return info?.bytes === file.size && info.headers.metadata?.[hashMetadata] === hashOf(file);
    };
    const copy = async () => {
      if (failure !== undefined) throw failure;
      const isStaged = await hasContent(path, file);
      if (isStaged) context.onBytes(file.size);
      const resumedBytes = isStaged ? file.size : (await download(source, path, context.onBytes)).resumedBytes;
      await using staged = await openSource(path);
      const headers = { metadata: { [hashMetadata]: hashOf(file) } };
      const outcome = await uploadFile(staged, target, { ...context, headers, mustWrite: true, onBytes: () => 0 });
      await rm(path);
      return { ...outcome, resumedBytes };
    };
    const run = () => space.use(Math.min(capacity, Math.max(1, file.size)), () => copy().catch(fail));
    return { from: source.url, to: printS3Location(target), name, bytes: file.size, isUnchanged, run };
  });
}

function download({ file, url, read }: Source, path: string, onBytes: TransferContext['onBytes']) {
  const describe = async () => ({ url, bytes: file.size, etag: hashOf(file), verifier: await verifierOf(file), read });
  return downloadFile(describe, path, { onBytes });
}

/** A small file has only the id of its Git blob, which is the SHA-1 of a header and the content. */
async function verifierOf(file: HubFile): Promise<Verifier> {
  const isBlob = file.sha256 === undefined;
  const verifier = new Verifier({ kind: isBlob ? 'sha1' : 'sha256', digest: Buffer.from(hashOf(file), 'hex') });
  if (isBlob) await verifier.add(utf8(`blob ${file.size}\0`));
  return verifier;
}

async function hasContent(path: string, file: HubFile): Promise<boolean> {
  // If `lstat` fails, the download reports what is wrong with the path.
  const found = await lstat(path).catch(() => undefined);
  if (!found?.isFile() || found.size !== file.size) return false;
  const verifier = await verifierOf(file);
  await using source = await openSource(path);
  for await (const piece of source.scan()) await verifier.add(piece);
  return verifier.matches();
}
