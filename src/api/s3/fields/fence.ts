/**
 * The header that makes a write depend on a lock: `x-amz-meta-copyset-lock: NAME:TOKEN`, with a percent-encoded name.
 * It looks like user metadata because stock clients can send that, but it is never stored with the object.
 */

import { uriEncode } from '../../../contracts/s3/sigv4/canonical.ts';
import type { Fence } from '../../../store/object/app-lock-contract.ts';
import { s3Error } from '../errors.ts';
import type { HeaderFields } from '../request.ts';

export const fenceHeader = 'x-amz-meta-copyset-lock';

export function printFence({ name, token }: Fence): string {
  return `${uriEncode(name, { keepSlash: true })}:${token}`;
}

/** An empty or malformed header is an error, because the client believes that its write is protected. */
export function readFence(headers: HeaderFields): Fence | undefined {
  const text = headers.get(fenceHeader);
  if (text === undefined) return undefined;
  const [, encoded = '', digits] = /^([ -~]+):(\d+)$/.exec(text) ?? [];
  const [name, token] = [decode(encoded), Number(digits)];
  if (name && Buffer.byteLength(name) <= 1024 && Number.isSafeInteger(token)) return { name, token };
  throw s3Error('InvalidArgument', `${fenceHeader} must be NAME:TOKEN, as in the field "fence" of the lock`);
}

function decode(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined; // The caller reports the malformed header.
  }
}
