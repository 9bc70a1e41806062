/** Divides long lists into pages. */
import type { Reply } from '../../api/s3/operation.ts';
import { arrayPieces } from '../../base/text/json.ts';
import { longJsonReply } from './replies.ts';
import type { HubCall } from './route.ts';

/** Where the next page begins. The link has the request's query with these changes, and by default its path. */
type NextPage = { readonly path?: string; readonly query?: Readonly<Record<string, string>> };

/** Clients follow the header `Link` until a page has none. */
export function pageReply(call: HubCall, entries: readonly object[], next: NextPage | undefined): Promise<Reply> {
  if (next === undefined) return longJsonReply(arrayPieces(entries));
  const query = new URLSearchParams(call.query);
  for (const [name, value] of Object.entries(next.query ?? {})) query.set(name, value);
  return longJsonReply(arrayPieces(entries), {
    link: `<${call.endpoint}${next.path ?? call.path}?${query.toString()}>; rel="next"`,
  });
}

/** Returns the number of entries that the client wants in one page, at most `max`. */
export function pageSize({ query }: HubCall, max: number): number {
  return Math.min(max, Number(/^[1-9]\d*$/.exec(query.get('limit') ?? '')?.[0] ?? max));
}
