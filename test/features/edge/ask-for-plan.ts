/** Calls a site with the token of an edge, to see what the edge gets. */
import { GetObjectCommand, type GetObjectCommandInput, type S3 } from '@aws-sdk/client-s3';
import { getSignedUrl } from '@aws-sdk/s3-request-presigner';
import { systemClock as clock } from '../../../src/base/clock.ts';
import { createLog } from '../../../src/base/observe/log.ts';
import { parseToken } from '../../../src/features/edge/site/token.ts';
import { Upstream, upstreamName } from '../../../src/features/edge/upstream.ts';
import type { Peers } from '../../../src/features/sites/peers.ts';
import { forwardToHomes } from '../../../src/features/sites/requests/forward.ts';
import type { ReadPlan } from '../../../src/store/object/read-plan.ts';

/** `await using` closes the connection. */
export function connectAsEdge(token: string) {
  const log = createLog({ level: 'error', clock, write: () => undefined });
  const upstream = new Upstream({ token: parseToken(token), clock, log });
  return { peers: upstream.peers, [Symbol.asyncDispose]: () => upstream.close() };
}

/** Forwards a GET with the key of `signer`. `wire` is the whole answer of the site. */
export async function askForPlan(
  token: string,
  signer: S3,
  object: GetObjectCommandInput,
  flags: object = { acceptsPlan: true },
) {
  await using upstream = connectAsEdge(token);
  const { host, pathname, search } = new URL(await getSignedUrl(signer, new GetObjectCommand(object)));
  const wire: Buffer[] = [];
  const call: Peers['call'] = async function* (...request) {
    for await (const bytes of upstream.peers.call(...request)) {
      wire.push(Buffer.from(bytes));
      yield bytes;
    }
  };
  const send = forwardToHomes({ peers: { call }, awaitForwarded: async () => true, flush: async () => undefined });
  const origin = { site: upstreamName, requestId: 'A', domains: [], clientAddress: '::1', isSecure: true };
  const request = { ...origin, method: 'GET', target: pathname + search, headers: ['host', host], ...flags };
  const { plan, body } = await send(request, (async function* () {})());
  const bodyBytes = (await Array.fromAsync(body)).reduce((sum, { bytes }) => sum + bytes.byteLength, 0);
  return { plan: plan as ReadPlan, bodyBytes, wire: Buffer.concat(wire) };
}
