/** Calls a site with the token of an edge, so that a test can choose what any number of members report. */
import { systemClock as clock } from '../../src/base/clock.ts';
import { silentLog as log } from '../../src/base/observe/log.ts';
import { GiB } from '../../src/base/units.ts';
import type { MemberInfo } from '../../src/features/edge/site/member-records.ts';
import { type SyncRequest, syncEdge } from '../../src/features/edge/site/messages.ts';
import { parseToken } from '../../src/features/edge/site/token.ts';
import { Upstream, upstreamName } from '../../src/features/edge/upstream.ts';
import { ask } from '../../src/features/sites/peers.ts';
import type { TestSite } from './joined-sites.ts';

const usage = { budgetBytes: 100 * GiB, usedBytes: 4 * GiB, pinnedBytes: GiB, missingBytes: 0, atMs: 0 };
const report = { ...usage, fromSiteBytes: GiB, fromMembersBytes: 3 * GiB, fromDiskBytes: 8 * GiB };

/** Creates the bucket `models` and the edge `gpu`. */
export async function addFleet(site: TestSite) {
  await site.client().createBucket({ Bucket: 'models' });
  const token = parseToken((await site.admin.addEdge({ name: 'gpu', buckets: ['models'] })).token);
  const upstream = new Upstream({ token, clock, log });
  const sync = (name: string, info: Partial<MemberInfo> = {}, request: Partial<SyncRequest> = {}) => {
    const member = { name, address: '10.0.0.1:7904', unreachable: [], sentWrongBytes: [], ...info };
    return ask({ peers: upstream.peers, site: upstreamName }, syncEdge, { report, member, ...request });
  };
  return { id: token.id, sync, [Symbol.asyncDispose]: () => upstream.close() };
}
