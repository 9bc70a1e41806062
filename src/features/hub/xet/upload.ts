/**
 * Receives large files over Xet, which is how `hf upload` sends them. The client cuts its files into compressed chunks,
 * but the store keeps plain files, so Xet is only a transfer encoding here. See docs/design/models.md.
 *
 * 1. The client asks for a token, and gets a `casUrl` with a new session. It remembers for weeks what it has sent to a
 *    `casUrl`, so only a new one allows the server to discard that data.
 * 2. It sends the chunks in xorbs of up to 64 MiB, which session.ts keeps.
 * 3. It sends a shard, or several for more than about 64 GB. The server assembles the files of each shard, verifies
 *    them, and stores them as incoming files. After the last shard, it discards the xorbs.
 * 4. The client commits the files by their SHA-256, as it does after an LFS upload.
 */

import type { Reply } from '../../../api/s3/operation.ts';
import { charged } from '../../../api/s3/transfer-memory.ts';
import { MemoryBudget } from '../../../base/async/memory-budget.ts';
import { eachBounded } from '../../../base/async/promises.ts';
import { utf8 } from '../../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { memoize } from '../../../base/collections/memoize.ts';
import { perThread } from '../../../base/collections/per-thread.ts';
import { throwIfBug, toCopysetError } from '../../../base/errors.ts';
import { type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { copiesOf } from '../../../base/streams/byte-stages.ts';
import { newId, parseId } from '../../../contracts/storage/ids.ts';
import { isQuotaError } from '../../../store/catalog/quotas.ts';
import { errorReply, hubError } from '../errors.ts';
import type { Repository } from '../hub-bucket.ts';
import { findContents, storeIncoming } from '../incoming.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall, Route } from '../route.ts';
import { slowJsonReply } from '../slow-reply.ts';
import { findWritable } from '../writable.ts';
import { assemble, checkExpansion } from './assemble.ts';
import { XetSession } from './session.ts';
import { maxShardBytes, readShard, type Shard, type ShardFile } from './shard.ts';
import { tokenReply, xetRepository, xetScope } from './tokens.ts';

const filesAtOnce = 4;
const tokenLifetimeMs = 3600_000;

/**
 * The files that one thread assembles at once. Each needs about 3 MiB besides the store's own buffers. One client gets
 * at most half of them.
 */
const fileSlotsOf = memoize((clock: Clock) => {
  const shares = { capacityBytes: 2 * filesAtOnce, smallBytes: 0, reservedForSmallBytes: 0, reservedForLargeBytes: 0 };
  return perThread(() => new MemoryBudget({ ...shares, clock, maxWaitMs: 20_000 }));
});

type Upload = { readonly repository: Repository; readonly session: XetSession };

async function issueToken(call: HubCall): Promise<Reply> {
  return tokenReply(call, xetScope('write', await findWritable(call)), newId(call.random), tokenLifetimeMs);
}

async function findUpload(call: HubCall): Promise<Upload> {
  const repository = await findWritable({ ...call, params: xetRepository(call) });
  const id = parseId(call.params.session ?? '');
  if (id === undefined) throw hubError('BadRequest', 'The URL does not name a Xet upload');
  const session = new XetSession(call.bucket, repository, id);
  await call.require('s3:PutObject', session.prefix);
  return { repository, session };
}

async function receiveXorb(call: HubCall): Promise<Reply> {
  const { session } = await findUpload(call);
  const { hash = '' } = call.params;
  if (!/^[0-9a-f]{64}$/.test(hash)) throw hubError('BadRequest', 'The hash of a xorb has 64 hex digits');
  await session.storeXorb(hash, call.source, declaredBytes(call)).catch((error) => giveUp(session, error));
  return jsonReply({ was_inserted: true });
}

async function receiveShard(
  call: HubCall,
  answer: (work: Promise<void>, progress: Progress) => Reply | Promise<Reply>,
) {
  const upload = await findUpload(call);
  const bytes = declaredBytes(call) ?? maxShardBytes;
  if (bytes > maxShardBytes) throw hubError('TooLarge', `A shard may have at most ${maxShardBytes} bytes`);
  using held = new DisposableStack();
  const shard = await readShard(copiesOf(charged(call.source, held.use(call.holdBody(bytes)))), bytes);
  // The budgets limit this work. As load, its long duration would make the server refuse other requests.
  call.stopCountingAsLoad();
  const progress = { verified: 0, total: shard.files.length };
  const memory = held.move();
  const work = finishShard(call, upload, shard, progress).finally(() => memory.dispose());
  return await answer(work, progress);
}

/** The number of files that are stored, and the number of all files. */
type Progress = { verified: number; readonly total: number };

/**
 * Answers version 2 of the route for shards. Assembling files can take minutes, so the reply shows signs of life. The
 * body consists of lines of JSON. The last one is the result, or an error that the client shows to its user.
 */
function eventsReply(call: HubCall, work: Promise<void>, progress: Progress): Reply {
  const last = work.then(
    () => ({ type: 'result' }),
    (thrown: unknown) => {
      call.outcome.error = toCopysetError(thrown);
      const { status, headers } = errorReply(call.outcome.error);
      return { type: 'error', message: headers['x-error-message'], retryable: status >= 500 };
    },
  );
  async function* buffers() {
    while (!(await settlesWithin(last, call.limits.lateReplyMs, call)))
      yield eventLine({ type: 'validating', ...progress });
    yield eventLine(await last);
  }
  // The second header turns off the buffering of nginx.
  const headers = { 'content-type': 'application/x-ndjson', 'x-accel-buffering': 'no' };
  return { status: 200, headers, body: { kind: 'stream', buffers: buffers() } };
}

function eventLine(event: object): PooledBuffer {
  return unpooled(utf8(`${JSON.stringify(event)}\n`));
}

/** Skips the files that the repository has, so a shard can be repeated even after its xorbs were discarded. */
async function finishShard(call: HubCall, upload: Upload, shard: Shard, progress: Progress): Promise<void> {
  const missing = await findMissing(call, upload, shard.files);
  progress.verified = shard.files.length - missing.length;
  try {
    await storeFiles(call, upload, missing, progress);
  } catch (error) {
    throwIfBug(error);
    // An earlier attempt of the client may still have been running, and have discarded the xorbs when it finished.
    if ((await findMissing(call, upload, missing)).length > 0) await giveUp(upload.session, error);
  }
  await upload.session.finishShard(shard);
}

/** Always rejects. The client does not retry if the quota is full, and its xorbs would keep it full for days. */
async function giveUp(session: XetSession, error: unknown): Promise<never> {
  if (isQuotaError(error)) await session.discard().catch(throwIfBug);
  throw error;
}

async function findMissing(call: HubCall, { repository }: Upload, files: readonly ShardFile[]): Promise<ShardFile[]> {
  const found = await findContents(call, repository, files);
  return files.filter((_, at) => found[at] === undefined);
}

async function storeFiles(call: HubCall, upload: Upload, files: readonly ShardFile[], progress: Progress) {
  await checkExpansion(upload.session, files);
  await eachBounded(files, { atOnce: filesAtOnce, maxBytes: filesAtOnce, bytesOf: () => 1 }, async (file) => {
    using _ = await fileSlots(call).acquireMore(1, call);
    await storeIncoming(call, upload.repository, file, assemble(upload.session, file));
    progress.verified += 1;
  });
}

function fileSlots({ clock, bucket }: HubCall) {
  const { requester } = bucket.options;
  const budget = fileSlotsOf(clock)();
  return requester === undefined ? budget : budget.forRequester(requester);
}

function declaredBytes({ headers }: HubCall): number | undefined {
  return headers.has('transfer-encoding') ? undefined : Number(headers.get('content-length') ?? 0);
}

const cas = '/xet/write/:type/:name/:session';
const post = { methods: ['POST'], isWrite: true } as const;

/** The client also tries `/v1/chunks` and `/v1/xorb-grants`, and does without them after status 404. */
export const xetUploadRoutes: readonly Route[] = [
  {
    name: 'HubXetWriteToken',
    methods: ['GET'],
    isWrite: true,
    path: '/api/:type/:id/xet-write-token/:revision',
    handle: issueToken,
  },
  { ...post, name: 'HubXetUploadXorb', path: `${cas}/v1/xorbs/default/:hash`, handle: receiveXorb },
  {
    ...post,
    name: 'HubXetUploadShard',
    path: `${cas}/v1/shards`,
    handle: (call) =>
      receiveShard(call, (work) =>
        slowJsonReply(
          call,
          work.then(() => ({ result: 1 })),
        ),
      ),
  },
  {
    ...post,
    name: 'HubXetUploadShard',
    path: `${cas}/v2/shards`,
    handle: (call) => receiveShard(call, (work, progress) => eventsReply(call, work, progress)),
  },
];
