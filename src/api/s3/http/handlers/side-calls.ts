/** Hands a request to one of the other APIs on the S3 port, which authenticate their callers themselves. */

import type { HubApi, SideCall } from '../../hub-api.ts';
import type { Reply } from '../../operation.ts';
import type { RunningRequest } from '../running-request.ts';

/** The token service does not count as load, because a slow OpenID provider would then delay S3 requests. */
export function serveSts(request: RunningRequest): Promise<Reply> {
  return request.context.s3Api.serveSts(sideCallOf(request));
}

export async function serveHub(request: RunningRequest, hub: Promise<HubApi>): Promise<Reply> {
  return await (await hub).serve(sideCallOf(request));
}

function sideCallOf(request: RunningRequest): SideCall {
  const { head, client, outcome, admission } = request;
  return {
    head,
    client,
    requestId: request.id,
    outcome,
    link: admission.link,
    source: admission.readBody(),
    signal: request.transport.signal,
    beginChange: () => request.openAudit()?.begin(),
    beginAccessChange: (access) => request.openAudit()?.beginAccessChange(access),
    admit: async (identity) => {
      await request.admit(identity);
      return request.chargeTo(identity);
    },
    stopCountingAsLoad: () => admission.stopCountingAsLoad(),
  };
}
