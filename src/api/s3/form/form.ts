/**
 * An upload from a browser form is translated into the PutObject request that means the same. It is then authorized and
 * stored by the same code. Source: "POST Object", Amazon S3 API reference.
 *
 * 1. `readForm` reads the fields, which contain the key and the signature.
 * 2. The authenticator verifies the signature of the policy document, and checks the fields against the document.
 * 3. `putHead` turns the fields into headers.
 * 4. The file is stored. It is committed only if the rest of the form is in order.
 */

import { utf8 } from '../../../base/bytes.ts';
import { type ByteSource, byteSourceOf, type PooledBuffer, unpooled } from '../../../base/streams/byte-source.ts';
import { maxKeyBytes } from '../../../contracts/s3/names.ts';
import { s3Error } from '../errors.ts';
import { keyFromBytes, type ObjectTarget, type RequestHead } from '../request.ts';
import { hasMeaning } from './field-names.ts';
import { type Field, FormReader, maxFieldBytes } from './form-reader.ts';

export type SizeRange = { readonly minBytes: number; readonly maxBytes: number };

export type Form = {
  readonly target: ObjectTarget;
  /** The fields before the file, by their names in lower case. `${filename}` has been replaced. */
  readonly fields: ReadonlyMap<string, string>;
  /** The file. Reading it fails if its size is outside the range. */
  file(range: SizeRange | undefined): ByteSource;
  /** The whole body for another site, or undefined if part of it is gone. */
  original(): ByteSource | undefined;
};

export function hasFormBody({ method, headers }: RequestHead): boolean {
  return method === 'POST' && /^multipart\/form-data\b/i.test(headers.all('content-type').join());
}

/** In a form upload, the fields take the place of these headers. */
const misplacedHeader = /^(?:authorization$|content-md5$|if-|x-copyset-|x-amz-(?!date$|user-agent$))/;

export async function readForm({ headers }: RequestHead, bucket: string, source: ByteSource): Promise<Form> {
  const misplaced = headers.names.find((name) => misplacedHeader.test(name));
  if (misplaced !== undefined)
    throw s3Error('InvalidArgument', `A form upload cannot have the header ${misplaced}; use the fields of the form`);
  const reader = new FormReader(headers.required('content-type'), source);
  const sent = await reader.readFields();
  const fields = collectFields(sent.fields, sent.filename);
  const key = fields.get('key');
  if (!key) throw s3Error('InvalidArgument', 'POST requires a field named key, before the file');
  if ((fields.get('bucket') ?? bucket) !== bucket)
    throw s3Error('AccessDenied', 'The field bucket names another bucket than the URL');
  return {
    target: { level: 'object', bucket, key: keyFromBytes(utf8(key)) },
    fields,
    file: (range) => byteSourceOf(checkedFile(reader, range)),
    original: () => reader.original(),
  };
}

const filenameVariable = /\$\{filename\}/g;

function collectFields(sent: readonly Field[], filename: string): Map<string, string> {
  if (filename.length > maxKeyBytes) throw s3Error('InvalidArgument', 'The name of the file is too long');
  const fields = new Map<string, string>();
  const variables = sent.reduce((sum, [, template]) => sum + (template.match(filenameVariable)?.length ?? 0), 0);
  if (variables * filename.length > maxFieldBytes) throw s3Error('MaxPostPreDataLengthExceededError');
  for (const [name, template] of sent) {
    if (name.startsWith('x-ignore-')) continue;
    const value = template.replace(filenameVariable, () => filename);
    const earlier = fields.get(name);
    if (earlier !== undefined && !name.startsWith('x-amz-meta-'))
      throw s3Error('InvalidArgument', `The field ${name} was sent more than once`);
    fields.set(name, earlier === undefined ? value : `${earlier},${value}`);
  }
  return fields;
}

async function* checkedFile(reader: FormReader, range: SizeRange | undefined): AsyncGenerator<PooledBuffer> {
  const { minBytes = 0, maxBytes = Number.POSITIVE_INFINITY } = range ?? {};
  const pieces = reader.readFile();
  let total = 0;
  let next = await pieces.next();
  for (; next.done !== true; next = await pieces.next()) {
    total += next.value.byteLength;
    if (total > maxBytes) throw s3Error('EntityTooLarge', `The policy allows files of at most ${maxBytes} bytes`);
    yield unpooled(next.value);
  }
  if (total < minBytes) throw s3Error('EntityTooSmall', `The policy requires files of at least ${minBytes} bytes`);
  // S3 ignores all fields after the file, such as the submit button. Here, none that has a meaning is ignored.
  const late = next.value.find(hasMeaning);
  if (late === 'file') throw s3Error('InvalidArgument', 'POST requires exactly one file');
  if (late !== undefined) throw s3Error('InvalidArgument', `The field ${late} must come before the file`);
}
