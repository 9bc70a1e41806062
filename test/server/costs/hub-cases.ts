/** The routes of the Hub API. Several routes can have one name, so a case names the method and the path. */
import { randomBytes } from 'node:crypto';
import { expect } from 'vitest';
import { defaultS3Limits } from '../../../src/api/s3/limits.ts';
import { GiB, KiB, MiB } from '../../../src/base/units.ts';
import { maxFiles } from '../../../src/contracts/hub/documents.ts';
import { stagingPrefix } from '../../../src/contracts/hub/intake.ts';
import { type RepositoryType, repositoryKey } from '../../../src/contracts/hub/layout.ts';
import { findRoute } from '../../../src/features/hub/routes.ts';
import { type Line, lines, manyFiles, pointerOf } from '../../features/hub/uploader.ts';
import { fileOf, shardOf, xorbOf } from '../../features/hub/xet/messages.ts';
import { askMany, deepFolder, pageEntries, times } from '../../support/costly/inputs.ts';
import { maxDataBytes } from '../../support/costly/tenant.ts';
import { type Case, type Exchange, prepareExchange } from './case.ts';
import {
  askHub,
  changedFiles,
  commitBody,
  deepFiles,
  hubBucket,
  hugeHash,
  largestRepository,
  listedPath,
  newRepository,
  refCount,
  refName,
} from './hub-repositories.ts';
import { mirrorBucket, newName, type World } from './world.ts';

type Details = Partial<Exchange> & { readonly params?: Readonly<Record<string, string>>; readonly bucket?: string };

const usualParams = {
  type: 'models',
  id: 'team/largest',
  repo: 'team/largest',
  name: 'team--largest',
  revision: 'main',
};

function hubCase(operation: string, describe?: (world: World) => Details | Promise<Details>, variant?: string): Case {
  const [method = '', pattern = ''] = operation.split(' ');
  const prepare = async (world: World) => {
    await largestRepository(world);
    const details = await describe?.(world);
    const params: Details['params'] = { ...usualParams, ...details?.params };
    const path = pattern.replace(/:(\w+)\??/g, (_, name: string) => params[name] ?? '');
    const { route } = findRoute(method, path);
    expect(route.path).toBe(pattern);
    return await prepareExchange(world, route.name, {
      ...details,
      method,
      path: `/_hf${details?.bucket ?? (await hubBucket(world))}${path}`,
    });
  };
  return { operation, variant, prepare };
}

function largestJson(value: object, bytes = defaultS3Limits.maxDocumentBytes) {
  return { headers: { 'content-type': 'application/json' }, body: JSON.stringify(value).padEnd(bytes) };
}

const repository = '/api/:type/:id';
const allFiles = (): Details => ({ query: { blobs: 'true' }, contains: ['"rfilename"', maxFiles] });
const realFile = { params: { path: 'real' } };

const readCases = [
  hubCase(`GET ${repository}/commits/:revision`, () => ({ contains: ['"title"', 1] })),
  hubCase(`GET ${repository}`, allFiles),
  hubCase(`GET ${repository}/revision/:revision`, allFiles),
  hubCase(`GET ${repository}/tree/:revision/:path?`, () => ({
    query: { recursive: 'true', expand: 'true' },
    contains: ['"path"', pageEntries],
  })),
  hubCase(`GET ${repository}/tree/:revision/:path?`, () => ({ contains: ['"real"', 1] }), 'that passes all files'),
  hubCase(`POST ${repository}/paths-info/:revision`, () => ({
    ...largestJson({ paths: times(pageEntries, listedPath), expand: true }),
    contains: ['"path"', pageEntries],
  })),
  hubCase(`GET ${repository}/refs`, () => ({ contains: ['"ref"', 2 * refCount] })),
  hubCase(`GET ${repository}/auth-check`),
  hubCase(`GET ${repository}/auth-check/write`),
  hubCase('GET /api/whoami-v2'),
  hubCase('GET /:repo/resolve/:revision/:path', () => ({ ...realFile, minBytes: maxDataBytes })),
  hubCase('HEAD /:repo/resolve/:revision/:path', () => realFile),
  hubCase('GET /:repo/raw/:revision/:path', () => realFile),
  hubCase('HEAD /:repo/raw/:revision/:path', () => realFile),
  hubCase(`GET ${repository}/xet-read-token/:revision`),
  hubCase('GET /xet/read/:type/:name/:revision/v1/reconstructions/:hash', () => ({
    params: { hash: hugeHash },
    headers: { range: `bytes=-${128 * GiB}` },
    contains: ['"url"', 2048],
  })),
  hubCase('GET /xet/read/:type/:name/:revision/xorbs/:hash/:number', async (world) => ({
    params: { hash: await largestRepository(world), number: '0' },
    minBytes: maxDataBytes,
  })),
  hubCase('GET /api/:type', async (world) => {
    await storeRepositories(world, 'datasets', 101);
    return {
      params: { type: 'datasets' },
      query: { search: times(32, () => 'r').join(' ') },
      contains: ['"_id"', 100],
    };
  }),
  hubCase('GET /api/organizations/:namespace/overview', async (world) => {
    await storeRepositories(world, 'kernels', 200);
    return { params: { namespace: 'many' } };
  }),
  hubCase('POST /api/validate-yaml', () => largestJson({})),
  hubCase(`POST ${repository}/discussions`, () => ({ status: 400 })),
];

async function storeRepositories(world: World, type: RepositoryType, count: number): Promise<void> {
  const bucket = await hubBucket(world);
  const body = JSON.stringify({ format: 1, createdAt: new Date(), branches: [], tags: [], isTrustedPublisher: true });
  const keyOf = (at: number) => repositoryKey({ type, id: `many/${`${at}`.padEnd(96, 'r')}`, isPrivate: false });
  await askMany(world.tenant, count, (at) => ({ method: 'PUT', path: `${bucket}/${keyOf(at)}`, body }));
}

/** Describes a request to a new repository with two commits of many files. */
function withHistory(value: object) {
  return async (world: World) => {
    const id = await newRepository(world, deepFiles(), [lines.file('more', '')]);
    return { params: { id, name: 'main' }, ...largestJson(value) };
  };
}

function committing(changes: () => Line[]) {
  return async (world: World): Promise<Details> => ({
    params: { id: await newRepository(world) },
    body: commitBody(changes()),
    contains: ['"commitOid"', 1],
  });
}

/** Describes a request to publish a folder with many small files, and with one large file. */
async function manyCopies(world: World): Promise<Details> {
  const [id, folder] = [await newRepository(world), 'f'.repeat(16)];
  const prefix = `${await hubBucket(world)}/${stagingPrefix({ type: 'models', id, isPrivate: false }, folder)}`;
  const pathOf = (at: number) => prefix + `${deepFolder}${at}`.padEnd(900, 'f');
  await askMany(world.tenant, changedFiles, (at) => ({ method: 'PUT', path: pathOf(at), body: `${at}` }));
  await world.tenant.ask({ method: 'PUT', path: `${prefix}large`, body: randomBytes(maxDataBytes) });
  const request = { folder, files: changedFiles + 1, summary: 's'.repeat(10_000) };
  return { params: { id }, ...largestJson(request, 64 * KiB), contains: ['"commit"', 1] };
}

async function manyUpstreamFiles({ upstream }: World): Promise<Details> {
  const id = `team/${newName()}`;
  await upstream.add(id, Object.fromEntries(times(changedFiles, (at) => [listedPath(at), `${at % 50}`])));
  return { bucket: `/${mirrorBucket}`, params: { id }, ...largestJson({}, KiB), contains: ['"imported"', 1] };
}

const changeCases = [
  hubCase(`POST ${repository}/publish/:revision`, manyCopies),
  hubCase(`POST ${repository}/import`, manyUpstreamFiles),
  hubCase(`POST ${repository}/branch/:name`, () => ({ params: { name: refName('new', 0) }, ...largestJson({}) })),
  hubCase(`DELETE ${repository}/branch/:name`, () => ({ params: { name: refName('branch', 0) } })),
  hubCase(`POST ${repository}/tag/:name`, () => ({
    params: { name: 'main' },
    ...largestJson({ tag: refName('new', 1) }),
  })),
  hubCase(`DELETE ${repository}/tag/:name`, () => ({ params: { name: refName('tag', 0) } })),
  hubCase(`POST ${repository}/preupload/:revision`, () => {
    const files = times(pageEntries, (at) => ({
      path: `new/${at}`.padEnd(900, 'f'),
      size: 2,
      sample: 'x'.repeat(3000),
    }));
    const gitIgnore = times(100, (at) => `*.${at}`).join('\n');
    return { ...largestJson({ files, gitIgnore }), contains: ['"uploadMode"', pageEntries] };
  }),
  hubCase('POST /api/repos/create', () => largestJson({ organization: 'team', name: newName() }, 8 * KiB)),
  hubCase(`POST ${repository}/commit/:revision`, committing(deepFiles), 'with many files'),
  hubCase(
    `POST ${repository}/commit/:revision`,
    committing(() => times(4, (at) => lines.file(`${at}`, randomBytes(5 * MiB).toString('hex')))),
    'with the longest lines',
  ),
  hubCase(`POST ${repository}/fill-prefix/:revision`, async (world) => ({
    params: { id: await newRepository(world, deepFiles(), manyFiles) },
    contains: ['"prefix"', 1],
  })),
  hubCase(`POST ${repository}/super-squash/:name`, withHistory({ message: 'm'.repeat(10_000) })),
  hubCase(`POST ${repository}/prune`, withHistory({ keep: 0 })),
  hubCase(`PUT ${repository}/settings`, withHistory({ private: true })),
  hubCase('POST /api/repos/move', async (world) =>
    largestJson({ fromRepo: await newRepository(world, deepFiles()), toRepo: `team/${newName()}` }, 8 * KiB),
  ),
  hubCase('DELETE /api/repos/delete', async (world) => {
    const [organization, name] = (await newRepository(world, deepFiles())).split('/');
    return largestJson({ organization, name }, 8 * KiB);
  }),
];

const lfsFile = `${repository}/lfs/:sha256/:size`;

function lfsBatch(objects: readonly object[]) {
  return { operation: 'upload', transfers: ['multipart'], objects };
}

function largestLfsFile() {
  const body = randomBytes(maxDataBytes);
  const pointer = pointerOf(body);
  return { params: { sha256: pointer.oid, size: String(pointer.size) }, body };
}

const xetSession = '/xet/write/:type/:name/:session';

/** The xorb has the most chunks and the most bytes. */
async function beginXet(world: World) {
  const reply = await askHub(world, 'GET', '/api/models/team/largest/xet-write-token/main');
  const path = new URL((JSON.parse(reply) as { casUrl: string }).casUrl).pathname;
  const xorb = xorbOf(...times(8192, () => randomBytes(8 * KiB - 8)));
  return { path, xorb, params: { session: path.split('/').at(-1) ?? '', hash: xorb.name }, body: xorb.body };
}

async function largestShard(world: World): Promise<Details> {
  const { path, xorb, params, body } = await beginXet(world);
  await world.tenant.ask({ method: 'POST', path: `${path}/v1/xorbs/default/${xorb.name}`, body });
  const small = times(Math.min(changedFiles, 4096), (at) => fileOf(xorb.term(at, at + 1)));
  const xorbs = [xorb.name, ...times(99_999, (at) => `${at}`.padStart(64, '0'))];
  return { params, body: shardOf([fileOf(xorb.term(4096)), ...small], xorbs, 12), contains: ['"result"', 1] };
}

/** Each link of the reply repeats the host. */
function largestBatch(hostLength: number): Details {
  const objects = times(pageEntries, (at) => ({ oid: `${at}`.padStart(64, 'e'), size: 2 ** 40 }));
  return { ...largestJson(lfsBatch(objects)), headers: { host: 'h'.repeat(hostLength) } };
}

const postBatch = 'POST /:repo.git/info/lfs/objects/batch';

const uploadCases = [
  hubCase(postBatch, () => ({ ...largestBatch(260), contains: ['?token=', pageEntries] })),
  hubCase(
    postBatch,
    () => ({ ...largestBatch(4000), status: 400, contains: ['Host header', 1] }),
    'with a longer host',
  ),
  hubCase(`PUT ${lfsFile}`, largestLfsFile),
  hubCase(`GET ${repository}/xet-write-token/:revision`),
  hubCase(`POST ${xetSession}/v1/xorbs/default/:hash`, beginXet),
  hubCase(`POST ${xetSession}/v1/shards`, largestShard),
  hubCase(`POST ${xetSession}/v2/shards`, largestShard),
];

export const hubCases: readonly Case[] = [...readCases, ...uploadCases, ...changeCases];
