/** Tables of the S3 reference, generated from the declarations of the operations. */
import { s3Codes } from '../../src/api/s3/errors.ts';
import type { AnyOperation } from '../../src/api/s3/operation.ts';
import { operations } from '../../src/api/s3/operations/operations.ts';
import { refusedHeaders, unsupportedOperations } from '../../src/api/s3/routes.ts';
import { markdownTable } from './table.ts';

const targets = { service: '/', bucket: '/bucket', object: '/bucket/key' } as const;
const bodies = { none: '', document: 'XML', archive: 'tar', object: 'bytes' } as const;

export function printOperations(): string {
  const real = operations.filter(({ fixedReply }: AnyOperation) => fixedReply === undefined);
  const rows = real.map((operation: AnyOperation) => [
    operation.name,
    requestOf(operation),
    codeList(operation.query ?? []),
    codeList((operation.headers ?? []).map(withStar)),
    operation.batchOf && operation.body === 'document' ? 'JSON' : bodies[operation.body],
    codeList([operation.action, ...(operation.versionAction === undefined ? [] : [operation.versionAction])]),
  ]);
  return markdownTable(['operation', 'request', 'query parameters', 'headers', 'body', 'action'], rows);
}

/** The request line that selects this operation, with the required header if there is one. */
function requestOf({ method, level, when = {} }: AnyOperation): string {
  const pairs = Object.entries(when.query ?? {}).map(([name, value]) => (value === true ? name : `${name}=${value}`));
  const query = pairs.length === 0 ? '' : `?${pairs.join('&')}`;
  const header = when.header === undefined ? '' : ` with \`${when.header}\``;
  return `\`${method} ${targets[level]}${query}\`${header}`;
}

export function printFixedReplies(): string {
  const rows = operations.flatMap((operation: AnyOperation) => {
    const { name, fixedReply, action } = operation;
    return fixedReply === undefined ? [] : [[name, requestOf(operation), fixedReply, codeList([action])]];
  });
  return markdownTable(['operation', 'request', 'response', 'action'], rows);
}

export function printUnsupportedOperations(): string {
  const rows = Object.entries(unsupportedOperations).map(([name, request]) => [name, `\`${request}\``]);
  return markdownTable(['operation', 'request'], rows);
}

export function printRefusedHeaders(): string {
  const rows = refusedHeaders.map(({ name, purpose, on, harmlessValues = [] }) => [
    codeList([withStar(name)]),
    purpose,
    on === 'writes' ? 'PUT, POST, DELETE' : 'all',
    codeList(harmlessValues),
  ]);
  return markdownTable(['header', 'purpose', 'refused on', 'accepted values'], rows);
}

export function printCodes(): string {
  const rows = Object.entries(s3Codes).map(([code, { status, text }]) => [`\`${code}\``, String(status), text]);
  return markdownTable(['code', 'status', 'message'], rows);
}

function withStar(name: string): string {
  return name.endsWith('-') ? `${name}*` : name;
}

function codeList(names: readonly string[]): string {
  return names.map((name) => `\`${name}\``).join(' ');
}
