/** Reports the progress of a request that can take hours, so that neither a proxy nor a user takes it for dead. */

import type { Reply } from '../../api/s3/operation.ts';
import { utf8 } from '../../base/bytes.ts';
import { settlesWithin } from '../../base/clock.ts';
import { toCopysetError } from '../../base/errors.ts';
import { type PooledBuffer, unpooled } from '../../base/streams/byte-source.ts';
import type { WorkEvent } from '../../contracts/hub/intake.ts';
import { errorReply } from './errors.ts';
import type { HubCall } from './route.ts';

const progressEveryMs = 250;

/** Replies with status 200 and lines of JSON: `progress` as `work` changes it, and at last the result or the error. */
export function workReply<Progress, Result>(call: HubCall, work: Promise<Result>, progress: Progress): Reply {
  type Event = WorkEvent<Progress, Result>;
  call.stopCountingAsLoad();
  const last = work.then(
    (result): Event => ({ result }),
    (thrown: unknown): Event => {
      call.outcome.error = toCopysetError(thrown);
      const { status, headers } = errorReply(call.outcome.error);
      return { error: headers['x-error-message'] ?? '', status };
    },
  );
  const lineOf = (event: Event): PooledBuffer => unpooled(utf8(`${JSON.stringify(event)}\n`));
  async function* buffers(): AsyncGenerator<PooledBuffer> {
    while (!(await settlesWithin(last, progressEveryMs, call))) yield lineOf({ progress });
    yield lineOf(await last);
  }
  // The second header turns off the buffering of nginx.
  const headers = { 'content-type': 'application/x-ndjson', 'x-accel-buffering': 'no' };
  return { status: 200, headers, body: { kind: 'stream', buffers: buffers() } };
}
