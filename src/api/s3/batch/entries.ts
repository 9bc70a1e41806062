/** Reads the entries of a batch from its JSON document, and turns each entry into the head of a request. */
import { computeInSteps } from '../../../base/async/steps.ts';
import { parsingJson } from '../../../base/text/json.ts';
import { KiB } from '../../../base/units.ts';
import { type BatchEntry, maxBatchEntries } from '../../../contracts/s3/batch.ts';
import { type Payload, readText } from '../body.ts';
import { s3Error } from '../errors.ts';
import { encryptionHeaderNames, sourceKeyHeaders } from '../fields/encryption.ts';
import { fenceHeader } from '../fields/fence.ts';
import type { S3Limits } from '../limits.ts';
import { HeaderFields, type RequestHead, toHeader } from '../request.ts';
import type { Entry } from './contract.ts';

const jsonLimits = { maxDepth: 4, maxValues: 64 * maxBatchEntries, maxNamePairs: 10_000, maxPieceLength: 256 * KiB };

/** Rejects unless the whole document is verified and well-formed. Keys and headers are checked with their entry. */
export async function readEntries(body: Payload): Promise<readonly BatchEntry[]> {
  const text = await readText(body);
  const document = await computeInSteps(parsingJson(text, jsonLimits)).catch((error: unknown) => {
    throw error instanceof SyntaxError ? malformed(error.message) : error;
  });
  const objects = isRecord(document) && Object.keys(document).length === 1 ? document.objects : undefined;
  if (!Array.isArray(objects)) throw malformed('it must have only the list "objects"');
  if (objects.length > maxBatchEntries) throw tooManyEntries();
  const wrong = objects.findIndex((each) => !isEntry(each));
  if (wrong >= 0)
    throw malformed(`entry ${wrong} must have "key", and may have "versionId" and "headers", all as text`);
  return objects;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** An unknown field is refused, because a misspelled `versionId` would read another version. */
function isEntry(value: unknown): boolean {
  if (!isRecord(value)) return false;
  const { key, versionId = '', headers = {}, ...others } = value;
  if (Object.keys(others).length > 0 || !isRecord(headers)) return false;
  return [key, versionId, ...Object.values(headers)].every((each) => typeof each === 'string');
}

function malformed(problem: string) {
  return s3Error('InvalidRequest', `The body of a batch must be JSON like {"objects": [{"key": "a"}]}, but ${problem}`);
}

export function tooManyEntries() {
  return s3Error('InvalidRequest', `A batch can have at most ${maxBatchEntries} entries; send several batches`);
}

/** Policies can test these headers, so each entry has those of the batch. */
const senderHeaders = ['host', 'authorization', 'referer', 'user-agent', 'x-amz-content-sha256', 'x-copyset-read'];

/** An entry has no signature and no framing of its own. */
const reservedHeaders: ReadonlySet<string> = new Set([
  ...senderHeaders,
  'content-length',
  'transfer-encoding',
  'x-amz-date',
  'x-amz-decoded-content-length',
  'x-amz-security-token',
  'x-amz-trailer',
]);

/** These headers of a batch apply to each entry. */
export const sharedHeaders: readonly string[] = [
  fenceHeader,
  ...encryptionHeaderNames,
  ...sourceKeyHeaders,
  'x-amz-checksum-mode',
  'x-amz-expected-bucket-owner',
  'x-amz-source-expected-bucket-owner',
  'x-amz-storage-class',
];

type HeadLimits = Pick<S3Limits, 'maxHeaders' | 'maxHeadBytes'>;

/**
 * Returns a function that makes the head of an entry's request, and throws if the entry's headers are not allowed. The
 * head keeps the batch's target, because the key is passed on without being encoded and parsed again.
 */
export function entryHeads(batch: RequestHead, method: string, limits: HeadLimits): (entry: Entry) => RequestHead {
  const common = [...senderHeaders, ...sharedHeaders].flatMap((name) =>
    batch.headers.all(name).flatMap((value) => [name, value]),
  );
  const plain = { ...batch, method, headers: new HeaderFields(common) };
  return ({ headers, content }) => {
    if (headers === undefined && content === undefined) return plain;
    const raw = content === undefined ? [...common] : [...common, 'content-length', String(content.byteLength)];
    let bytes = 0;
    for (const pair of Object.entries(headers ?? {})) {
      const [given, value] = toHeader('header', pair);
      const name = given.toLowerCase();
      bytes += name.length + value.length;
      if (bytes > limits.maxHeadBytes || raw.length >= 2 * limits.maxHeaders)
        throw s3Error('RequestHeaderSectionTooLarge');
      if (reservedHeaders.has(name)) throw s3Error('InvalidArgument', `An entry cannot have the header ${name}`);
      if (!plain.headers.has(name)) raw.push(name, value);
      else if (plain.headers.get(name) !== value)
        throw s3Error('InvalidArgument', `The batch has the header ${name}, so an entry cannot have another value`);
    }
    return { ...plain, headers: new HeaderFields(raw) };
  };
}
