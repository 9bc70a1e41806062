/** Finds the checkpoints and the revisions of models that need the objects which a user is about to delete. */
import { mapBounded } from '../../../../src/base/async/promises.ts';
import { counted } from '../../../../src/base/text/counted.ts';
import { printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import { commitsFolder, markKey, parseCommitKey } from '../../../../src/contracts/checkpoints/commit-keys.ts';
import { foldersAround } from '../../../../src/contracts/checkpoints/last-files/names.ts';
import {
  type BucketReader,
  findPlaces,
  printName,
  readCommit,
  readRepository,
  refsTo,
} from '../../../../src/contracts/hub/browse.ts';
import { fileKey } from '../../../../src/contracts/hub/documents.ts';
import {
  commitKey,
  isCommitId,
  listKey,
  type RepositoryPlace,
  repositoryKey,
  repositoryPrefix,
} from '../../../../src/contracts/hub/layout.ts';
import { loadCheckpoints } from '../../../api/checkpoints.ts';
import { listObjects } from '../../../api/objects.ts';
import { readerOf } from '../../models/data.ts';
import { keyOf } from '../address.ts';

/** One object, or everything below a folder. */
export type Doomed = { readonly bucket: string; readonly key: string; readonly isFolder: boolean };

/** `texts` are full sentences. `isPartial` says that the search has reached a limit, or was denied somewhere. */
export type Dependents = { readonly texts: readonly string[]; readonly isPartial: boolean };

/** A dialog waits for the answer. */
const limits = { pages: 10, runs: 20, repositories: 20, commits: 20, atOnce: 4 };

/** With `versionId`, only that version is deleted. Checkpoints and revisions read only current versions. */
export async function findDependents(
  doomed: Doomed,
  versionId: string | undefined,
  signal: AbortSignal,
): Promise<Dependents> {
  if (versionId !== undefined && !(await isCurrent(doomed, versionId, signal))) return { texts: [], isPartial: false };
  let wasDenied = false;
  const reader = readerOf(doomed.bucket, signal, () => {
    wasDenied = true;
  });
  const [runs, places] = await Promise.all([findRuns(reader, doomed), findRepositories(reader, doomed)]);
  const parts = [
    ...(await mapBounded(runs.found.slice(0, limits.runs), limits.atOnce, (run) => inRun(doomed, run, signal))),
    ...(await mapBounded(places.slice(0, limits.repositories), limits.atOnce, (each) => inHub(reader, doomed, each))),
  ];
  const isCut = runs.isPartial || runs.found.length > limits.runs || places.length > limits.repositories;
  const isPartial = isCut || wasDenied || parts.some((part) => part.isPartial);
  return { texts: parts.flatMap(({ texts }) => texts), isPartial };
}

async function isCurrent({ bucket, key }: Doomed, versionId: string, signal: AbortSignal): Promise<boolean> {
  const [newest] = (await listObjects({ bucket, prefix: key, withVersions: true, limit: 1 }, signal)).objects;
  return newest?.versionId === versionId && !newest.isDeleteMarker;
}

function covers({ key, isFolder }: Doomed, other: string): boolean {
  return isFolder ? other.startsWith(key) : other === key;
}

/** Finds the folders with commits around the key and below it. */
async function findRuns(reader: BucketReader, { key, isFolder }: Doomed) {
  const runs = new Set<string>();
  const search = async (prefix: string, maxPages: number) => {
    let pages = 0;
    for await (const { objects } of reader.list(prefix, true)) {
      if (++pages > maxPages) return false;
      for (const commit of objects.flatMap((object) => parseCommitKey(object.key) ?? [])) runs.add(commit.run);
    }
    return true;
  };
  await mapBounded(foldersAround(key.replace(/\/$/, '')), limits.atOnce, (run) => search(run + commitsFolder, 1));
  const isWhole = !isFolder || (await search(key, limits.pages));
  return { found: [...runs], isPartial: !isWhole };
}

async function inRun(doomed: Doomed, run: string, signal: AbortSignal): Promise<Dependents> {
  const { runs, checkpoints, next } = await loadCheckpoints(doomed.bucket, run, signal);
  const latest = runs.find(({ url }) => keyOf(url) === run)?.latest;
  const resumesFrom = latest?.outcome === 'found' ? latest.checkpoint.url : undefined;
  const own = checkpoints.filter((each) => keyOf(each.run) === run);
  const texts = own.flatMap(({ url, step, isTagged }) => {
    const path = keyOf(url);
    const name = `checkpoint ${printLine(path)} (step ${printCount(step)})`;
    const isHit = covers(doomed, path) || (path.endsWith('/') && doomed.key.startsWith(path));
    return [
      isHit && url === resumesFrom && `A job would resume from the ${name}. It could no longer do that.`,
      isTagged && (isHit || covers(doomed, markKey(path))) && `The ${name} is marked to be kept.`,
    ].filter((text) => text !== false);
  });
  const commits = run + commitsFolder;
  const hitsCommits = !covers(doomed, run) && (covers(doomed, commits) || doomed.key.startsWith(commits));
  const record = `Jobs find the checkpoints of the run ${printLine(run || '/')} through these commits.`;
  return { texts: hitsCommits ? [record, ...texts] : texts, isPartial: next !== undefined };
}

/** Stops one beyond the limit, which shows that there are more. */
async function findRepositories(reader: BucketReader, { key, isFolder }: Doomed): Promise<RepositoryPlace[]> {
  const places: RepositoryPlace[] = [];
  for await (const place of findPlaces(reader, key)) {
    if (!isFolder && !key.startsWith(repositoryPrefix(place))) break;
    if (places.push(place) > limits.repositories) break;
  }
  return places;
}

async function inHub(reader: BucketReader, doomed: Doomed, place: RepositoryPlace): Promise<Dependents> {
  const repository = await readRepository(reader, place);
  if (repository === undefined) return { texts: [], isPartial: false };
  const { document } = repository;
  const name = printName(place);
  const effect =
    document.upstream === undefined ? 'Its downloads would fail.' : 'The mirror would have to fetch again.';
  if (covers(doomed, repositoryKey(place)))
    return { texts: [`The repository ${name} is stored here. ${effect}`], isPartial: false };
  // A revision without a branch or a tag can still be loaded by its id, which the keys of its files contain.
  const named = doomed.key.slice(repositoryPrefix(place).length).split(/[/.]/).filter(isCommitId);
  const ids = [...new Set([...named, ...[...document.branches, ...document.tags].map(({ commit }) => commit)])];
  const texts: string[] = [];
  for (const id of ids.slice(0, limits.commits)) {
    const commit = await readCommit(reader, place, id);
    if (commit === undefined) continue;
    const files = commit.files.filter((file) => covers(doomed, fileKey(place, commit, file)));
    const records = [commitKey(place, id), ...(commit.lists ?? []).map(({ folder }) => listKey(place, folder))];
    if (files.length === 0 && !records.some((key) => covers(doomed, key))) continue;
    const revision = printLine(refsTo(document, id).join(', ')) || id.slice(0, 8);
    const what = files.length === 0 ? 'this record of its files' : `${counted(files.length, 'file')} here`;
    texts.push(`The revision ${revision} of ${name} needs ${what}. ${effect}`);
  }
  return { texts, isPartial: ids.length > limits.commits };
}
