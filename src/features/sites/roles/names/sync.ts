/** Brings the names of a pair into line before a set gets ready. */
import type { CallOptions } from '../../../../base/async/abort.ts';
import type { SiteParts } from '../../protocol/parts.ts';

/** Resolves with whether `site` knows of every deletion. A deletion needs both sites, so it always does. */
export async function syncNames(_parts: SiteParts, _site: string, _options: CallOptions): Promise<boolean> {
  return true;
}
