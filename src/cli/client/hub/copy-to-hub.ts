/**
 * `copyset cp s3://… hf://…` publishes stored objects as one commit. It copies them into a folder of the repository,
 * which moves no data, and then asks the server to hash and commit that folder. See features/hub/publish.ts.
 */
import { eachBounded, mapBounded } from '../../../base/async/promises.ts';
import { hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { cmd } from '../../../base/shell.ts';
import { type CommandContext, type ExitCode, exitCodes } from '../../../clients/terminal/command.ts';
import type { Connection, TransferContext } from '../../../clients/transfer/transfer.ts';
import { findRepository, printName } from '../../../contracts/hub/browse.ts';
import { maxFiles } from '../../../contracts/hub/documents.ts';
import { type PublishProgress, type PublishResult, stagingPrefix } from '../../../contracts/hub/intake.ts';
import { type RepositoryPlace, repositoryPrefix } from '../../../contracts/hub/layout.ts';
import { connectS3 } from '../../common/connect-s3.ts';
import { parseLocation, printS3Location, refuseOverlap } from '../../common/s3-location.ts';
import { TransferProgress } from '../../common/transfer-progress.ts';
import type { Call } from '../options/table.ts';
import { copyWithinEndpoint } from '../transfer/copy-remote.ts';
import { contextOf, filterOf, type transferOptionNames } from '../transfer/run-transfers.ts';
import { connectHubOf, type HubConnection } from './connect-hub.ts';
import { onlyIncluded } from './hub-filter.ts';
import { type HubLocation, hubBucketOf, parseHubLocation, type publishOptionNames } from './hub-location.ts';
import {
  type Choice,
  type DescribedSource,
  describeSources,
  findSources,
  hasChanged,
  isGone,
  refuseChanged,
  refuseLostEncryption,
  refuseMixture,
  refuseUnfinished,
  requestsAtOnce,
  type Source,
} from './publish-sources.ts';
import { readerOf } from './stored-hub.ts';

type OwnName = 'versionId' | 'force' | 'dryRun' | 'exclude' | 'include';
type PublishCall = Call<(typeof transferOptionNames | typeof publishOptionNames)[number] | OwnName>;

/** The repository and the branch may not exist yet. `paths` are the files that the commit starts from. */
type Target = RepositoryPlace & {
  readonly branch: string;
  readonly exists: boolean;
  readonly hasBranch: boolean;
  readonly paths: ReadonlySet<string>;
};

/** In huggingface_hub, these words name a type. A copy must not create a model in a namespace of that name. */
const otherTypes = /^(?:spaces?|buckets?|model|dataset|kernel)\//;

export async function copyToHub(call: PublishCall, context: CommandContext): Promise<ExitCode> {
  const { options } = call;
  const to = parseHubLocation(call.args[1] ?? '');
  const choice = choiceOf(call, to);
  using client = await connectS3(call, context, { maxConnections: options.parallel + 2, usesBatches: true });
  await using hub = await connectHubOf(options.publishedBucket ?? hubBucketOf(context), call, context);
  const sources = await findSources(client, choice);
  if (sources.length > maxFiles)
    throw new CopysetError(
      'request.too_large',
      `a revision has at most ${maxFiles} files; pack small ones in archives`,
    );
  if (!options.force) await refuseUnfinished(client, choice);
  const target = await findTarget(client, hub, to, options.public);
  refuseMixture(choice, sources, target.paths);
  const described = await describeSources(client, choice, sources);
  if (!options.allowOtherEncryption) await refuseLostEncryption(client, hub.bucket, described);
  const folder = hex(systemRandom.bytes(8));
  const staging = { kind: 'remote', bucket: hub.bucket, key: stagingPrefix(target, folder) } as const;
  if (choice.recursive) refuseOverlap(choice.from, staging);
  const progress = new TransferProgress(context, systemClock);
  const repository = `hf://${printName(target)}`;
  const ends = ({ key, path, bytes }: Source, revision: string) => ({
    from: printS3Location({ ...choice.from, key }),
    to: `${repository}@${revision.replaceAll('/', '%2F')}/${path}`,
    bytes,
  });
  for (const source of sources) progress.expect(source);
  const visibility = target.isPrivate ? 'private' : 'public';
  const where = `${target.exists ? 'the' : 'the new'} ${visibility} repository ${repository} in bucket ${hub.bucket}`;
  if (options.dryRun) {
    for (const source of sources) progress.plan(ends(source, target.branch));
    progress.note(`would commit to ${where}`);
    progress.end(true);
    return exitCodes.ok;
  }
  if (!target.exists) await createRepository(hub, target);
  const [api, branch] = [`/api/${target.type}/${target.id}`, encodeURIComponent(target.branch)];
  const summary = options.message ?? `Publish ${printS3Location(choice.from)}`;
  const request = { folder, files: sources.length, summary, allowsOtherEncryption: options.allowOtherEncryption };
  let doneBytes = 0;
  const advance = ({ bytes }: PublishProgress): void => {
    progress.advance(bytes - doneBytes);
    doneBytes = bytes;
  };
  let result: Promise<PublishResult>;
  try {
    await stage(choice, described, staging, { ...contextOf(options, client, progress), onBytes: () => undefined });
    await refuseChanged(client, choice, sources);
    if (!target.hasBranch) await hub.send('POST', `${api}/branch/${branch}`, { json: {} }).catch(unlessExists);
    // The server removes the copies only if it has accepted this request.
    ({ result } = await hub.start<PublishProgress, PublishResult>(`${api}/publish/${branch}`, request, advance));
  } catch (error) {
    await unstage(client, sources, staging).catch(throwIfBug);
    throw error;
  }
  const { commit } = await result.finally(() => progress.clear());
  for (const source of sources)
    progress.finish(ends(source, commit), { bytes: source.bytes, resumedBytes: 0, etag: source.etag });
  advance({ bytes: sources.reduce((sum, { bytes }) => sum + bytes, 0) });
  const published = { repository: printName(target), branch: target.branch, commit, isPrivate: target.isPrivate };
  progress.clear();
  context.output.value(
    { state: 'committed', bucket: hub.bucket, ...published },
    () => `${target.branch} is at ${commit} in ${where}\n`,
  );
  progress.end();
  return exitCodes.ok;
}

function choiceOf({ args, options }: PublishCall, to: HubLocation): Choice {
  const refuse = (problem: string): never => {
    throw new CopysetError('request.invalid', problem);
  };
  const from = args[0]?.startsWith('hf://') ? undefined : parseLocation(args[0] ?? '');
  if (from?.kind !== 'remote') return refuse('only s3://BUCKET/KEY can be copied to hf://; `hf upload` sends files');
  if (!to.id.includes('/')) refuse(`the target needs a namespace, as in hf://NAMESPACE/${to.id}`);
  if (to.type === 'models' && otherTypes.test(to.id))
    refuse(`${args[1]} names no type of repository that Copyset has; use hf://[datasets/|kernels/]NAMESPACE/NAME`);
  if (options.versionId !== undefined)
    refuse('only current versions can be published; copy this version to another key first');
  const { recursive } = options;
  return { from, path: to.path, recursive, filter: filterOf({ recursive, ...onlyIncluded(options) }) };
}

/** The repository is looked up over S3, because the Hub API would make a mirror fetch a stranger's of that name. */
async function findTarget(client: Connection, hub: HubConnection, to: HubLocation, isPublic: boolean): Promise<Target> {
  const { type, id, revision: branch = 'main' } = to;
  const found = await findRepository(readerOf(client, hub.bucket), to);
  const headOf = (name: string) => found?.document.branches.find((each) => each.name === name)?.commit;
  if (found === undefined)
    return { type, id, isPrivate: !isPublic, branch, exists: false, hasBranch: branch === 'main', paths: new Set() };
  if (found.document.upstream !== undefined) {
    const advice = `take it over with ${cmd`copyset hub import ${printName(found)} --bucket ${hub.bucket}`}`;
    throw new CopysetError('conflict', `${printName(to)} is a mirror; choose another name, or ${advice}`);
  }
  if (isPublic && found.isPrivate) {
    const problem = `${printS3Location({ bucket: hub.bucket, key: repositoryPrefix(found) })} is private`;
    throw new CopysetError('conflict', `${problem}; leave out --public, which applies only to a new repository`);
  }
  const files = await hub.client.listFiles(found, headOf(branch) ?? 'main');
  const paths = new Set(files.map(({ path }) => path));
  return { ...found, branch, exists: true, hasBranch: headOf(branch) !== undefined, paths };
}

async function createRepository(hub: HubConnection, { type, id, isPrivate }: Target): Promise<void> {
  const [organization, name] = id.split('/');
  const json = { organization, name, type: type.slice(0, -1), private: isPrivate };
  await hub.send('POST', '/api/repos/create', { json }).catch(unlessExists);
}

/** Another command has been faster. */
function unlessExists(error: unknown): void {
  if (!isCopysetError(error, 'conflict')) throw error;
}

type Staging = { readonly bucket: string; readonly key: string };

async function stage(choice: Choice, sources: readonly DescribedSource[], to: Staging, context: TransferContext) {
  const copy = async ({ key, info, path }: DescribedSource): Promise<void> => {
    const source = { bucket: choice.from.bucket, key };
    try {
      await copyWithinEndpoint({ path: source, info }, { bucket: to.bucket, key: to.key + path }, context);
    } catch (error) {
      throw isGone(error) || isCopysetError(error, 'precondition_failed') ? hasChanged(source) : error;
    }
  };
  await eachBounded(sources, { atOnce: requestsAtOnce, maxBytes: requestsAtOnce, bytesOf: () => 1 }, copy);
}

/** The server removes whatever this misses after three days. */
async function unstage(client: Connection, sources: readonly Source[], { bucket, key }: Staging): Promise<void> {
  const pages = Map.groupBy(sources, (_, at) => Math.floor(at / 1000)).values();
  await mapBounded([...pages], 1, (page) =>
    client.deleteObjects(
      bucket,
      page.map(({ path }) => ({ key: key + path })),
    ),
  );
}
