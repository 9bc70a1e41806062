/** Of several concurrent requests with the same condition, exactly one succeeds, whatever the bucket's versioning. */
import { setImmediate as nextIteration } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';
import type { HeaderList } from '../../../../test/support/s3-signer.ts';
import { seededRandom } from '../../../base/random.ts';
import { type Commit, withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';

const contenders = 8;

/** A catalog that can hold back commits, so that every request has read the same state before any of them commits. */
function gatedCatalog() {
  const inner = new MemoryKv({ random: seededRandom(1) });
  let gate: { readonly opened: PromiseWithResolvers<void>; places: number } | undefined;
  let held = 0;
  const commit = async (change: Commit) => {
    if (gate !== undefined && gate.places > 0) {
      gate.places -= 1;
      held += 1;
      await gate.opened.promise;
    }
    return await inner.commit(change);
  };
  /** Starts `requests` and resolves when `count` commits are held back. Call `open` to let them continue. */
  const hold = async <T>(count: number, requests: () => Promise<T>) => {
    const opened = Promise.withResolvers<void>();
    gate = { opened, places: count };
    held = 0;
    const results = requests();
    while (held < count) await nextIteration();
    const open = () => {
      opened.resolve();
      return results;
    };
    return { open };
  };
  return { kv: withCommit(inner, commit), hold };
}

type Send = () => Promise<{ readonly text: string }>;
type Prepare = (api: TestS3Api, body: string, condition: HeaderList) => Promise<Send>;

const writes: Readonly<Record<string, Prepare>> = {
  PutObject: async (api, body, condition) => () => api.put('/bucket/key', body, condition),
  CopyObject: async (api, body, condition) => {
    await api.put(`/bucket/${body}`, body);
    return () => api.put('/bucket/key', '', [['x-amz-copy-source', `/bucket/${body}`], ...condition]);
  },
  CompleteMultipartUpload: async (api, body, condition) => {
    const [id] = elementTexts((await api.post('/bucket/key?uploads')).text, 'UploadId');
    const { headers } = await api.put(`/bucket/key?partNumber=1&uploadId=${id}`, body);
    const part = `<Part><PartNumber>1</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`;
    const document = `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
    return () => api.post(`/bucket/key?uploadId=${id}`, document, condition);
  },
};

const deletes: Readonly<Record<string, Prepare>> = {
  DeleteObject: async (api, _, condition) => () => api.delete('/bucket/key', condition),
  DeleteObjects: async (api, _, condition) => {
    const document = `<Delete><Object><Key>key</Key><ETag>${condition[0]?.[1]}</ETag></Object></Delete>`;
    return () => api.post('/bucket?delete', document);
  },
};

/** The versioning states before and after the first version is written. */
const histories = [
  ['never', 'never'],
  ['never', 'enabled'],
  ['enabled', 'enabled'],
  ['enabled', 'suspended'],
  ['suspended', 'suspended'],
] as const;

describe.each(histories)('versioning %s, then %s', (first, then) => {
  async function start() {
    const { kv, hold } = gatedCatalog();
    const api = await startTestS3Api({ kv });
    if (first !== 'never') await api.storage.store.changeBucket('bucket', { versioning: first });
    const etag = (await api.put('/bucket/key', 'original')).headers.get('etag') as string;
    if (then !== 'never') await api.storage.store.changeBucket('bucket', { versioning: then });
    const race = async (prepare: Prepare, condition: HeaderList) => {
      const sends: Send[] = [];
      for (let at = 0; at < contenders; at++) sends.push(await prepare(api, `body${at}`, condition));
      const held = await hold(contenders, () => Promise.all(sends.map((send) => send())));
      return (await held.open()).map(errorCode);
    };
    return { api, etag, hold, race, [Symbol.asyncDispose]: () => api[Symbol.asyncDispose]() };
  }

  test.each(Object.entries({ ...writes, ...deletes }))('one %s with If-Match wins', async (name, prepare) => {
    await using subject = await start();
    const codes = await subject.race(prepare, [['if-match', subject.etag]]);
    const refusal = name in deletes ? 'NoSuchKey' : 'PreconditionFailed';
    expect(codes.filter((code) => code !== refusal)).toEqual([undefined]);
  });

  test.each(Object.entries(writes))('one %s with If-None-Match wins after a delete', async (_, prepare) => {
    await using subject = await start();
    await subject.api.delete('/bucket/key');
    const codes = await subject.race(prepare, [['if-none-match', '*']]);
    expect(codes.filter((code) => code !== 'PreconditionFailed')).toEqual([undefined]);
    expect((await subject.api.get('/bucket/key')).text).toBe(`body${codes.indexOf(undefined)}`);
  });

  test('concurrent writes leave at most one null version', async () => {
    await using subject = await start();
    await subject.race(writes.PutObject as Prepare, []);
    const ids = elementTexts((await subject.api.get('/bucket?versions')).text, 'VersionId');
    expect(new Set(ids).size).toBe(ids.length);
  });

  test('a copy onto itself does not bring back content that was replaced meanwhile', async () => {
    await using subject = await start();
    const { api, hold } = subject;
    const headers: HeaderList = [
      ['x-amz-copy-source', '/bucket/key'],
      ['x-amz-metadata-directive', 'REPLACE'],
    ];
    const copy = await hold(1, () => api.put('/bucket/key', '', headers));
    await api.put('/bucket/key', 'newer');
    expect((await copy.open()).status).toBe(200);
    expect((await api.get('/bucket/key')).text).toBe('newer');
  });

  test('tags for the current version reach a version that was added meanwhile', async () => {
    await using subject = await start();
    const { api, hold } = subject;
    const tags = '<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>';
    const tagging = await hold(1, () => api.put('/bucket/key?tagging', tags));
    await api.put('/bucket/key', 'newer');
    await tagging.open();
    expect(elementTexts((await api.get('/bucket/key?tagging')).text, 'Value')).toEqual(['v']);
  });
});

test('an upload can begin while the settings of its bucket change', async () => {
  const { kv, hold } = gatedCatalog();
  await using api = await startTestS3Api({ kv });
  const creation = await hold(1, () => api.post('/bucket/key?uploads'));
  await api.storage.store.changeBucket('bucket', { versioning: 'enabled' });
  expect((await creation.open()).status).toBe(200);
});

test('an abort ends the upload even if a completion failed meanwhile', async () => {
  const { kv, hold } = gatedCatalog();
  await using api = await startTestS3Api({ kv });
  const [id] = elementTexts((await api.post('/bucket/key?uploads')).text, 'UploadId');
  const abort = await hold(1, () => api.delete(`/bucket/key?uploadId=${id}`));
  const part = '<Part><PartNumber>1</PartNumber><ETag>none</ETag></Part>';
  await api.post(`/bucket/key?uploadId=${id}`, `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`);
  expect((await abort.open()).status).toBe(204);
  expect(elementTexts((await api.get('/bucket?uploads')).text, 'UploadId')).toEqual([]);
});
