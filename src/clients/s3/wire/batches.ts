/** Sends the batches of docs/batches.md, and finds out whether an endpoint has them. */
import { once } from '../../../base/collections/memoize.ts';
import { CopysetError, isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { packTar, readTar } from '../../../base/streams/tar.ts';
import { MiB } from '../../../base/units.ts';
import { type BatchEntry, type BatchIndex, type BatchResult, paxHeaderPrefix } from '../../../contracts/s3/batch.ts';
import { BatchQueue } from './batch-queue.ts';
import type { RequestSender } from './request-sender.ts';
import type { S3Response } from './response.ts';

export type BatchKind = 'get' | 'head' | 'put' | 'copy';
type WithContent = { readonly content?: Uint8Array | undefined };
export type Entry = BatchEntry & WithContent;
export type Result = BatchResult & WithContent;

/** Fewer entries do not pay for the question whether the endpoint has batches. */
const minEntries = 4;
const maxResponseBytes = 32 * MiB;
/** The status of a batch of writes of which some have failed. */
const partlyFailed = 422;

/**
 * Returns the queue for one kind of request to one bucket. A batch is never repeated, because its failure may be due to
 * one entry, to its size, or to a node that is not upgraded yet. Single requests then find out which entries fail.
 */
export function openBatches(sender: RequestSender, kind: BatchKind, bucket: string): BatchQueue<Entry, Result> {
  // Under a team's low limits or on a slow network, each further batch would wait for the timeout too.
  let isTooSlow = false;
  const send = async (entries: readonly Entry[]) => {
    const query = { [`copyset-${kind}`]: '' };
    const request = { method: 'POST', bucket, query, body: bodyOf(kind, entries), accepts: partlyFailed } as const;
    try {
      return await sender.send({ ...request, isTrial: true }, (response) => readResults(kind, entries, response));
    } catch (error) {
      isTooSlow ||= isCopysetError(error, 'timeout');
      throwIfBug(error);
      return undefined;
    }
  };
  const probe = once(() => send([]));
  return new BatchQueue(async (entries) => {
    if (isTooSlow || entries.length < minEntries || (await probe()) === undefined) return undefined;
    return await send(entries);
  });
}

function bodyOf(kind: BatchKind, entries: readonly Entry[]): Uint8Array {
  if (kind !== 'put') return Buffer.from(JSON.stringify({ objects: entries }));
  const files = entries.map(({ key, headers = {}, content = new Uint8Array(0) }) => {
    const records = Object.entries(headers).map(([name, value]) => [paxHeaderPrefix + name, value]);
    return { name: key, bytes: content, pax: Object.fromEntries(records) };
  });
  return Buffer.concat(packTar(files));
}

async function readResults(kind: BatchKind, entries: readonly Entry[], response: S3Response): Promise<Result[]> {
  const body = await response.bytes(maxResponseBytes);
  try {
    const members = kind === 'get' ? readTar(body) : [];
    const index = kind === 'get' ? members[entries.length]?.bytes : body;
    const { count, objects } = JSON.parse(new TextDecoder().decode(index)) as BatchIndex;
    if (count !== entries.length || entries.some(({ key }, at) => objects[at]?.key !== key))
      throw new CopysetError('not_serving', 'the index has other entries');
    return objects.map((result, at) => ({ ...result, content: members[at]?.bytes }));
  } catch (cause) {
    throw new CopysetError('not_serving', 'the endpoint returned an incomplete answer to a batch', { cause });
  }
}
