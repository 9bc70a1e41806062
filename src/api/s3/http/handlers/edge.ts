/** Serves a request at an edge: from the edge's own store if it can, and otherwise by forwarding it to the upstream. */

import { isCopysetError } from '../../../../base/errors.ts';
import type { EdgeRoute } from '../../edge-requests.ts';
import type { Reply } from '../../operation.ts';
import type { RunningRequest } from '../running-request.ts';
import { forward } from './forward.ts';

/** `serveHere` fails with `site.not_home` if the upstream must answer after all. */
export async function serveAtEdge(
  request: RunningRequest,
  { headers, destination }: EdgeRoute,
  serveHere: (request: RunningRequest) => Promise<Reply>,
): Promise<Reply> {
  request.edgeHeaders = headers;
  try {
    if (headers !== undefined) {
      const reply = await serveHere(request);
      // A download may wait minutes for its blocks. Other requests would be refused if it still counted as load.
      if (reply.body.kind === 'buffers') request.admission.stopCountingAsLoad();
      return reply;
    }
  } catch (error) {
    if (!isCopysetError(error, 'site.not_home')) throw error;
  }
  request.edgeHeaders = undefined;
  return await forward(request, destination, request.admission.readBody());
}
