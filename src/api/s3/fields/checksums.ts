/** Checksums in headers and documents (docs.aws.amazon.com/AmazonS3/latest/API/API_Checksum.html). */
import {
  type ChecksumKind,
  type ChecksumValue,
  checksumBytes,
  isCombinable,
  type ObjectChecksum,
} from '../../../contracts/s3/checksum.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import type { ObjectInfo, UploadChecksum } from '../../../store/object/store.ts';
import { s3Error } from '../errors.ts';
import type { HeaderFields } from '../request.ts';
import type { XmlElement } from '../xml.ts';
import { base64, strictBase64 } from './values.ts';

type ChecksumType = ObjectChecksum['type'];

const typeNames = { whole: 'FULL_OBJECT', composite: 'COMPOSITE' } as const satisfies Record<ChecksumType, string>;

export function checksumTypeName(type: ChecksumType): string {
  return typeNames[type];
}

/** The name of an algorithm as it appears in `x-amz-checksum-algorithm` and `<ChecksumAlgorithm>`. */
export function algorithmName(kind: ChecksumKind): string {
  return kind.toUpperCase();
}

export const checksumElementNames: readonly string[] = Object.keys(checksumBytes).map((kind) =>
  elementName(kind as ChecksumKind),
);

function elementName(kind: ChecksumKind): string {
  return `Checksum${algorithmName(kind)}`;
}

/** The checksum header of a part. As in S3, the checksum type is not included. */
export function partChecksumHeaders(checksum: ObjectChecksum | undefined): Readonly<Record<string, string>> {
  return checksum === undefined ? {} : { [checksumHeader(checksum.kind)]: base64(checksum.digest) };
}

export function partChecksumElements(checksum: ObjectChecksum | undefined): XmlFields {
  return checksum === undefined ? {} : { [elementName(checksum.kind)]: base64(checksum.digest) };
}

/** The checksum of one part of an object, or undefined if it is not stored. Parts are numbered from 1. */
export function checksumOfPart({ checksum, partDigests }: PartsInfo, number: number): ObjectChecksum | undefined {
  if (checksum === undefined || partDigests === undefined) return undefined;
  const bytes = checksumBytes[checksum.kind];
  return { ...checksum, digest: partDigests.subarray((number - 1) * bytes, number * bytes) };
}

type PartsInfo = Pick<ObjectInfo, 'checksum' | 'partDigests'>;
type ChecksummedObject = { readonly checksum: ObjectChecksum | undefined; readonly partBytes: readonly number[] };

export function checksumHeaders({ checksum, partBytes }: ChecksummedObject): Readonly<Record<string, string>> {
  if (checksum === undefined) return {};
  return {
    [checksumHeader(checksum.kind)]: checksumText(checksum, partBytes.length),
    'x-amz-checksum-type': checksumTypeName(checksum.type),
  };
}

export function checksumElements({ checksum, partBytes }: ChecksummedObject): XmlFields {
  if (checksum === undefined) return {};
  return {
    [elementName(checksum.kind)]: checksumText(checksum, partBytes.length),
    ChecksumType: checksumTypeName(checksum.type),
  };
}

/** The checksum elements for GetObjectAttributes, which does not append the number of parts to the checksum. */
export function plainChecksumElements(checksum: ObjectChecksum): XmlFields {
  return { ...partChecksumElements(checksum), ChecksumType: checksumTypeName(checksum.type) };
}

/** Formats a checksum. A composite checksum ends with `-` and the number of parts. */
function checksumText({ digest, type }: ObjectChecksum, parts: number): string {
  return type === 'composite' ? `${base64(digest)}-${parts}` : base64(digest);
}

export function uploadChecksumElements(checksum: UploadChecksum | undefined): XmlFields {
  if (checksum === undefined) return {};
  return { ChecksumAlgorithm: algorithmName(checksum.kind), ChecksumType: checksumTypeName(checksum.type) };
}

export function uploadChecksumHeaders(checksum: UploadChecksum | undefined): Readonly<Record<string, string>> {
  if (checksum === undefined) return {};
  return {
    'x-amz-checksum-algorithm': algorithmName(checksum.kind),
    'x-amz-checksum-type': checksumTypeName(checksum.type),
  };
}

/**
 * Parses the checksum headers of CreateMultipartUpload
 * (docs.aws.amazon.com/AmazonS3/latest/API/API_CreateMultipartUpload.html).
 */
export function requestedUploadChecksum(headers: HeaderFields): UploadChecksum | undefined {
  const kind = requestedKind(headers);
  const asked = requestedType(headers);
  if (kind === undefined) {
    if (asked === undefined) return undefined;
    throw s3Error('InvalidRequest', 'x-amz-checksum-type needs an x-amz-checksum-algorithm');
  }
  const type = asked ?? (kind === 'crc64nvme' ? 'whole' : 'composite');
  const isPossible = type === 'whole' ? isCombinable(kind) : kind !== 'crc64nvme';
  if (isPossible) return { kind, type };
  throw s3Error('InvalidRequest', `The ${typeNames[type]} checksum type cannot be used with ${algorithmName(kind)}`);
}

export function requestedKind(headers: HeaderFields): ChecksumKind | undefined {
  const name = headers.get('x-amz-checksum-algorithm');
  if (name === undefined) return undefined;
  const kind = checksumKindOf(checksumHeader(name.toLowerCase() as ChecksumKind));
  if (kind === undefined) {
    const names = Object.keys(checksumBytes).map((each) => algorithmName(each as ChecksumKind));
    throw s3Error('InvalidRequest', `x-amz-checksum-algorithm must be one of ${names.join(', ')}`);
  }
  return kind;
}

export function requestedType(headers: HeaderFields): ChecksumType | undefined {
  const name = headers.get('x-amz-checksum-type')?.toUpperCase();
  if (name === undefined) return undefined;
  if (name === typeNames.whole) return 'whole';
  if (name === typeNames.composite) return 'composite';
  throw s3Error('InvalidRequest', 'x-amz-checksum-type must be COMPOSITE or FULL_OBJECT');
}

/**
 * Parses the object's checksum from the headers of CompleteMultipartUpload. The value may end with `-` and the number
 * of parts.
 */
export function expectedObjectChecksum(headers: HeaderFields, parts: number): ChecksumValue | undefined {
  const names = checksumNames(headers);
  const [name] = names;
  if (name === undefined) return undefined;
  if (names.length > 1) throw s3Error('InvalidRequest', `Only one checksum may be sent, not ${names.join(' and ')}`);
  const kind = checksumKindOf(name) as ChecksumKind;
  const [value = '', count] = headers.required(name).split('-');
  if (count !== undefined && count !== String(parts)) {
    throw s3Error('BadDigest', `${name} is for ${count} parts, but the document lists ${parts}`);
  }
  return { kind, digest: parseChecksum(kind, value) };
}

/** The checksum in an element such as `<Part>`. */
export function elementChecksum(element: XmlElement): ChecksumValue | undefined {
  const found = (Object.keys(checksumBytes) as ChecksumKind[]).flatMap((kind) => {
    const text = element.textOf(elementName(kind));
    return text === undefined ? [] : [{ kind, digest: parseChecksum(kind, text.trim()) }];
  });
  if (found.length > 1) throw s3Error('InvalidRequest', `Only one checksum may be sent in <${element.name}>`);
  return found[0];
}

const headerPrefix = 'x-amz-checksum-';

export function checksumHeader(kind: ChecksumKind): string {
  return headerPrefix + kind;
}

/**
 * The checksum algorithm that a header or trailer name refers to, or undefined if the name is not that of a checksum.
 */
export function checksumKindOf(name: string): ChecksumKind | undefined {
  const kind = name.slice(headerPrefix.length);
  return name.startsWith(headerPrefix) && Object.hasOwn(checksumBytes, kind) ? (kind as ChecksumKind) : undefined;
}

/** The names of all headers that contain a checksum. */
export function checksumNames(headers: HeaderFields): readonly string[] {
  const names: string[] = [];
  for (const name of headers.names) {
    if (name.startsWith(headerPrefix) && checksumKindOf(name) !== undefined) names.push(name);
  }
  return names;
}

export function parseChecksum(kind: ChecksumKind, value: string): Uint8Array {
  const digest = strictBase64(value, checksumBytes[kind]);
  if (digest === undefined) throw s3Error('InvalidRequest', `Value for ${checksumHeader(kind)} is invalid`);
  return digest;
}

const emptyBodyChecksums: Readonly<Record<ChecksumKind, string>> = {
  crc32: 'AAAAAA==',
  crc32c: 'AAAAAA==',
  crc64nvme: 'AAAAAAAAAAA=',
  sha1: '2jmj7l5rSw0yVb/vlWAYkK/YBwk=',
  sha256: '47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=',
  md5: '1B2M2Y8AsgTpgAmY7PhCfg==',
  sha512: 'z4PhNX7vuL3xVChQ1m2AB9Yg5AULVxXcg/SpIdNs6c5H0NE8XYXysP+DGNKHfuwvY7kxvUdBeoGlODJ6+SfaPg==',
  xxhash64: '70bbN1HY6Zk=',
  xxhash3: 'LQaABTjTlMI=',
  xxhash128: 'maoG0wFHmNhgAcMkRo1Jfw==',
};

/** Whether this header or query parameter contains the checksum of an empty body. */
export function isChecksumOfNothing(name: string, value: string): boolean {
  const kind = checksumKindOf(name);
  return kind !== undefined && emptyBodyChecksums[kind] === value;
}

/**
 * Refuses a checksum in a write that has no body, such as a copy. The client would believe that the checksum was
 * verified.
 */
export function refuseChecksumWithoutBody(headers: HeaderFields): void {
  const name = checksumNames(headers).find((each) => !isChecksumOfNothing(each, headers.required(each)));
  if (name !== undefined) throw s3Error('InvalidRequest', `This operation has no body to verify with ${name}`);
}
