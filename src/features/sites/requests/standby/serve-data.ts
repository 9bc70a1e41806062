/** The replica's side of data-sender.ts and announcer.ts. Any node can answer, and passes the work to the intake. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { sourcesOf } from '../../../../store/catalog/replicated.ts';
import { orderFor } from '../../blocks/intake.ts';
import type { BlockDependencies } from '../../blocks/intakes.ts';
import { answering, type Peer, type PeerMethod } from '../../peers.ts';
import { announceParts, storeData } from '../../protocol/data-messages.ts';
import type { BucketRequest } from '../../protocol/messages.ts';
import { findAgreed } from '../../roles/agree.ts';
import { answeringLong } from '../../roles/long-calls.ts';

export function serveData(deps: BlockDependencies): PeerMethod[] {
  const { intakes, context } = deps;
  const findBucket = async (request: BucketRequest, peer: Peer, options: CallOptions) => {
    const bucket = await findAgreed(deps, request, peer, options);
    if (sourcesOf(bucket.sites).includes(peer.name)) return bucket;
    const message = `Site ${bucket.sites.self} takes no data for bucket ${bucket.name} from site ${peer.name}`;
    throw new CopysetError('site.refused', message);
  };
  return [
    answeringLong(context.clock, storeData, async (request, peer, { signal }) => {
      const order = orderFor(await findBucket(request, peer, { signal }), peer.name, request);
      const { wholeNumber } = request;
      await intakes.receive({ ...order, wholeNumber, isBackground: false }, { signal }).catch(withoutRetry);
      return {};
    }),
    answering(announceParts, async (request, peer, { signal }) => {
      const bucket = await findBucket(request, peer, { signal });
      const orders = request.parts.flatMap(({ upload, ...part }) =>
        upload === undefined ? [] : { ...orderFor(bucket, peer.name, part), upload, isBackground: true },
      );
      // A standby gets no differences, so it has no reason to wait for the version.
      await intakes.announce({ orders, mayWait: bucket.sites.standby?.site !== bucket.sites.self }, { signal });
      return {};
    }),
  ];
}

/** The home repeats a call that ends with `site.unreachable`, but this site has already waited for the link. */
function withoutRetry(cause: unknown): never {
  throw isCopysetError(cause, 'site.unreachable') ? new CopysetError('timeout', cause.message, { cause }) : cause;
}
