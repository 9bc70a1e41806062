/** Tells a client where the Xet routes of a repository are. Xet calls their common prefix `casUrl`. */

import type { Reply } from '../../../api/s3/operation.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';
import { nameOf } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall } from '../route.ts';

/** Clients are asked to refresh a token after this time, which leaves a margin for clocks that are behind. */
const refreshMs = 1800_000;

type Access = 'read' | 'write';

/** An id never contains two hyphens, and its slash must not let the scope of `namespace` cover `namespace/name`. */
export function xetScope(access: Access, { type, id }: RepositoryName): string {
  return `/xet/${access}/${type}/${id.replace('/', '--')}`;
}

/** Returns the repository of a route whose path begins with `/xet/ACCESS/:type/:name`. */
export function xetRepository({ params }: HubCall): RepositoryName {
  return nameOf({ params: { ...params, id: params.name?.replace('--', '/') } });
}

/**
 * The `casUrl` is the scope and one more segment. The token must not be limited to that segment, because a client that
 * refreshes its token keeps its first `casUrl`.
 */
export function tokenReply(call: HubCall, scope: string, segment: string, lifetimeMs: number): Reply {
  const casUrl = `${call.endpoint}${scope}/${segment}`;
  const scoped = call.scopedToken(scope, lifetimeMs);
  const exp = Math.floor(
    Math.min(call.clock.wallMs() + refreshMs, scoped?.expiresAtMs ?? Number.POSITIVE_INFINITY) / 1000,
  );
  // An anonymous client needs a token, too. The hub ignores tokens that are not its own.
  const accessToken = scoped?.token ?? 'anonymous';
  const headers = { 'x-xet-cas-url': casUrl, 'x-xet-access-token': accessToken, 'x-xet-token-expiration': `${exp}` };
  return jsonReply({ casUrl, exp, accessToken }, { ...headers, 'cache-control': 'no-store' });
}
