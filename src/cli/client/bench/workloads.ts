/**
 * What the benchmark measures. Each object is an AES-CTR key stream with a unique key. A store cannot deduplicate or
 * compress such data, and the client can verify every byte without keeping a copy.
 */
import { createCipheriv } from 'node:crypto';
import { cpus } from 'node:os';
import { performance } from 'node:perf_hooks';
import { eachBounded } from '../../../base/async/promises.ts';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { BlockMemory, give } from '../../../base/memory/block-memory.ts';
import { shuffled, systemRandom } from '../../../base/random.ts';
import { KiB, MiB } from '../../../base/units.ts';
import type { S3CompletedPart, S3Path, S3StreamBody } from '../../../clients/s3/client.ts';
import { type ByteRange, maxParts } from '../../../clients/transfer/transfer.ts';
import { cutParts } from '../../../clients/transfer/uploaded-parts.ts';
import { printS3Location } from '../../common/s3-location.ts';
import type { RunFolder } from './run-folder.ts';

export const shardCount = 4;
/** `copyset cp` downloads ranges of the same size. */
export const rangeBytes = 8 * MiB;
const zeros = Buffer.alloc(256 * KiB);

export type Sizes = {
  readonly checkpointBytes: number;
  readonly partBytes: number;
  readonly samples: number;
  readonly sampleBytes: number;
  readonly parallel: number;
};

export type Measurement = {
  readonly name: string;
  readonly bytes: number;
  readonly requests: number;
  readonly ms: number;
  readonly bytesPerSecond: number;
  /** The duration of a request, with its retries. */
  readonly medianMs: number;
  readonly p99Ms: number;
  /** The share of the time in which the command's only thread was not waiting, from 0 to 1. */
  readonly clientBusy: number;
  /** The share of the time in which the cores of the client's machine were not idle. */
  readonly machineBusy: number;
};

type Run = Sizes & {
  readonly folder: RunFolder;
  /**
   * Stops new requests and running reads. Running writes are awaited, because a cancelled one could take effect after
   * the clean-up.
   */
  readonly signal: AbortSignal;
  readonly onProgress: (name: string, part: number) => void;
};

type Piece = ByteRange & { readonly path: S3Path };
type Send = <Each extends Piece>(pieces: readonly Each[], request: (piece: Each) => Promise<unknown>) => Promise<void>;

export async function runWorkloads(run: Run): Promise<readonly Measurement[]> {
  const { folder, checkpointBytes, sampleBytes, signal } = run;
  const shards = cutParts(checkpointBytes, Math.ceil(checkpointBytes / shardCount)).map(({ from, to }, at) => ({
    path: folder.path('shard', at),
    from: 0,
    to: to - from,
  }));
  const samples = Array.from({ length: run.samples }, (_, at) => ({
    path: folder.path('sample', at),
    from: 0,
    to: sampleBytes,
  }));
  const memory = new BlockMemory({ budgetBytes: run.parallel * rangeBytes });
  const read = async (piece: Piece) => {
    const { path, from, to } = piece;
    const bytes = await folder.client.getBytes(path, { range: { from, to }, maxBytes: to - from, memory, signal });
    expectContent(piece, bytes);
    give(bytes);
  };
  const readAll = (name: string, objects: readonly Piece[]) => {
    const ranges = objects.flatMap(({ path, to }) => cutParts(to, rangeBytes).map((range) => ({ path, ...range })));
    return measure(name, run, (send) => send(ranges, read));
  };
  const put = (piece: Piece) => folder.client.put(piece.path, bodyOf(piece));
  return [
    await measure('save a checkpoint', run, (send) => saveShards(shards, run, send)),
    await measure('write a data set', run, (send) => send(samples, put)),
    await readAll('load a model', shards),
    await readAll('load it again', shards),
    await readAll('read a data set', shuffled(systemRandom, samples)),
    await readAll('read it again', shuffled(systemRandom, samples)),
  ];
}

async function saveShards(shards: readonly Piece[], { folder, partBytes }: Run, send: Send): Promise<void> {
  const { client, openUploads } = folder;
  const uploads = [];
  for (const { path, to } of shards) {
    const upload = { ...path, uploadId: await client.createUpload(path) };
    openUploads.add(upload);
    const ranges = cutParts(to, Math.max(partBytes, Math.ceil(to / maxParts)));
    uploads.push({ upload, ranges, done: [] as S3CompletedPart[] });
  }
  const parts = uploads.flatMap(({ upload, ranges, done }) =>
    ranges.map((range, at) => ({ ...range, path: upload, at, done })),
  );
  await send(parts, async (part) => {
    const number = part.at + 1;
    part.done[part.at] = { number, etag: await client.uploadPart(part.path, number, bodyOf(part)) };
  });
  for (const { upload, done } of uploads) {
    await client.completeUpload(upload, done);
    openUploads.delete(upload);
  }
}

/** Measures `work`, which passes the requests that carry data to `send`. */
async function measure(name: string, run: Run, work: (send: Send) => Promise<void>): Promise<Measurement> {
  const { parallel, signal, onProgress } = run;
  const durations: number[] = [];
  let bytes = 0;
  const send: Send = (pieces, request) => {
    const timed = async (piece: (typeof pieces)[number]) => {
      const sentMs = systemClock.monotonicMs();
      await request(piece);
      durations.push(systemClock.monotonicMs() - sentMs);
      bytes += piece.to - piece.from;
      onProgress(name, durations.length / pieces.length);
    };
    return eachBounded(pieces, { atOnce: parallel, maxBytes: parallel, bytesOf: () => 1 }, timed, { signal });
  };
  onProgress(name, 0);
  const [coresBefore, loopBefore] = [coreTimes(), performance.eventLoopUtilization()];
  const startedMs = systemClock.monotonicMs();
  await work(send);
  const ms = systemClock.monotonicMs() - startedMs;
  const clientBusy = rounded(performance.eventLoopUtilization(loopBefore).utilization);
  const cores = coreTimes();
  const machineBusy = rounded((cores.busy - coresBefore.busy) / Math.max(1, cores.all - coresBefore.all));
  durations.sort((left, right) => left - right);
  const percentile = (share: number) => rounded(durations[Math.ceil(share * durations.length) - 1] ?? 0);
  const rate = { bytes, requests: durations.length, ms: rounded(ms), bytesPerSecond: Math.round((1000 * bytes) / ms) };
  return { name, ...rate, medianMs: percentile(0.5), p99Ms: percentile(0.99), clientBusy, machineBusy };
}

function coreTimes(): { readonly busy: number; readonly all: number } {
  let [busy, all] = [0, 0];
  for (const { user, nice, sys, irq, idle } of cpus().map(({ times }) => times)) {
    busy += user + nice + sys + irq;
    all += user + nice + sys + irq + idle;
  }
  return { busy, all };
}

function rounded(value: number): number {
  return Math.round(100 * value) / 100;
}

/** The object's name contains the random name of the run, so no two runs write the same data. */
function* contentOf({ path, from, to }: Piece): Generator<Buffer> {
  const counter = Buffer.alloc(16);
  counter.writeBigUInt64BE(BigInt(Math.floor(from / 16)), 8);
  const cipher = createCipheriv('aes-128-ctr', sha256(utf8(path.key)).subarray(0, 16), counter);
  cipher.update(zeros.subarray(0, from % 16));
  for (let at = from; at < to; at += zeros.length) yield cipher.update(zeros.subarray(0, to - at));
}

function bodyOf(piece: Piece): S3StreamBody {
  return {
    bytes: piece.to - piece.from,
    open: async function* () {
      yield* contentOf(piece);
    },
  };
}

function expectContent(piece: Piece, bytes: Uint8Array): void {
  let at = 0;
  for (const expected of contentOf(piece)) {
    if (!expected.equals(bytes.subarray(at, at + expected.length))) {
      const problem = `${printS3Location(piece.path)} differs from what was written, after byte ${piece.from + at}`;
      const hint = 'the store, a proxy or this machine corrupts data; please report this';
      throw new CopysetError('block.damaged', problem, { details: { hint } });
    }
    at += expected.length;
  }
}
