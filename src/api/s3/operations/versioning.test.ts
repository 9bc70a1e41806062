import { afterAll, beforeAll, expect, test } from 'vitest';
import { elementTexts, errorCode, startTestS3Api, type TestS3Api } from '../../../../test/support/s3-api.ts';

let s3Api: TestS3Api;

beforeAll(async () => {
  s3Api = await startTestS3Api();
});

afterAll(async () => {
  await s3Api.server.abort();
});

const configuration = (content: string) => `<VersioningConfiguration>${content}</VersioningConfiguration>`;
const enabled = configuration('<Status>Enabled</Status>');

/** Creates a bucket with versioning. */
async function versioned(bucket: string): Promise<void> {
  await s3Api.put(`/${bucket}`, '');
  expect((await s3Api.put(`/${bucket}?versioning`, enabled)).status).toBe(200);
}

async function put(target: string, body: string): Promise<string> {
  return (await s3Api.put(target, body)).headers.get('x-amz-version-id') as string;
}

test('GetBucketVersioning returns the status', async () => {
  await s3Api.put('/states', '');
  const status = async () => elementTexts((await s3Api.get('/states?versioning')).text, 'Status');
  expect(await status()).toEqual([]);
  await s3Api.put('/states?versioning', enabled);
  expect(await status()).toEqual(['Enabled']);
  await s3Api.put('/states?versioning', configuration('<Status>Suspended</Status><MfaDelete>Disabled</MfaDelete>'));
  expect(await status()).toEqual(['Suspended']);
  expect(errorCode(await s3Api.get('/nowhere?versioning'))).toBe('NoSuchBucket');
});

test.each([
  [configuration(''), 'IllegalVersioningConfigurationException'],
  [configuration('<Status>On</Status>'), 'MalformedXML'],
  [configuration('<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>'), 'NotImplemented'],
  [configuration('<Status>Enabled</Status><Other/>'), 'NotImplemented'],
  ['<Versioning/>', 'MalformedXML'],
  ['', 'MalformedXML'],
])('%s is refused', async (document, code) => {
  expect(errorCode(await s3Api.put('/bucket?versioning', document))).toBe(code);
  expect(elementTexts((await s3Api.get('/bucket?versioning')).text, 'Status')).toEqual([]);
});

test('every PUT creates a version that can be read by its id', async () => {
  await versioned('kept');
  const [first, second] = [await put('/kept/key', 'one'), await put('/kept/key', 'two')];
  expect(first).not.toBe(second);
  const newest = await s3Api.get('/kept/key');
  expect([newest.text, newest.headers.get('x-amz-version-id')]).toEqual(['two', second]);
  const oldest = await s3Api.get(`/kept/key?versionId=${first}`);
  expect([oldest.text, oldest.headers.get('x-amz-version-id')]).toEqual(['one', first]);
  const head = await s3Api.head(`/kept/key?versionId=${first}`);
  expect([head.status, head.headers.get('content-length')]).toEqual([200, '3']);
});

test('a delete marker hides the object until the marker is deleted', async () => {
  await versioned('marked');
  const version = await put('/marked/key', 'x');
  const deleted = await s3Api.delete('/marked/key');
  const marker = deleted.headers.get('x-amz-version-id') as string;
  expect([deleted.status, deleted.headers.get('x-amz-delete-marker')]).toEqual([204, 'true']);

  const hidden = await s3Api.get('/marked/key');
  expect([hidden.status, errorCode(hidden)]).toEqual([404, 'NoSuchKey']);
  expect([hidden.headers.get('x-amz-delete-marker'), hidden.headers.get('x-amz-version-id')]).toEqual(['true', marker]);
  const named = await s3Api.get(`/marked/key?versionId=${marker}`);
  expect([named.status, errorCode(named), named.headers.get('allow')]).toEqual([405, 'MethodNotAllowed', 'DELETE']);
  expect(named.headers.get('x-amz-delete-marker')).toBe('true');
  const head = await s3Api.head(`/marked/key?versionId=${marker}`);
  expect([head.status, head.headers.get('allow')]).toEqual([405, 'DELETE']);

  const removed = await s3Api.delete(`/marked/key?versionId=${marker}`);
  expect([removed.status, removed.headers.get('x-amz-delete-marker')]).toEqual([204, 'true']);
  expect(removed.headers.get('x-amz-version-id')).toBe(marker);
  expect((await s3Api.get('/marked/key')).headers.get('x-amz-version-id')).toBe(version);
});

test('a bucket with versions or delete markers cannot be deleted', async () => {
  await versioned('gone');
  const version = await put('/gone/key', 'x');
  expect(errorCode(await s3Api.delete('/gone'))).toBe('BucketNotEmpty');
  const deleted = await s3Api.delete(`/gone/key?versionId=${version}`);
  expect([deleted.status, deleted.headers.get('x-amz-version-id')]).toEqual([204, version]);
  expect(deleted.headers.has('x-amz-delete-marker')).toBe(false);
  expect(errorCode(await s3Api.get(`/gone/key?versionId=${version}`))).toBe('NoSuchVersion');
  expect((await s3Api.delete(`/gone/key?versionId=${version}`)).status).toBe(204);
  expect((await s3Api.delete('/gone')).status).toBe(204);
});

test('while versioning is suspended, writes replace the version null', async () => {
  await versioned('paused');
  const version = await put('/paused/key', 'kept');
  await s3Api.put('/paused?versioning', configuration('<Status>Suspended</Status>'));
  await put('/paused/key', 'one');
  await put('/paused/key', 'two');
  expect((await s3Api.get('/paused/key?versionId=null')).text).toBe('two');
  expect((await s3Api.get(`/paused/key?versionId=${version}`)).text).toBe('kept');
  const deleted = await s3Api.delete('/paused/key');
  expect([deleted.headers.get('x-amz-version-id'), deleted.headers.get('x-amz-delete-marker')]).toEqual([
    'null',
    'true',
  ]);
  expect(elementTexts((await s3Api.get('/paused?versions')).text, 'VersionId')).toEqual(['null', version]);
});

test.each([
  ['no', 'InvalidArgument'],
  ['', 'InvalidArgument'],
  ['00000000000000000000', 'NoSuchVersion'],
])('the version id %j is refused', async (versionId, code) => {
  await versioned('none');
  await put('/none/key', 'x');
  expect(errorCode(await s3Api.get(`/none/key?versionId=${versionId}`))).toBe(code);
});

test('DeleteObjects deletes versions and delete markers', async () => {
  await versioned('many');
  const [old, current] = [await put('/many/a', '1'), await put('/many/a', '2')];
  const body = `<Delete>
    <Object><Key>a</Key><VersionId>${old}</VersionId></Object>
    <Object><Key>b</Key></Object>
    <Object><Key>a</Key><VersionId>wrong</VersionId></Object>
  </Delete>`;
  const { text } = await s3Api.post('/many?delete', body);
  expect(text).toContain(`<Deleted><Key>a</Key><VersionId>${old}</VersionId></Deleted>`);
  const marker = elementTexts(text, 'DeleteMarkerVersionId')[0] as string;
  expect(text).toContain(`<Deleted><Key>b</Key><DeleteMarker>true</DeleteMarker>`);
  expect(text).toContain('<Error><Key>a</Key><VersionId>wrong</VersionId><Code>InvalidArgument</Code>');
  const again = await s3Api.post(
    '/many?delete',
    `<Delete><Object><Key>b</Key><VersionId>${marker}</VersionId></Object></Delete>`,
  );
  const removed = `<VersionId>${marker}</VersionId><DeleteMarker>true</DeleteMarker>`;
  expect(again.text).toContain(`<Deleted><Key>b</Key>${removed}<DeleteMarkerVersionId>${marker}`);
  expect(elementTexts((await s3Api.get('/many?versions')).text, 'VersionId')).toEqual([current]);
});
