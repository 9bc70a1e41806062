/** Tells clients which files they must download over Xet. All other files take the cheaper path of plain HTTP. */
import type { HubFile } from '../../../contracts/hub/documents.ts';
import type { Revision } from '../lookup.ts';
import type { HubCall } from '../route.ts';

/**
 * Clients treat the Xet hash as an opaque name, under which their cache shares a file between repositories. So the
 * SHA-256 can stand in for it, and the server needs no chunker.
 */
export function xetHashOf({ limits }: HubCall, { size, sha256 }: HubFile): string | undefined {
  return size > limits.maxPlainHubFileBytes ? sha256 : undefined;
}

/** The headers for the route `resolve`. */
export function xetHeaders(call: HubCall, { repository, commit }: Revision, file: HubFile): Record<string, string> {
  const hash = xetHashOf(call, file);
  if (hash === undefined) return {};
  const url = `${call.endpoint}/api/${repository.type}/${repository.id}/xet-read-token/${commit.id}`;
  return { 'x-xet-hash': hash, link: `<${url}>; rel="xet-auth"` };
}
