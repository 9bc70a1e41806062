/** How many records a request reads from the catalog. All requests come from a key other than root. */
import { expect, onTestFinished, test } from 'vitest';
import { fillParts, putVersions } from '../../../../test/support/many-records.ts';
import { elementTexts, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { withCanonicalQuery } from '../../../../test/support/s3-signer.ts';
import { systemClock } from '../../../base/clock.ts';
import { seededRandom } from '../../../base/random.ts';
import { maxHiddenRecords } from '../../../store/catalog/listing.ts';
import { type Kv, withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';

/** The API's clock advances by `msPerRead` with each record. */
async function start({ msPerRead = 0 } = {}) {
  const inner = new MemoryKv({ random: seededRandom(1) });
  let reads = 0;
  const range: Kv['range'] = async (query, options) => {
    const page = await inner.range(query, options);
    reads += page.entries.length;
    return page;
  };
  const clock = { ...systemClock, wallMs: () => systemClock.wallMs() + msPerRead * reads };
  const s3 = await startTestS3Api({
    ...(msPerRead > 0 && { clock }),
    kv: { ...withCommit(inner, inner.commit.bind(inner)), range },
  });
  onTestFinished(() => s3[Symbol.asyncDispose]());
  const key = await s3.createKey('user', [{ Effect: 'Allow', Action: 's3:*', Resource: '*' }]);
  const ask = async (method: string, target: string, body = '', status = 200) => {
    reads = 0;
    const response = await s3.ask({ method, target: withCanonicalQuery(target), key, body });
    expect(response.status, response.text).toBe(status);
    return { text: response.text, reads };
  };
  const addVersions = (names: readonly string[]) => putVersions(inner, 'bucket', names);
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
])('no page of $query is empty behind $hidden', async ({ names, query, shown }) => {
  const { ask, addVersions } = await start();
  await addVersions([...names, 'z']);
  const listed: string[] = [];
  for (let next: string | undefined = ''; next !== undefined;) {
    const { text } = await ask('GET', `/bucket?${query}${next}`);
    const page = [...elementTexts(text, 'Key'), ...elementTexts(text, 'Prefix').slice(1)];
    expect(page).not.toEqual([]);
    listed.push(...page);
    const [[token], [marker]] = [elementTexts(text, 'NextContinuationToken'), elementTexts(text, 'NextMarker')];
    next = (token && `&continuation-token=${token}`) ?? (marker && `&marker=${marker}`);
    expect(elementTexts(text, 'IsTruncated')).toEqual([String(next !== undefined)]);
  }
  expect(listed.toSorted()).toEqual(shown);
});

test.each(['delimiter=/', 'list-type=2'])(
  '%s fails when its time is up, and each retry gets further',
  async (query) => {
    const { s3, ask, addVersions } = await start({ msPerRead: 3 });
    await addVersions([...markers, 'z']);
    const list = async (status: number) => {
      const { text, reads } = await ask('GET', `/bucket?${query}`, '', status);
      expect(reads).toBeLessThan(1.2 * maxHiddenRecords);
      return elementTexts(text, status === 200 ? 'Key' : 'Message');
    };
    expect(await list(503)).toEqual([expect.stringContaining('ExpiredObjectDeleteMarker')]);
    await addVersions(['y']);
    await list(503);
    expect(await list(200)).toEqual(['y', 'z']);

    await addVersions(['k15000-new']);
    await list(503);
    expect(await list(200)).toEqual(['k15000-new']);

    await addVersions(['k00005-new']);
    await s3.storage.kv.trim((await s3.storage.kv.status()).revision);
    expect(await list(200)).toEqual(['k00005-new']);
  },
);

test('retries get further while the deleted keys change, and behind an object that has come back', async () => {
  const { ask, addVersions } = await start({ msPerRead: 3 });
  await addVersions(['k00001', 'k00002', ...markers, 'z']);
  const list = async (status: number, marker = '') =>
    elementTexts((await ask('GET', `/bucket?marker=${marker}`, '', status)).text, 'Key');
  const removeVersion = async (key: string, at: number) => {
    const ids = elementTexts((await ask('GET', `/bucket?versions&prefix=${key}`)).text, 'VersionId');
    await ask('DELETE', `/bucket/${key}?versionId=${ids[at]}`, '', 204);
  };
  await list(503);
  await removeVersion('k00000', 0);
  await removeVersion('k00001', 1);
  await list(503);
  await addVersions(['a', '-a', '-b']);
  expect(await list(200)).toEqual(['z']);

  await removeVersion('k00002', 0);
  expect(await list(200)).toEqual(['k00002']);
  await list(503, 'k09997');
  expect(await list(200, 'k09997')).toEqual(['z']);
});
