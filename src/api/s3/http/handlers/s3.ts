/** Authorizes a request to the S3 API, and then runs its operation or forwards it to the bucket's home. */

import { raceAbort } from '../../../../base/async/abort.ts';
import { settlesWithin } from '../../../../base/clock.ts';
import type { AuthorizedRequest } from '../../authorizer.ts';
import { actionOf, type Reply } from '../../operation.ts';
import { RepeatableBody } from '../../repeatable-body.ts';
import type { IncomingBody } from '../../s3-api.ts';
import type { RunningRequest } from '../running-request.ts';
import { BatchRunner } from './entries.ts';
import { followFailover, forwardOnce, serveOrForward } from './forward.ts';

export async function serveS3Request(request: RunningRequest): Promise<Reply> {
  const { context, admission, client, form, outcome } = request;
  const { signal } = request.transport;
  const routed = await context.s3Api.authorizer.authorize(request.head, {
    signal,
    client,
    form,
    admit: (identity, isUrgent) => request.admit(identity, isUrgent),
  });
  outcome.target = routed.target;
  outcome.versionId = routed.query.get('versionId');
  outcome.operation = routed.operation.name;
  outcome.action = actionOf(routed.operation, routed.query);
  const authorized = 'destination' in routed ? await followFailover(request, routed) : routed;
  // Only the other site authorizes a request that is forwarded.
  const readsBody = !('destination' in authorized) && authorized.operation.body !== 'none';
  const entering = admission.enterAuthorized({ readsBody });
  if (entering !== undefined) await entering;
  const requester = request.chargeTo(authorized.identity);
  const sizes = 'destination' in authorized ? undefined : authorized.formSizes;
  const source = form?.file(sizes) ?? admission.readBody();
  if ('destination' in authorized) return await forwardOnce(request, authorized, source);
  const { method, authorizesKeys, isUrgent } = authorized.operation;
  const audit = method === 'GET' || method === 'HEAD' || isUrgent ? undefined : request.openAudit();
  const auditWait = authorizesKeys ? undefined : audit?.begin();
  if (auditWait !== undefined) await auditWait;
  if (request.edgeHeaders !== undefined && readsBody)
    request.keptBody = new RepeatableBody(source, 2 * context.limits.maxDocumentBytes);
  const incoming = {
    audit,
    source: request.keptBody ?? source,
    requester,
    requestId: request.id,
    signal,
    link: admission.link,
  };
  if (authorized.ownSite === undefined) return await serveHere(request, authorized, incoming);
  return await serveOrForward(request, authorized, incoming, serveHere);
}

async function serveHere(request: RunningRequest, authorized: AuthorizedRequest, incoming: IncomingBody) {
  const entryRunner = authorized.operation.batchOf && new BatchRunner(request, authorized, incoming);
  const reply = await request.context.s3Api.serve(authorized, entryRunner ? { ...incoming, entryRunner } : incoming);
  return reply.body.kind === 'late' ? await chooseReply(reply, request) : reply;
}

/**
 * Replaces a late reply with the ordinary one if that is ready within `lateReplyMs`, or before the headers are known.
 * Otherwise it adds the headers, which are then final.
 */
async function chooseReply(reply: Reply, { context, transport }: RunningRequest): Promise<Reply> {
  if (reply.body.kind !== 'late') return reply;
  const { clock, limits } = context;
  const { signal } = transport;
  const { reply: work, headers } = reply.body;
  if (await settlesWithin(work, limits.lateReplyMs, { clock, signal })) return await work;
  const ordinary = await raceAbort(Promise.race([work, headers.proposed]), signal);
  return ordinary ?? { ...reply, headers: { ...reply.headers, ...headers.send() } };
}
