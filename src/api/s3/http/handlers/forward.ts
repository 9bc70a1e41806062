/** Passes a request on to the site that must serve it: the home of its bucket, or the upstream of an edge. */

import { isCopysetError, throwIfBug } from '../../../../base/errors.ts';
import type { ByteSource } from '../../../../base/streams/byte-source.ts';
import { assignRequestTo } from '../../../../base/teams/current-team.ts';
import { anonymousTeam } from '../../../../base/teams/team.ts';
import { maxArchiveBytes } from '../../../../contracts/s3/batch.ts';
import type { AuthorizedRequest, RequestToForward } from '../../authorizer.ts';
import { type Destination, hasMoved } from '../../forwarding.ts';
import type { Reply } from '../../operation.ts';
import { RepeatableBody } from '../../repeatable-body.ts';
import type { IncomingBody } from '../../s3-api.ts';
import { type RunningRequest, uncountedBytes } from '../running-request.ts';

export function forward(request: RunningRequest, destination: Destination, body: ByteSource): Promise<Reply> {
  const { context, head, form, outcome } = request;
  // The other site verifies a form again, so it needs the fields as well as the file.
  const source = form === undefined ? body : form.original();
  if (source === undefined) throw hasMoved(destination.site);
  const { signal } = request.transport;
  outcome.forwardedTo = destination.site;
  request.admission.stopCountingAsLoad();
  const { address: clientAddress, ...connection } = request.client;
  const origin = { requestId: request.id, clientAddress, ...connection, team: outcome.team };
  const asking = outcome.team === undefined ? askForTeam(request) : {};
  return context.s3Api.forward(head, { ...destination, ...origin, ...asking, source, signal });
}

/**
 * Holds a request back while its bucket fails over, and routes it again if the home has changed. Call this before the
 * body is read. The old home has then seen nothing of the request, so it cannot take effect twice.
 */
export async function followFailover(request: RunningRequest, routed: RequestToForward) {
  const { context, head, client, form } = request;
  const { signal } = request.transport;
  const { target, destination } = routed;
  if (!destination.isHome || target.level === 'service') return routed;
  request.admission.stopCountingAsLoad();
  try {
    if ((await context.s3Api.awaitHome(target.bucket, { signal })) === destination.site) return routed;
  } catch (error) {
    // The bucket has been deleted meanwhile, which is no error for a request that creates it.
    if (!isCopysetError(error, 'not_found')) throw error;
  }
  return await context.s3Api.authorizer.authorize(head, { signal, client, form });
}

/**
 * Forwards a request that has passed `followFailover`. If the home fails now, the request may have reached it, and only
 * the client can decide to repeat it. The error waits for the failover, so that the client's next attempt succeeds.
 */
export async function forwardOnce(
  request: RunningRequest,
  { target, destination }: RequestToForward,
  body: ByteSource,
) {
  try {
    return await forward(request, destination, body);
  } catch (error) {
    if (!isCopysetError(error, 'site.unreachable') || !destination.isHome || target.level === 'service') throw error;
    const { signal } = request.transport;
    await request.context.s3Api.awaitHome(target.bucket, { signal, hasFailed: true }).catch(throwIfBug);
    throw error;
  }
}

/**
 * Forwards a request after all if `serveHere` refuses it and names the home. That happens if the home has just moved,
 * if the body has conditions, or if this site's copy of the object is outdated. Nothing was changed in that case.
 */
export async function serveOrForward(
  request: RunningRequest,
  authorized: AuthorizedRequest,
  incoming: IncomingBody,
  serveHere: (request: RunningRequest, authorized: AuthorizedRequest, incoming: IncomingBody) => Promise<Reply>,
): Promise<Reply> {
  const { s3Api, limits } = request.context;
  const { operation, isAtReplica } = authorized;
  const kept = { none: 0, object: 0, document: limits.maxDocumentBytes, archive: isAtReplica ? maxArchiveBytes : 0 };
  // Signed chunks add to the size of a body.
  const body = new RepeatableBody(incoming.source, 2 * kept[operation.body]);
  try {
    return await serveHere(request, authorized, { ...incoming, source: body });
  } catch (error) {
    if (!isCopysetError(error, 'site.not_home') || error.details.home === undefined) throw error;
    const options = { signal: incoming.signal, client: request.client, needsHome: true, form: request.form };
    const routed = await s3Api.authorizer.authorize(request.head, options);
    if (!('destination' in routed)) throw error;
    const source = body.again();
    if (source === undefined) throw hasMoved(routed.destination.site);
    using _held = body.heldBytes > uncountedBytes ? await s3Api.holdResponse(body.heldBytes, incoming) : undefined;
    return await forward(request, routed.destination, source);
  }
}

/** Returns the options with which a forwarded request learns its team from the other site. */
function askForTeam(request: RunningRequest) {
  const { context, transport, client, head } = request;
  const { likelyClients } = context.queues;
  const connection = transport.socket ?? request;
  const sender = { connection, address: client.address, accessKeyId: context.s3Api.unverifiedKey(head) };
  const onTeam = (team: string) => {
    likelyClients.learn(sender, team);
    if (team !== anonymousTeam) request.team = team;
    assignRequestTo(team);
    transport.budget?.chargeTo(team);
  };
  return { onTeam, likelyClient: likelyClients.guess(sender) };
}
