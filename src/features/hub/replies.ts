/** The replies of the Hub API that are not files. */

import type { Reply } from '../../api/s3/operation.ts';
import { utf8 } from '../../base/bytes.ts';

export function jsonReply(value: unknown, headers: Readonly<Record<string, string>> = {}): Reply {
  const body = { kind: 'bytes', bytes: utf8(JSON.stringify(value)) } as const;
  return { status: 200, headers: { 'content-type': 'application/json', ...headers }, body };
}
