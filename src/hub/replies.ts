/** The replies of the Hub API that are not files. */
import { utf8 } from '../base/bytes.ts';
import type { Reply } from '../s3/operation.ts';

export function jsonReply(value: unknown, headers: Readonly<Record<string, string>> = {}): Reply {
  const body = { kind: 'bytes', bytes: utf8(JSON.stringify(value)) } as const;
  return { status: 200, headers: { 'content-type': 'application/json', ...headers }, body };
}
