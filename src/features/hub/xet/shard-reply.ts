/** Answers version 2 of the route for shards. Assembling files can take minutes, so the reply shows signs of life. */

import type { Reply } from '../../../api/s3/operation.ts';
import { utf8 } from '../../../base/bytes.ts';
import { settlesWithin } from '../../../base/clock.ts';
import { toCopysetError } from '../../../base/errors.ts';
import type { PooledBuffer } from '../../../store/object/store.ts';
import { errorReply } from '../errors.ts';
import type { HubCall } from '../route.ts';

/** The number of files that are stored, and the number of all files. */
export type Progress = { verified: number; readonly total: number };

/** The body consists of lines of JSON. The last one is the result, or an error that the client shows to its user. */
export function eventsReply(call: HubCall, work: Promise<void>, progress: Progress): Reply {
  const last = work.then(
    () => ({ type: 'result' }),
    (thrown: unknown) => {
      call.outcome.error = toCopysetError(thrown);
      const { status, headers } = errorReply(call.outcome.error);
      return { type: 'error', message: headers['x-error-message'], retryable: status >= 500 };
    },
  );
  async function* buffers() {
    while (!(await settlesWithin(last, call.limits.lateReplyMs, call))) yield line({ type: 'validating', ...progress });
    yield line(await last);
  }
  // The second header turns off the buffering of nginx.
  const headers = { 'content-type': 'application/x-ndjson', 'x-accel-buffering': 'no' };
  return { status: 200, headers, body: { kind: 'stream', buffers: buffers() } };
}

function line(event: object): PooledBuffer {
  return { bytes: utf8(`${JSON.stringify(event)}\n`), release: () => undefined };
}
