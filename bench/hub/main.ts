/**
 * Downloads the same files through the Hub API and over S3: `npm run bench -- hub [--repeats N] [--largest GIB]
 * [--write]`. docs/benchmarks.md describes the setting.
 */
import { createCipheriv, createHash, hash } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { S3 } from '@aws-sdk/client-s3';
import { GiB, MiB } from '../../src/base/units.ts';
import type { Commit, HubFile, RepositoryDocument } from '../../src/clients/hub/format/documents.ts';
import { commitKey, hashMetadata, repositoryKey, revisionPrefix } from '../../src/clients/hub/format/layout.ts';
import { makeToken } from '../../src/clients/hub/format/tokens.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { optionsOrExit, wholeNumber } from '../command-line.ts';
import { bucket, type HttpEndpoint } from '../load/endpoint.ts';
import { writePlan } from '../load/plan.ts';
import { loadProgram, runPlan } from '../load/program.ts';
import { headOf, hostOf, region, signedHead } from '../load/signed-head.ts';
import { loadText, machine } from '../machine.ts';
import { cacheFolder } from '../peers/packages.ts';
import { usageOf } from '../process-usage.ts';
import { writeResult } from '../results-file.ts';
import { loadCore, pinnedTo, serverCore } from '../run/private-network.ts';
import { formatRatios, formatWhole, median } from '../statistics.ts';
import { startCopyset } from '../targets/copyset.ts';

const { repeats, largest, write } = optionsOrExit((args) => {
  const options = { repeats: { type: 'string' }, largest: { type: 'string' }, write: { type: 'boolean' } } as const;
  const { values } = parseArgs({ args: [...args], options });
  return {
    repeats: wholeNumber('--repeats', Number(values.repeats ?? 5)),
    largest: wholeNumber('--largest', Number(values.largest ?? 16)),
    write: values.write,
  };
});

const place = { type: 'models', id: 'bench/model', isPrivate: false } as const;
const commitId = hash('sha1', 'bench');
const keyOf = ({ path }: HubFile) => revisionPrefix(place, commitId) + path;
const fileOf = (path: string, size: number) => ({ path, size, oid: commitId });
const [small, medium, large] = [fileOf('1-MiB', MiB), fileOf('64-MiB', 64 * MiB), fileOf('1-GiB', GiB)];
const huge = fileOf(`${largest}x1-GiB`, largest * GiB);
const files = [small, medium, large, huge];
const program = loadProgram(cacheFolder());

/** Yields the content of a file. It is made twice, because the upload must begin with its hash. */
function* piecesOf(file: HubFile): Generator<Buffer> {
  const pieceBytes = Math.min(file.size, 64 * MiB);
  const { path, size } = file === huge ? large : file;
  for (let at = 0; at < file.size; at += pieceBytes) {
    const seed = hash('sha256', `${path} ${at % size}`, 'buffer');
    yield createCipheriv('aes-256-ctr', seed, Buffer.alloc(16)).update(Buffer.alloc(pieceBytes));
  }
}

/** The largest file repeats the one of 1 GiB and shares its blocks, so everything fits into the page cache. */
async function fill(endpoint: HttpEndpoint): Promise<void> {
  const s3 = new S3({ endpoint: `http://${hostOf(endpoint)}`, region, credentials: endpoint, forcePathStyle: true });
  const stored: HubFile[] = [];
  for (const file of files) {
    const sha256 = piecesOf(file)
      .reduce((sum, piece) => sum.update(piece), createHash('sha256'))
      .digest('hex');
    stored.push({ ...file, sha256 });
    const pieces = piecesOf(file);
    const object = { Bucket: bucket, Key: keyOf(file) };
    const { UploadId } = await s3.createMultipartUpload({ ...object, Metadata: { [hashMetadata]: sha256 } });
    const partBytes = file === huge ? large.size : Math.min(file.size, 64 * MiB);
    const Parts: { PartNumber: number; ETag: string | undefined }[] = [];
    while (Parts.length * partBytes < file.size) {
      const part = { ...object, UploadId, PartNumber: Parts.length + 1 };
      const reply = await (file === huge
        ? s3.uploadPartCopy({ ...part, CopySource: `${bucket}/${keyOf(large)}` }).then((it) => it.CopyPartResult)
        : s3.uploadPart({ ...part, Body: pieces.next().value }));
      Parts.push({ PartNumber: part.PartNumber, ETag: reply?.ETag });
    }
    await s3.completeMultipartUpload({ ...object, UploadId, MultipartUpload: { Parts } });
  }
  const common = { format: 1, createdAt: new Date().toISOString() } as const;
  const commit: Commit = { ...common, id: commitId, title: 'Upload', files: stored };
  const document: RepositoryDocument = { ...common, branches: [{ name: 'main', commit: commitId }], tags: [] };
  await s3.putObject({ Bucket: bucket, Key: commitKey(place, commitId), Body: JSON.stringify(commit) });
  await s3.putObject({ Bucket: bucket, Key: repositoryKey(place), Body: JSON.stringify(document) });
  s3.destroy();
}

/** Downloads the file again and again for a second, but at least once. Resolves with MiB per second. */
async function download(endpoint: HttpEndpoint, file: HubFile, api: 'hub' | 's3'): Promise<number> {
  const authorization = `Bearer ${makeToken(endpoint, endpoint.secretAccessKey, bucket)}`;
  const target = `/_hf/${bucket}/${place.id}/resolve/main/${file.path}`;
  const head =
    api === 'hub'
      ? headOf('GET', target, Object.entries({ host: hostOf(endpoint), authorization }))
      : signedHead(endpoint, { method: 'GET', target: `/${bucket}/${keyOf(file)}` });
  const run = { plan: join(folder, 'plan'), port: endpoint.port, connections: 1, milliseconds: 1000 };
  await writePlan(run.plan, [{ head, body: 0, answerBytes: file.size }]);
  const outcome = await runPlan(program, run, { signal: new AbortController().signal, under: pinnedTo([loadCore]) });
  if (Object.keys(outcome.statuses).join() !== '200' || outcome.broken + outcome.wrongLength > 0)
    throw new Error(`requests failed: ${JSON.stringify(outcome)}`);
  return (outcome.requests * file.size) / MiB / outcome.seconds;
}

async function start(cleanUp: AsyncDisposableStack, under: readonly string[]) {
  return cleanUp.adopt(await startCopyset(directory, { copies: 1, under }), (server) => server.stop());
}

/** Each file gets a new process, whose peak of memory is read before it serves any download over S3. */
async function measure(file: HubFile): Promise<string[]> {
  console.error(`Measuring ${file.path}`);
  await using cleanUp = new AsyncDisposableStack();
  const { endpoint, pid } = await start(cleanUp, pinnedTo([serverCore]));
  await download(endpoint, file, 'hub');
  const { peakRssMiB } = await usageOf(pid);
  await download(endpoint, file, 's3');
  const rates = { hub: [] as number[], s3: [] as number[] };
  for (let repeat = 0; repeat < repeats; repeat++)
    for (const api of ['hub', 's3'] as const) rates[api].push(await download(endpoint, file, api));
  const size = file.size < GiB ? `${file.size / MiB} MiB` : `${file.size / GiB} GiB`;
  const speeds = [median(rates.hub), median(rates.s3)].map(formatWhole);
  return [size, ...speeds, formatRatios(rates.hub, rates.s3), formatWhole(peakRssMiB)];
}

const folder = await mkdtemp(join(tmpdir(), 'copyset-hub-'));
const directory = join(folder, 'store');
const rows: string[][] = [];
try {
  await using filling = new AsyncDisposableStack();
  await fill((await start(filling, [])).endpoint);
  await filling.disposeAsync();
  for (const file of files) rows.push(await measure(file));
} finally {
  await rm(folder, { recursive: true, force: true });
}
const heads = ['file', 'Hub API, MiB/s', 'S3, MiB/s', 'Hub API / S3', 'peak memory of the server, MiB'];
const result = `${markdownTable(heads, rows)}\n\n${machine()}; load average ${loadText()}`;
console.log(result);
if (write) await writeResult('hub', result);
