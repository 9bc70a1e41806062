/**
 * The data of checkpoints lies in other buckets, whose policies a request has not been checked against. So the store is
 * asked only about data that the sender may list and read, and all other data gets one answer, even if it is missing.
 */
import { isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import type {
  CheckpointInfo,
  CheckpointPage,
  CheckpointProgress,
  LatestCheckpoint,
} from '../../../contracts/checkpoints/contract.ts';
import {
  type DataInfo,
  type DataProgress,
  type DataQuery,
  dataStates,
  type FoundData,
} from '../../../contracts/checkpoints/data.ts';
import { maxData, type NamedData } from '../../../contracts/checkpoints/provenance.ts';
import { parseName, printName } from '../../../contracts/hub/browse.ts';
import { repositoryKey, repositoryPrefix } from '../../../contracts/hub/layout.ts';
import { checkBucketName, checkKey } from '../../../contracts/s3/names.ts';
import { s3Error } from '../errors.ts';
import type { ScopedPermission } from '../existing-tags.ts';
import type { Call } from '../operation.ts';
import type { BucketTarget } from '../request.ts';

type Request = Call<BucketTarget>;

/** A reply checks this many different forks and revisions. */
const maxLookups = 256;

/** Returns what a commit records for these URLs. Rejects unless each names data that can never change. */
export async function resolveData(call: Request, urls: readonly string[], hub: string): Promise<NamedData[]> {
  if (urls.length > maxData)
    throw s3Error('InvalidRequest', `A checkpoint names at most ${maxData} forks or revisions`);
  const named = new Map<string, NamedData>();
  for (const url of urls) {
    checkKey(url);
    if (url.startsWith('hf://')) checkBucketName(hub);
    const found = await lookUp(call, { url, hub });
    if (found === undefined) {
      const need = url.startsWith('hf://')
        ? `s3:GetObject for it in bucket ${hub}`
        : 's3:ListBucket and s3:GetObject for the whole bucket';
      throw s3Error('AccessDenied', `A checkpoint can name ${url} only if the access key has ${need}`);
    }
    if (!('data' in found) || found.problem !== undefined) throw s3Error('InvalidRequest', found.problem);
    // The sender's site may have another bucket of that name.
    if (call.fromSite !== undefined && !found.sites.all.includes(call.fromSite)) {
      const problem = `${url} is in the run's home site ${call.ownSite}, and not replicated to site ${call.fromSite}`;
      throw s3Error('InvalidRequest', `${problem}. Replicate it, or send the commit to the home`);
    }
    named.set(found.data.url, found.data);
  }
  return [...named.values()];
}

type Wanted = Pick<NamedData, 'url'> & { readonly hub?: string | undefined; readonly forkId?: string | undefined };

/** Resolves with undefined if the sender may not read the data. Rejects with `InvalidRequest` if `url` names none. */
async function lookUp(call: Request, wanted: Wanted, wantsSites = false): Promise<FoundData | undefined> {
  const allowedQuery = () => (wanted.url.startsWith('hf://') ? revisionQuery(call, wanted) : forkQuery(call, wanted));
  const query = await allowedQuery();
  if (query === undefined) return undefined;
  const { requester, signal } = call;
  const found = await call.checkpoints().findData({ ...query, wantsSites }, { requester, signal });
  // The call may have waited, and meanwhile another tenant may have created a bucket of that name.
  return JSON.stringify(await allowedQuery()) === JSON.stringify(query) ? found : undefined;
}

async function forkQuery(call: Request, { url, forkId }: Wanted): Promise<DataQuery | undefined> {
  const [, bucket, prefix = ''] = /^s3:\/\/([\w.-]{1,80})(?:\/(.*))?$/s.exec(url) ?? [];
  if (bucket === undefined) throw noData(url);
  // A commit records the bucket without the prefix, so a key for only that prefix could never check its data again.
  const listing = { action: 's3:ListBucket', resource: { bucket }, values: { 's3:prefix': '' } } as const;
  const allowed = await call.mayElsewhere([listing, reading(bucket, '*')]);
  return allowed.includes(false) ? undefined : { bucket, prefix, forkId };
}

async function revisionQuery(call: Request, { url, hub: bucket = '' }: Wanted): Promise<DataQuery | undefined> {
  const [, repository = '', revision] = /^hf:\/\/([^@]*)@(.+)$/s.exec(url) ?? [];
  const name = parseName(repository) ?? parseName(repository.replace(/^models\//, ''));
  if (name === undefined || revision === undefined) throw noData(url);
  const prefixes: string[] = [];
  for (const isPrivate of [true, false]) {
    const prefix = repositoryPrefix({ ...name, isPrivate });
    const keys = [repositoryKey({ ...name, isPrivate }), `${prefix}*`];
    if (!(await call.mayElsewhere(keys.map((key) => reading(bucket, key)))).includes(false)) prefixes.push(prefix);
  }
  const query = { bucket, repository: printName(name), revision: revision.replaceAll(/%2F/gi, '/'), prefixes };
  return prefixes.length === 0 ? undefined : query;
}

/** A key that ends with `*` stands for all keys with that prefix, because only a wildcard in a policy matches it. */
function reading(bucket: string, key: string): ScopedPermission {
  return { action: 's3:GetObject', resource: { bucket, key }, values: {}, needsPolicy: true };
}

function noData(url: string): Error {
  return s3Error(
    'InvalidRequest',
    `${JSON.stringify(url)} is neither a fork, s3://NAME, nor a revision, hf://[datasets/]NAMESPACE/NAME@TAG. ` +
      'To freeze a folder, run `copyset bucket fork s3://BUCKET/FOLDER/ NAME --read-only`',
  );
}

/** Adds the states of data to the replies of one request. */
export class DataStates {
  readonly #call: Request;
  readonly #found = new Map<string, FoundData | undefined>();

  constructor(call: Request) {
    this.#call = call;
  }

  async inCheckpoint<T extends CheckpointInfo>(checkpoint: T): Promise<T> {
    if (checkpoint.data === undefined) return checkpoint;
    const data: DataInfo[] = [];
    for (const each of checkpoint.data) data.push({ ...each, state: (await this.#find(each))?.state ?? 'unknown' });
    return { ...checkpoint, data };
  }

  async inLatest(latest: LatestCheckpoint): Promise<LatestCheckpoint> {
    if (latest.outcome !== 'found') return latest;
    const checkpoint = await this.inCheckpoint(latest.checkpoint);
    const lost = (checkpoint.data ?? []).filter(({ state }) => state === 'missing' || state === 'replaced');
    const warnings = lost.map(({ url, state }) => `The data of step ${checkpoint.step}, ${url}, ${dataStates[state]}.`);
    return { ...latest, checkpoint, warnings: [...latest.warnings, ...warnings] };
  }

  async inPage(page: CheckpointPage): Promise<CheckpointPage> {
    const [runs, checkpoints] = [[...page.runs], [...page.checkpoints]];
    for (const [at, run] of runs.entries()) runs[at] = { ...run, latest: await this.inLatest(run.latest) };
    for (const [at, checkpoint] of checkpoints.entries()) checkpoints[at] = await this.inCheckpoint(checkpoint);
    return { ...page, runs, checkpoints };
  }

  async inProgress(progress: CheckpointProgress): Promise<CheckpointProgress> {
    const { checkpoint } = progress;
    if (checkpoint?.data === undefined) return progress;
    const withData = await this.#progressOf(checkpoint);
    return { ...progress, checkpoint: await this.inCheckpoint(checkpoint), withData };
  }

  async #progressOf(checkpoint: CheckpointInfo): Promise<DataProgress> {
    const { store, target, signal } = this.#call;
    const { sites: ofRun = [], ownSite } = await store.headBucket(target.bucket, { signal });
    let [possible, durableIn, isComplete] = [ofRun, checkpoint.durableIn, true];
    let problem: string | undefined;
    for (const data of checkpoint.data ?? []) {
      const found = await this.#find(data, true);
      if (found === undefined || !('sites' in found)) {
        const advice = found
          ? 'Bring it back, or commit the checkpoint again with other data'
          : 'Use one that may read it';
        problem = `names the data ${data.url}, which ${dataStates[found?.state ?? 'unknown']}. ${advice}`;
        return { durableIn: [], durableCount: 0, maxCount: 0, problem };
      }
      const { all, visible } = found.sites;
      const among = (sites: readonly string[]) => (site: string) => site === ownSite || sites.includes(site);
      const lacking = possible.filter((site) => !among(visible)(site));
      if (lacking.length > 0) problem = explainLack(data, { lacking, ofData: all, ofRun });
      possible = possible.filter(among(visible));
      durableIn = durableIn.filter(among(found.sites.durableIn));
      isComplete &&= found.state === 'present';
    }
    const durableCount = isComplete ? Math.max(1, durableIn.length) : 0;
    return { durableIn, durableCount, maxCount: Math.max(1, possible.length), problem };
  }

  async #find({ url, forkId, hub }: NamedData, wantsSites = false): Promise<FoundData | undefined> {
    const id = `${url} ${forkId ?? hub}`;
    if (this.#found.has(id) || this.#found.size === maxLookups) return this.#found.get(id);
    const found = await lookUp(this.#call, { url, forkId, hub }, wantsSites).catch((error: unknown) => {
      // An unreadable repository must not keep a job from resuming, but a wait should outlast an outage.
      if (isCopysetError(error, 'format.damaged', 'request.invalid')) return undefined;
      if (!wantsSites && isCopysetError(error, 'block.unavailable', 'key.unavailable')) return undefined;
      throw error;
    });
    this.#found.set(id, found);
    return found;
  }
}

function explainLack(
  { url, hub }: NamedData,
  { lacking, ofData, ofRun }: Readonly<Record<'lacking' | 'ofData' | 'ofRun', readonly string[]>>,
): string {
  const bucket = hub ?? url.slice('s3://'.length);
  const sites = `${lacking.length === 1 ? 'site' : 'sites'} ${lacking.join(', ')}`;
  if (lacking.every((site) => ofData.includes(site)))
    return (
      `names the data ${url}, of which ${sites} does not report to the run's home. Give bucket ${bucket} the same ` +
      'home as the run, bring back a site that has failed, or wait for fewer sites'
    );
  const command = cmd`copyset bucket replicate ${bucket} --sites ${[...new Set([...ofData, ...ofRun])].join()}`;
  return `names the data ${url}, which is not replicated to ${sites}. Run ${command}, or wait for fewer sites`;
}
