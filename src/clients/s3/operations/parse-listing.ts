/**
 * Parses a page of ListObjectsV2. A general parser of XML takes several times longer for a page than the store needs to
 * write it, so the entries that have the usual form are read with one pattern, and the parser gets only the rest.
 */
import { isAscii } from 'node:buffer';
import { asBuffer } from '../../../base/bytes.ts';
import { coldClass } from '../../../contracts/s3/storage-class.ts';
import type { S3ListedObject } from '../client.ts';
import { parseXml, type XmlNode } from '../wire/xml.ts';

/** `firstObjects` precede the `Contents` among the children. */
export type Listing = XmlNode & { readonly firstObjects: readonly S3ListedObject[] };

/** An entry as Copyset, Amazon and MinIO write it, if its key is percent-encoded or has only plain characters. */
const partsOfEntry = [
  /<Contents><Key>([\w.~/*%+-]+)<\/Key><LastModified>([\w.:-]+)<\/LastModified>/,
  /<ETag>(?:&quot;|&#34;|")([\w-]+)(?:&quot;|&#34;|")<\/ETag>/,
  /(?:<ChecksumAlgorithm>\w+<\/ChecksumAlgorithm>)?(?:<ChecksumType>\w+<\/ChecksumType>)?<Size>(\d+)<\/Size>/,
  /(?:<Owner><ID>\w*<\/ID><DisplayName>\w*<\/DisplayName><\/Owner>)?<StorageClass>(\w+)<\/StorageClass><\/Contents>/,
];
// Harmless pattern: It is tried at one position, and each repetition ends at a character that it cannot match.
const usualEntry = new RegExp(partsOfEntry.map(({ source }) => source).join(''), 'y');

const standIn = 'UsualEntries';

/** The keys of `firstObjects` are still encoded. Throws like `parseXml`. */
export function parseListing(bytes: Uint8Array): Listing {
  const text = isAscii(bytes) ? asBuffer(bytes).toString('latin1') : '';
  const from = text.indexOf('<Contents>');
  const firstObjects: S3ListedObject[] = [];
  let to = from;
  usualEntry.lastIndex = from;
  for (let found = usualEntry.exec(text); found !== null; found = usualEntry.exec(text)) {
    const modifiedAtMs = Date.parse(found[2] as string) || 0;
    const object = { key: found[1] as string, bytes: Number(found[4]), etag: found[3] as string, modifiedAtMs };
    firstObjects.push(found[5] === coldClass ? { ...object, isCold: true } : object);
    to = usualEntry.lastIndex;
  }
  if (firstObjects.length > 0 && !text.includes(standIn)) {
    const root = parseXml(Buffer.concat([bytes.subarray(0, from), Buffer.from(`<${standIn}/>`), bytes.subarray(to)]));
    // The entries could have been in a comment or in another element.
    if (root.children.find(({ name }) => name === standIn || name === 'Contents')?.name === standIn)
      return { ...root, firstObjects };
  }
  return { ...parseXml(bytes), firstObjects: [] };
}
