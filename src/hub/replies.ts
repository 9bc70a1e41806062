/** The replies of the Hub API that are not files. */
import { utf8 } from '../base/bytes.ts';
import type { Reply } from '../s3/operation.ts';
import type { HubCall } from './route.ts';

export function jsonReply(value: unknown, headers: Readonly<Record<string, string>> = {}): Reply {
  const body = { kind: 'bytes', bytes: utf8(JSON.stringify(value)) } as const;
  return { status: 200, headers: { 'content-type': 'application/json', ...headers }, body };
}

/** Where the next page begins. The link has the request's query with these changes, and by default its path. */
type NextPage = { readonly path?: string; readonly query?: Readonly<Record<string, string>> };

/** Clients follow the header `Link` until a page has none. */
export function pageReply(call: HubCall, entries: readonly object[], next: NextPage | undefined): Reply {
  if (next === undefined) return jsonReply(entries);
  const query = new URLSearchParams(call.query);
  for (const [name, value] of Object.entries(next.query ?? {})) query.set(name, value);
  return jsonReply(entries, { link: `<${call.endpoint}${next.path ?? call.path}?${query}>; rel="next"` });
}

/** Returns the number of entries that the client wants in one page, at most `max`. */
export function pageSize({ query }: HubCall, max: number): number {
  return Math.min(max, Number(/^[1-9]\d*$/.exec(query.get('limit') ?? '')?.[0] ?? max));
}
