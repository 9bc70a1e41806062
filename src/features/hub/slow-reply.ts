/** Keeps the connection of a slow request busy, because proxies close one that is silent for a minute. */

import type { Reply } from '../../api/s3/operation.ts';
import { utf8 } from '../../base/bytes.ts';
import { settlesWithin } from '../../base/clock.ts';
import { type PooledBuffer, unpooled } from '../../base/streams/byte-source.ts';
import { jsonReply } from './replies.ts';
import type { HubCall } from './route.ts';

/**
 * Replies with the JSON value that `work` yields. If that takes long, status 200 and white space are sent ahead of it.
 * A failure then cuts the connection, because some clients would take an error document for a success. Work that reads
 * the request's body passes `received`, which settles when it has done so.
 */
export async function slowJsonReply(
  call: Pick<HubCall, 'clock' | 'limits' | 'signal' | 'stopCountingAsLoad'>,
  work: Promise<unknown>,
  received?: Promise<void>,
): Promise<Reply> {
  // Clients do not show the reason of a later error, so the wait is nearly as long as proxies allow.
  const patienceMs = 10 * call.limits.lateReplyMs;
  if (received !== undefined) await Promise.race([received, work]);
  call.stopCountingAsLoad();
  if (await settlesWithin(work, patienceMs, call)) return jsonReply(await work);
  const bufferOf = (text: string): PooledBuffer => unpooled(utf8(text));
  async function* buffers() {
    do yield bufferOf(' ');
    while (!(await settlesWithin(work, call.limits.lateReplyMs, call)));
    yield bufferOf(JSON.stringify(await work));
  }
  return { status: 200, headers: { 'content-type': 'application/json' }, body: { kind: 'stream', buffers: buffers() } };
}
