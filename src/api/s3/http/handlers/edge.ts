/** Serves a request at an edge: from the edge's own store if it can, and otherwise by forwarding it to the upstream. */

import { isCopysetError } from '../../../../base/errors.ts';
import { currentTeam } from '../../../../base/teams/current-team.ts';
import type { ReadPlan } from '../../../../store/object/read-plan.ts';
import { assemble, framesHeader } from '../../batch/planned.ts';
import type { EdgeRoute } from '../../edge-requests.ts';
import { hasMoved } from '../../forwarding.ts';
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
      if (reply.body.kind === 'buffers' || reply.body.kind === 'written') request.admission.stopCountingAsLoad();
      return reply;
    }
  } catch (error) {
    if (!isCopysetError(error, 'site.not_home')) throw error;
  }
  request.edgeHeaders = undefined;
  const { keptBody, admission } = request;
  const body = keptBody === undefined ? admission.readBody() : keptBody.again();
  if (body === undefined) throw hasMoved(destination.site);
  return withoutFrames(request, await forward(request, destination, body));
}

/** Turns the upstream's frames into the archive that the client expects. Other replies stay as they are. */
function withoutFrames(request: RunningRequest, reply: Reply): Reply {
  const { body } = reply;
  const { [framesHeader]: mark, ...headers } = reply.headers;
  if (mark === undefined || body.kind !== 'stream') return reply;
  const requester = { key: '', address: request.client.address, team: currentTeam() };
  const openPlan = (plan: ReadPlan) =>
    request.context.s3Api.openPlan(plan, { requester, signal: request.transport.signal });
  const hold = (bytes: number) => request.holdPartOfReply(bytes, requester);
  return {
    ...reply,
    headers,
    body: { kind: 'written', write: (send) => assemble(body.buffers, { send, openPlan, hold }) },
  };
}
