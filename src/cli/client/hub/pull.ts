/**
 * `copyset hub pull` completes a revision in a mirror. A mirror fetches a whole file when a client asks for any byte of
 * it. It sends a byte when the fetch has come that far, and the last one when the file is verified and stored. So the
 * command asks for single bytes, which also tell it the progress.
 */
import { systemClock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { MiB } from '../../../base/units.ts';
import { parseRevision } from '../../../clients/hub/answers.ts';
import type { CommandContext, ExitCode } from '../../../clients/terminal/command.ts';
import type { Transfer } from '../../../clients/transfer/transfer.ts';
import { cutParts } from '../../../clients/transfer/uploaded-parts.ts';
import { type BucketReader, findRepository, presenceOf, printName, readCommit } from '../../../contracts/hub/browse.ts';
import { hashOf } from '../../../contracts/hub/documents.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';
import { connectS3 } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import type { Call } from '../options/table.ts';
import { nameFilter } from '../transfer/name-filter.ts';
import { runAll } from '../transfer/run-transfers.ts';
import { connectHub, type HubOptionName } from './connect-hub.ts';
import { onlyIncluded } from './hub-filter.ts';
import { parseRevisionName } from './hub-location.ts';
import { readerOf } from './stored-hub.ts';

type PullCall = Call<HubOptionName | 'exclude' | 'include' | 'dryRun' | 'parallel'>;

const stepBytes = 32 * MiB;

export async function pullRevision(call: PullCall, context: CommandContext): Promise<ExitCode> {
  const { type, revision = 'main', ...asked } = parseRevisionName(call.args[0] ?? '');
  await using hub = await connectHub(call, context);
  using client = await connectS3(call, context);
  const described = hub.get(`/api/${type}/${asked.id}/revision/${encodeURIComponent(revision)}`);
  const { id, commit } = parseRevision(await described.catch(withAdvice), asked.id);
  const name = { type, id };
  const stored = await storedPaths(readerOf(client, hub.bucket), name, commit);
  const filter = nameFilter(onlyIncluded(call.options));
  const files = (await hub.client.listFiles(name, commit)).filter(({ path }) => filter.includes(path));
  const progress = new TransferProgress(context, systemClock);
  const transfers = files.map((file): Transfer => {
    const path = `/${printName(name)}/resolve/${commit}/${file.path.split('/').map(encodeURIComponent).join('/')}`;
    const run = async () => {
      if (file.size === 0) await hub.get(path);
      for (const { from, to } of cutParts(file.size, stepBytes)) {
        await hub.get(path, { headers: { range: `bytes=${to - 1}-${to - 1}` } });
        progress.advance(to - from);
      }
      return { bytes: file.size, resumedBytes: 0, etag: hashOf(file) };
    };
    const ends = { from: `hf://${printName(name)}@${commit}/${file.path}`, to: `s3://${hub.bucket}` };
    return { ...ends, bytes: file.size, isUnchanged: async () => stored.has(file.path), run };
  });
  return await runAll(transfers, progress, call.options);
}

function withAdvice(error: unknown): never {
  if (!isCopysetError(error, 'not_found')) throw error;
  throw withHint(error, 'check the name; the server fetches only if it has hub-upstream, and only into its hub-bucket');
}

/** The result is empty if the key may not list the files, or if a replica does not have the commit yet. */
async function storedPaths(reader: BucketReader, name: RepositoryName, id: string): Promise<ReadonlySet<string>> {
  const repository = await findRepository(reader, name);
  const commit = repository && (await readCommit(reader, repository, id));
  if (repository === undefined || commit === undefined) return new Set();
  const missing = new Set((await presenceOf(reader, repository, commit)).missing ?? commit.files);
  return new Set(commit.files.filter((file) => !missing.has(file)).map(({ path }) => path));
}
