/** Tells a client where the Xet routes of a repository are. Xet calls their common prefix `casUrl`. */
import type { RepositoryName } from '../../hub-format/layout.ts';
import type { Reply } from '../../s3/operation.ts';
import { nameOf } from '../lookup.ts';
import { jsonReply } from '../replies.ts';
import type { HubCall } from '../route.ts';

const lifetimeMs = 3600_000;

type Access = 'read' | 'write';

/** An id never contains two hyphens, and its slash must not let the scope of `owner` cover `owner/name`. */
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
export function tokenReply(call: HubCall, scope: string, segment: string): Reply {
  const casUrl = `${call.endpoint}${scope}/${segment}`;
  // The margin keeps a client whose clock is a little behind from using a token that has expired.
  const exp = Math.floor((call.clock.wallMs() + lifetimeMs / 2) / 1000);
  // An anonymous client needs a token, too. The hub ignores tokens that are not its own.
  const accessToken = call.scopedToken(scope, lifetimeMs) ?? 'anonymous';
  const headers = { 'x-xet-cas-url': casUrl, 'x-xet-access-token': accessToken, 'x-xet-token-expiration': `${exp}` };
  return jsonReply({ casUrl, exp, accessToken }, { ...headers, 'cache-control': 'no-store' });
}
