/**
 * A call between sites fails if it is silent for 30 seconds. A *long call* may take any time, because its answer begins
 * with one frame of progress every second:
 *
 *     progress  the byte 0, and a number as a big-endian double
 *     result    the byte 1, and the answer's record up to the end
 */
import type { CallOptions } from '../../../base/async/abort.ts';
import { concatBytes } from '../../../base/bytes.ts';
import { type Clock, settlesWithin } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { decodeMessage, maxMessageBytes, type Peer, type PeerMethod, type Peers, type Question } from '../peers.ts';
import type { BucketRequest } from '../protocol/messages.ts';
import { explainFailure, type Partner } from './agree.ts';
import { reachMs } from './catch-up.ts';

export type ProgressOptions = CallOptions & { readonly onProgress?: ((done: number) => void) | undefined };

const progressMs = 1_000;
const progressFrameBytes = 9;
const resultLeadByte = 1;

/** Works like `ask`, for a long call. */
export async function askSiteLong<Q, A>(
  { peers, site }: { readonly peers: Peers; readonly site: string },
  question: Question<Q, A>,
  request: Q,
  { signal, onProgress }: ProgressOptions,
): Promise<A> {
  let rest = Buffer.alloc(0);
  for await (const piece of peers.call(site, question.name, question.request.encode(request), { signal, reachMs })) {
    rest = Buffer.concat([rest, piece]);
    for (; rest[0] === 0 && rest.byteLength >= progressFrameBytes; rest = rest.subarray(progressFrameBytes))
      onProgress?.(rest.readDoubleBE(1));
    if (rest.byteLength > maxMessageBytes) throw new CopysetError('site.refused', `Site ${site} sent too much`);
  }
  return decodeMessage(question.answer, rest.subarray(1), { site, method: question.name });
}

/** Works like `askAbout`, for a long call. */
export async function askLong<Q, A>(
  partner: Partner,
  question: Question<Q, A>,
  request: Omit<Q, keyof BucketRequest>,
  options: ProgressOptions,
): Promise<A> {
  const { deps, bucket, site } = partner;
  const whole = { ...request, name: bucket.name, id: bucket.id, roles: bucket.sites } as Q;
  try {
    return await askSiteLong({ peers: deps.peers, site }, question, whole, options);
  } catch (error) {
    throw await explainFailure(partner, error, { signal: options.signal });
  }
}

/** Works like `answering`, for a long call. */
export function answeringLong<Q, A>(
  clock: Clock,
  question: Question<Q, A>,
  answer: (request: NoInfer<Q>, peer: Peer, options: ProgressOptions) => Promise<NoInfer<A>>,
): PeerMethod {
  return {
    name: question.name,
    async *answer(peer, bytes, { signal }) {
      const request = decodeMessage(question.request, bytes, { site: peer.name, method: question.name });
      const frame = Buffer.alloc(progressFrameBytes);
      const working = answer(request, peer, { signal, onProgress: (done) => frame.writeDoubleBE(done, 1) });
      const ended = working.catch(() => undefined);
      while (!(await settlesWithin(ended, progressMs, { clock, signal }))) yield Uint8Array.from(frame);
      yield concatBytes(Uint8Array.of(resultLeadByte), question.answer.encode(await working));
    },
  };
}
