/**
 * Keeps a client waiting during a slow operation. The response starts with status 200, so an error is returned in the
 * document, as in S3 (docs.aws.amazon.com/AmazonS3/latest/API/API_CompleteMultipartUpload.html).
 */
import { raceAbort } from '../../../base/async/abort.ts';
import { utf8 } from '../../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import type { S3Limits } from '../limits.ts';
import type { Reply } from '../operation.ts';
import { declaration } from '../xml.ts';
import type { Transport } from './transport.ts';

type Timing = { readonly clock: Clock; readonly limits: Pick<S3Limits, 'lateReplyMs'> };

/**
 * Replaces a late reply with the ordinary one if that is ready within `lateReplyMs`, or before the headers are known.
 * Otherwise it adds the headers, which are then final.
 */
export async function chooseReply(reply: Reply, timing: Timing, { signal }: Transport): Promise<Reply> {
  if (reply.body.kind !== 'late') return reply;
  const { reply: work, headers } = reply.body;
  if (await settlesWithin(work, timing.limits.lateReplyMs, { clock: timing.clock, signal })) return await work;
  const ordinary = await raceAbort(Promise.race([work, headers.proposed]), signal);
  return ordinary ?? { ...reply, headers: { ...reply.headers, ...headers.send() } };
}

/** Sends the XML declaration, which must come first, and then white space until the work has ended. */
export async function sendWhiteSpace(work: Promise<Reply>, timing: Timing, transport: Transport): Promise<void> {
  await transport.send(utf8(declaration));
  do await transport.send(utf8(' '));
  while (!(await settlesWithin(work, timing.limits.lateReplyMs, { clock: timing.clock, signal: transport.signal })));
}
