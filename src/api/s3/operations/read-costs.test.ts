/** How many records a request reads from the catalog. All requests come from a key other than root. */
import { expect, onTestFinished, test } from 'vitest';
import { fillParts, putRecords } from '../../../../test/support/many-records.ts';
import { elementTexts, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { withCanonicalQuery } from '../../../../test/support/s3-signer.ts';
import { seededRandom } from '../../../base/random.ts';
import { findBucket } from '../../../store/catalog/buckets.ts';
import { maxHiddenRecords } from '../../../store/catalog/listing.ts';
import { versionCodec, versionKey } from '../../../store/catalog/records/version.ts';
import { deleteMarker } from '../../../store/catalog/versions.ts';
import { type Kv, withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';

async function start() {
  const inner = new MemoryKv({ random: seededRandom(1) });
  let reads = 0;
  const range: Kv['range'] = async (query, options) => {
    const page = await inner.range(query, options);
    reads += page.entries.length;
    return page;
  };
  const s3 = await startTestS3Api({ kv: { ...withCommit(inner, inner.commit.bind(inner)), range } });
  onTestFinished(() => s3[Symbol.asyncDispose]());
  const key = await s3.createKey('user', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  const ask = async (method: string, target: string, body = '') => {
    reads = 0;
    const response = await s3.ask({ method, target: withCanonicalQuery(target), key, body });
    expect(response.status, response.text).toBe(200);
    return { text: response.text, reads };
  };
  /** Adds these versions, oldest first. A name that begins with `-` stands for a delete marker of the rest. */
  const addVersions = async (names: readonly string[]) => {
    const { id } = (await findBucket(inner, 'bucket')).record;
    const puts = names.map((name, at) => {
      const ids = { stamp: at + 1, site: 0, modifiedAtMs: 1, isNull: false };
      const version = { ...deleteMarker(name.replace(/^-/, '')), ...ids, isDeleteMarker: name.startsWith('-') };
      return { key: versionKey(id, version), value: versionCodec.encode(version) };
    });
    await putRecords(inner, puts);
  };
  return { s3, ask, addVersions };
}

const numbered = (count: number, name: (number: string) => string) =>
  Array.from({ length: count }, (_, at) => name(String(at).padStart(5, '0')));

test('a request about an upload reads only the parts that it returns', async () => {
  const { s3, ask } = await start();
  const { uploadId } = await fillParts(s3, { count: 3000 });
  expect((await ask('PUT', `/bucket/key?partNumber=3001&uploadId=${uploadId}`, 'data')).reads).toBeLessThan(10);
  const page = await ask('GET', `/bucket/key?uploadId=${uploadId}&max-parts=2&part-number-marker=2000`);
  expect(elementTexts(page.text, 'PartNumber')).toEqual(['2001', '2002']);
  expect(page.reads).toBeLessThan(10);
});

test('a page of buckets reads only those buckets', async () => {
  const { s3, ask } = await start();
  for (const name of numbered(100, (number) => `b${number}`)) await s3.storage.store.createBucket(name);
  const page = await ask('GET', '/?prefix=b0005&max-buckets=2');
  expect(elementTexts(page.text, 'Name')).toEqual(['b00050', 'b00051']);
  expect(page.reads).toBeLessThan(10);
});

const markers = numbered(25_000, (number) => `-k${number}`);
const folders = numbered(25_000, (number) => `-k${number}/`);
const histories = numbered(30, (number) => `k${number}`).flatMap((key) => [...Array(1000).fill(key), `-${key}`]);

test.each([
  { hidden: 'delete markers', names: markers, query: 'list-type=2', shown: ['z'] },
  { hidden: 'delete markers', names: ['a', ...markers.slice(0, 15_000)], query: 'max-keys=1', shown: ['a', 'z'] },
  { hidden: 'old versions', names: histories, query: 'list-type=2', shown: ['z'] },
  {
    hidden: 'deleted folders',
    names: [...folders, 'k09999/file', 'k10000/file', 'k20000/file'],
    query: 'list-type=2&delimiter=/',
    shown: ['k09999/', 'k10000/', 'k20000/', 'z'],
  },
])('a page of $query ends early behind $hidden, and the next ones have the rest', async ({ names, query, shown }) => {
  const { ask, addVersions } = await start();
  await addVersions([...names, 'z']);
  const listed: string[] = [];
  for (let next: string | undefined = ''; next !== undefined; ) {
    const { text, reads } = await ask('GET', `/bucket?${query}${next}`);
    expect(reads).toBeLessThan(1.2 * maxHiddenRecords);
    listed.push(...elementTexts(text, 'Key'), ...elementTexts(text, 'Prefix').slice(1));
    const [[token], [marker]] = [elementTexts(text, 'NextContinuationToken'), elementTexts(text, 'NextMarker')];
    next = (token && `&continuation-token=${token}`) ?? (marker && `&marker=${marker}`);
    expect(elementTexts(text, 'IsTruncated')).toEqual([String(next !== undefined)]);
  }
  expect(listed.toSorted()).toEqual(shown);
});

test.each([
  { client: 's3cmd', query: 'delimiter=/' },
  { client: 'PyArrow', query: 'list-type=2&max-keys=1' },
])('$client, which takes an empty page for the end, finds an object behind delete markers', async ({ query }) => {
  const { ask, addVersions } = await start();
  await addVersions([...markers, 'z']);
  expect(elementTexts((await ask('GET', `/bucket?${query}`)).text, 'Key')).toEqual(['z']);
});
