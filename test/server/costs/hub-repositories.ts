/** The repositories that the cases of the Hub API use. */
import { hash, randomBytes } from 'node:crypto';
import { memoize } from '../../../src/base/collections/memoize.ts';
import { GiB } from '../../../src/base/units.ts';
import { maxFiles } from '../../../src/contracts/hub/documents.ts';
import { commitKey, hashMetadata, repositoryKey, revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { type Line, lines } from '../../features/hub/uploader.ts';
import { deepFolder, times } from '../../support/costly/inputs.ts';
import { maxDataBytes } from '../../support/costly/tenant.ts';
import { sized } from '../../support/size.ts';
import { newBucket, newName, type World } from './world.ts';

/** A change of a repository copies or deletes the record of each file. */
export const changedFiles = sized({ sample: 100, full: 18_000 });
/** This leaves room for the refs that the cases create. */
export const refCount = 990;
export const hugeHash = 'a'.repeat(64);
export const largestCommit = 'c'.repeat(40);

/** The first request to the Hub API loads its code, which happens only once and is not the cost of an operation. */
export const hubBucket = memoize(async (world: World) => {
  const path = await newBucket(world);
  await world.tenant.ask({ method: 'GET', path: `/_hf${path}/api/whoami-v2` });
  return path;
});

export async function askHub(world: World, method: string, path: string, body: string | Uint8Array = '') {
  return await world.tenant.ask({ method, path: `/_hf${await hubBucket(world)}${path}`, body });
}

export function listedPath(number: number): string {
  return `d/${String(number).padStart(6, '0')}/${'d/'.repeat(84)}f`;
}

export function refName(kind: string, number: number): string {
  return `${kind}${number}`.padEnd(200, 'x');
}

/**
 * Stores the largest documents over S3, as the repository `team/largest`. Of its files, only `real` has an object,
 * because the store would have to hash all of `huge`. Resolves with the hash of `real`.
 */
export const largestRepository = memoize(async (world: World) => {
  const bucket = await hubBucket(world);
  const put = (key: string, body: string | Buffer, headers = {}) =>
    world.tenant.ask({ method: 'PUT', path: `${bucket}/${key}`, body, headers });
  const place = { type: 'models', id: 'team/largest', isPrivate: false } as const;
  const content = randomBytes(maxDataBytes);
  const [sha256, oid] = [hash('sha256', content), 'b'.repeat(40)];
  const files = [
    ...times(maxFiles - 2, (at) => ({ path: listedPath(at), size: 1, oid, sha256: `${at}`.padStart(64, '0') })),
    { path: 'huge', size: 1000 * GiB, oid, sha256: hugeHash },
    { path: 'real', size: maxDataBytes, oid, sha256 },
  ];
  const common = { format: 1, createdAt: new Date().toISOString() };
  const refs = (kind: string) => times(refCount, (at) => ({ name: refName(kind, at), commit: largestCommit }));
  const branches = [{ name: 'main', commit: largestCommit }, ...refs('branch')];
  await put(`${revisionPrefix(place, largestCommit)}real`, content, { [`x-amz-meta-${hashMetadata}`]: sha256 });
  await put(commitKey(place, largestCommit), JSON.stringify({ ...common, id: largestCommit, title: 'Upload', files }));
  await put(repositoryKey(place), JSON.stringify({ ...common, branches, tags: refs('tag') }));
  return sha256;
});

export function commitBody(changes: readonly Line[]): string {
  const header = { key: 'header', value: { summary: 's'.repeat(10_000), description: 'd'.repeat(100_000) } };
  return [header, ...changes].map((line) => JSON.stringify(line)).join('\n');
}

export function deepFiles(): Line[] {
  return times(changedFiles, (at) => lines.file(`${deepFolder}${at}`.padEnd(900, 'f'), `${at}`));
}

/** Resolves with the id of a new repository that has one commit for each list of changes. */
export async function newRepository(world: World, ...commits: readonly (readonly Line[])[]): Promise<string> {
  const name = newName();
  await askHub(world, 'POST', '/api/repos/create', JSON.stringify({ organization: 'team', name }));
  for (const changes of commits)
    await askHub(world, 'POST', `/api/models/team/${name}/commit/main`, commitBody(changes));
  return `team/${name}`;
}
