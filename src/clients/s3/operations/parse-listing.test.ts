import { expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import { childrenOf, findText, parseXml } from '../wire/xml.ts';
import { parseListing } from './parse-listing.ts';

const time = '2026-11-28T16:40:01.123Z';

function entry(key: string, { quote = '&quot;', checksum = '', owner = '' } = {}): string {
  const etag = `<ETag>${quote}ab-2${quote}</ETag>`;
  const end = `<Size>7</Size>${owner}<StorageClass>STANDARD</StorageClass>`;
  return `<Contents><Key>${key}</Key><LastModified>${time}</LastModified>${etag}${checksum}${end}</Contents>`;
}

const page = (content: string) =>
  utf8(`<ListBucketResult>${content}<IsTruncated>true</IsTruncated></ListBucketResult>`);

test.each([
  ['Copyset', { checksum: '<ChecksumAlgorithm>CRC32</ChecksumAlgorithm><ChecksumType>FULL_OBJECT</ChecksumType>' }],
  ['MinIO', { quote: '&#34;', owner: '<Owner><ID>02d6</ID><DisplayName>minio</DisplayName></Owner>' }],
])('the entries of %s need no parser', (_, form) => {
  const listing = parseListing(page(entry('a/b%20c', form) + entry('d', form)));
  const rest = { bytes: 7, etag: 'ab-2', modifiedAtMs: Date.parse(time) };
  expect(listing.firstObjects).toEqual([
    { key: 'a/b%20c', ...rest },
    { key: 'd', ...rest },
  ]);
  expect([childrenOf(listing, 'Contents'), findText(listing, 'IsTruncated')]).toEqual([[], 'true']);
});

test.each([
  ['no entry', ''],
  ['an escaped key between plain ones', entry('a') + entry('b&amp;') + entry('c')],
  ['a key that is not ASCII', entry('a') + entry('ä')],
  ['line breaks', `\n${entry('a')}\n${entry('b')}\n`],
  ['an entry in a comment', `<!--${entry('a')}-->${entry('b')}`],
  ['an entry in another element', `<Other>${entry('a')}</Other>${entry('b')}`],
  ['a first entry with another tag', entry('a').replace('<Contents>', '<Contents >') + entry('b')],
  ['the name of the stand-in', `<UsualEntries/><!--${entry('a')}-->`],
])('a page with %s has the same keys as for the parser', (_, content) => {
  const keysOf = (root: ReturnType<typeof parseXml>) =>
    childrenOf(root, 'Contents').map((node) => findText(node, 'Key'));
  const listing = parseListing(page(content));
  expect([...listing.firstObjects.map(({ key }) => key), ...keysOf(listing)]).toEqual(keysOf(parseXml(page(content))));
});

test('cold objects need no parser either', () => {
  const listing = parseListing(page(entry('a').replace('STANDARD', 'STANDARD_IA') + entry('b')));
  expect(listing.firstObjects.map(({ isCold }) => isCold)).toEqual([true, undefined]);
});

test('a page that ends after an entry is refused', () => {
  expect(() => parseListing(utf8(`<ListBucketResult>${entry('a')}`))).toThrow('not valid XML');
});
