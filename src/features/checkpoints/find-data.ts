/** Looks up a fork or a revision in this site's catalog. The caller has checked that the sender may read it. */
import type { CallOptions } from '../../base/async/abort.ts';
import { computeInSteps } from '../../base/async/steps.ts';
import { cmd } from '../../base/shell.ts';
import { byteSourceOf } from '../../base/streams/byte-source.ts';
import { copiesOf } from '../../base/streams/byte-stages.ts';
import type { DataQuery, DataSites, ForkQuery, FoundData, RevisionQuery } from '../../contracts/checkpoints/data.ts';
import { parseName } from '../../contracts/hub/browse.ts';
import {
  maxRepositoryBytes,
  parsingRepository,
  type RepositoryDocument,
  resolveRevision,
} from '../../contracts/hub/documents.ts';
import {
  commitKey,
  commitsPrefix,
  type RepositoryPlace,
  repositoryKey,
  repositoryPrefix,
  revisionPrefix,
} from '../../contracts/hub/layout.ts';
import { type BucketCall, findBucket } from '../../store/catalog/buckets.ts';
import { findCurrent } from '../../store/catalog/find-version.ts';
import { listKeys } from '../../store/catalog/listing.ts';
import { type BucketRecord, bucketCodec, bucketKey } from '../../store/catalog/records/bucket.ts';
import { isReplica, isReplicated, mayLackVersions, sitesOf } from '../../store/catalog/replicated.ts';
import { readRecord, type Scanned } from '../../store/catalog/stored.ts';
import type { Kv, Revision } from '../../store/kv/kv.ts';
import type { ObjectContext } from '../../store/object/context.ts';
import { getObject } from '../../store/object/objects.ts';
import { readDurability } from './describe.ts';
import { printable, RunReader } from './run-reader.ts';

/** See `CheckpointCalls.findData`. */
export async function findData(context: ObjectContext, query: DataQuery, options: BucketCall): Promise<FoundData> {
  const { signal, bucketIds } = options;
  const stored = await readRecord(context.kv, bucketCodec, bucketKey(query.bucket), { signal });
  // A hub may be in the run's bucket, which must still be the one for which the request was authorized.
  if (bucketIds?.has(query.bucket)) await findBucket(context.kv, query.bucket, options);
  if (!('repository' in query)) return await findFork(context.kv, stored, query, { signal });
  const found = stored && (await findRevision(new RunReader(context, stored.record, '', { signal }), query));
  if (found !== undefined) return found;
  const problem =
    `The hub in bucket ${query.bucket} has no revision ${printable(query.revision)} of ${query.repository} that ` +
    `this access key may read. ${cmd`copyset hub ls ${query.repository} --bucket ${query.bucket}`} shows what it has`;
  return { state: 'missing', problem };
}

async function findFork(
  kv: Kv,
  stored: Scanned<BucketRecord> | undefined,
  { bucket: name, prefix, forkId }: ForkQuery,
  call: CallOptions,
): Promise<FoundData> {
  const url = `s3://${name}`;
  const forkOf = (source: string, target: string) => cmd`copyset bucket fork ${source} ${target} --read-only`;
  if (stored === undefined) {
    const advice = `To create it, run ${forkOf('s3://BUCKET/FOLDER/', name)}`;
    return { state: 'missing', problem: `The home site of the run has no bucket ${name}. ${advice}` };
  }
  const { record: bucket, revision } = stored;
  const { fork } = bucket;
  const given = printable(`${url}/${prefix}`);
  if (fork?.isReadOnly !== true || fork.id !== (forkId ?? fork.id)) {
    const advice = `Freeze it with ${forkOf(given, 'NAME')}, train on that fork, and name s3://NAME`;
    return { state: 'replaced', problem: `${given} can change, so a checkpoint cannot name it as its data. ${advice}` };
  }
  // A read-only fork gets no object after the change of its record that has finished it.
  const found = { data: { url, forkId: fork.id }, sites: await findSites(kv, bucket, revision, call) };
  if (fork.atMs === undefined || bucket.restore !== undefined) {
    const problem = `The fork ${url} is still being filled, or is being removed. Wait until that has ended`;
    return { ...found, state: 'incomplete', problem };
  }
  const problem = fork.prefix.startsWith(prefix) ? undefined : `${given} is only a part of a fork. Name ${url}`;
  return { ...found, state: stateOf(bucket), problem };
}

async function findRevision(hub: RunReader, query: DataQuery & RevisionQuery): Promise<FoundData | undefined> {
  const { context, bucket, call } = hub;
  const repository = await findRepository(hub, query);
  if (repository === undefined) return undefined;
  const { place, document } = repository;
  const id = await resolveRevision(document, query.revision, async (digits) => {
    const keys = { prefix: commitsPrefix(place) + digits, delimiter: '', after: '', limit: 100 };
    const { versions } = await listKeys(context.kv, bucket, keys, call);
    return versions.map(({ key }) => key.slice(commitsPrefix(place).length, -'.json'.length));
  });
  const commit = id === undefined ? undefined : await findLiving(hub, commitKey(place, id));
  if (id === undefined || commit === undefined) return undefined;
  // A commit follows its files, and the repository's document publishes it. Only a mirror gets the files later.
  let revision = Math.max(commit.revision, repository.revision);
  if (query.wantsSites === true && document.upstream !== undefined)
    for await (const file of hub.files(revisionPrefix(place, id))) revision = Math.max(revision, file.revision);
  const data = { url: `hf://${query.repository}@${id}`, hub: bucket.name };
  const sites = await findSites(context.kv, bucket, revision, call);
  return { state: stateOf(bucket), data, sites, problem: problemOfRevision(repository, query, id) };
}

/**
 * A branch may have moved since the job read it, and only a tag keeps a commit from a prune or a squash. Nobody can tag
 * a commit in a mirror, but the mirror can fetch it again.
 */
function problemOfRevision({ place, document }: Repository, query: RevisionQuery, id: string): string | undefined {
  const { repository, revision } = query;
  const given = `hf://${repository}@${printable(revision)}`;
  const isMirror = document.upstream !== undefined;
  const tagging = (commit: string) =>
    cmd`hf repos tag create ${place.id} TAG --repo-type ${place.type.slice(0, -1)} --revision ${commit}`;
  if (document.branches.some(({ name }) => name === revision || `refs/heads/${name}` === revision)) {
    const advice = isMirror
      ? `Train on a commit, and name that. The branch is now at hf://${repository}@${id}`
      : `Run ${tagging(id)}, train on that tag, and name hf://${repository}@TAG`;
    return `${given} is a branch, which can move, so a checkpoint cannot name it as its data. ${advice}`;
  }
  if (isMirror || document.tags.some(({ commit }) => commit === id)) return undefined;
  return `${given} has no tag, so a prune or a squash would delete it. Run ${tagging(id)}, and commit again`;
}

type Repository = {
  readonly place: RepositoryPlace;
  readonly document: RepositoryDocument;
  readonly revision: Revision;
};

/** As in the Hub API, a private repository hides a public one of the same name. */
async function findRepository(hub: RunReader, query: RevisionQuery): Promise<Repository | undefined> {
  const name = parseName(query.repository);
  for (const place of name === undefined ? [] : [true, false].map((isPrivate) => ({ ...name, isPrivate }))) {
    const key = repositoryKey(place);
    if (!query.prefixes.includes(repositoryPrefix(place)) || (await findLiving(hub, key)) === undefined) continue;
    const document = await computeInSteps(parsingRepository(await readText(hub, key), key), hub.call);
    // The revision is read afterwards, so that it is not older than the text.
    const current = await findLiving(hub, key);
    if (current !== undefined && document.isDeleted !== true) return { place, document, revision: current.revision };
  }
  return undefined;
}

/** A document that is too large is cut, so it counts as damaged. */
async function readText({ context, bucket, call }: RunReader, key: string): Promise<string> {
  const range = { kind: 'from', first: 0, last: maxRepositoryBytes } as const;
  const { buffers } = await getObject(context, { bucket: bucket.name, key }, { ...call, range });
  const pieces = await Array.fromAsync(copiesOf(byteSourceOf(buffers)), ({ bytes }) => bytes);
  return Buffer.concat(pieces).toString();
}

async function findLiving({ context, bucket, call }: RunReader, key: string) {
  const { current } = await findCurrent(context.kv, bucket, key, call);
  return current?.record.isDeleteMarker === false ? current : undefined;
}

function stateOf(bucket: BucketRecord): 'present' | 'incomplete' {
  return mayLackVersions(bucket) || bucket.restore !== undefined ? 'incomplete' : 'present';
}

async function findSites(kv: Kv, bucket: BucketRecord, revision: Revision, call: CallOptions): Promise<DataSites> {
  // A fork that was made while a site did not answer gets that site later.
  const awaited = bucket.inheritedRoles === undefined ? [] : sitesOf(bucket.inheritedRoles);
  if (!isReplicated(bucket)) return { all: [], visible: awaited, durableIn: [] };
  const { sitesAt, absentSite } = await readDurability(kv, bucket, call);
  const all = sitesOf(bucket.sites);
  const durableIn = sitesAt(revision);
  // A replica hears only from the home.
  const isFollower = isReplica(bucket) && bucket.sites.writers === undefined;
  return { all, visible: isFollower ? durableIn : all.filter((site) => site !== absentSite), durableIn };
}
