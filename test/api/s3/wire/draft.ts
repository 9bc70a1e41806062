/** Creates a valid request for each route from its declaration, so that new routes are tested automatically. */
import type { AnyOperation } from '../../../../src/api/s3/operation.ts';
import { emptySha256, type HeaderList, sha256Hex } from '../../../support/s3-signer.ts';

/** An unsigned request. `payload` is its x-amz-content-sha256. */
export type Draft = {
  readonly method: string;
  readonly target: string;
  /** Without Host and the headers of the signature. */
  readonly headers: HeaderList;
  readonly body: Buffer;
  readonly payload: string;
};

export const wireBucket = 'wire';
export const emptyBucket = 'wire-empty';

/** The existing objects that requests refer to, so that a wrongly accepted request changes something. */
export type Names = { readonly uploadId: string };

/** A valid request for this operation. */
export function draftOf(operation: AnyOperation, names: Names): Draft {
  const body = Buffer.from(bodies[operation.body]);
  const header = operation.when?.header;
  const headers =
    header === undefined ? [] : [[header, operation.when?.headerValue ?? headerValues[header] ?? '1'] as const];
  return withBody({ method: operation.method, target: targetOf(operation, names), headers, body, payload: '' }, body);
}

/** The content is not what any operation expects as XML; only the way it is sent matters. */
const bodies = {
  none: '',
  document: '<Wire>a document</Wire>',
  object: 'the bytes of an object',
  archive: 'the bytes of an archive',
} as const;

const headerValues: Readonly<Record<string, string>> = { 'x-amz-copy-source': `${wireBucket}/other` };

function targetOf({ level, method, when }: AnyOperation, { uploadId }: Names): string {
  const values: Readonly<Record<string, string>> = { uploadId, partNumber: '2' };
  const pairs = Object.entries(when?.query ?? {}).map(([name, value]) => {
    const given = values[name] ?? (value === true ? '' : value);
    return given === '' ? name : `${name}=${given}`;
  });
  const query = pairs.length === 0 ? '' : `?${pairs.sort().join('&')}`;
  if (level === 'service') return `/${query}`;
  if (level === 'object') return `/${wireBucket}/key${query}`;
  const isWhole = pairs.length === 0;
  if (isWhole && method === 'DELETE') return `/${emptyBucket}`;
  if (isWhole && method === 'PUT') return '/wire-new';
  return `/${wireBucket}${query}`;
}

/** Replaces the body, with correct length and hash. */
export function withBody(draft: Draft, body: Buffer): Draft {
  const needsLength = body.byteLength > 0 || draft.method === 'PUT' || draft.method === 'POST';
  const length = needsLength ? [['content-length', String(body.byteLength)] as const] : [];
  const headers = [...draft.headers.filter(([name]) => name !== 'content-length'), ...length];
  return { ...draft, headers, body, payload: body.byteLength === 0 ? emptySha256 : sha256Hex(body) };
}

export function withHeaders(draft: Draft, ...more: HeaderList): Draft {
  return { ...draft, headers: [...draft.headers, ...more] };
}
