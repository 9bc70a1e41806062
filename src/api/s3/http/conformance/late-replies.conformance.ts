/** Tests the responses of operations that take a long time. */
import { expect, test } from 'vitest';
import { elementTexts, type StartS3Api, type TestS3Api } from '../../../../../test/support/s3-api.ts';
import { systemClock } from '../../../../base/clock.ts';
import { FaultSchedule } from '../../../../base/fault-schedule.ts';
import { seededRandom } from '../../../../base/random.ts';
import { withKvFaults } from '../../../../store/kv/faults/faulty-kv.ts';
import { MemoryKv } from '../../../../store/kv/memory/memory-kv.ts';

/** An S3 API whose catalog can be blocked. */
async function slowS3Api(startTestS3Api: StartS3Api, lateReplyMs: number) {
  const schedule = new FaultSchedule({ seed: 1 });
  const kv = withKvFaults(new MemoryKv({ random: seededRandom(1) }), { schedule, clock: systemClock });
  return { s3Api: await startTestS3Api({ kv, limits: { lateReplyMs } }), schedule };
}

/** Starts an upload with one part. Returns the request target and the document that complete the upload. */
async function openUpload(s3Api: TestS3Api) {
  const id = elementTexts((await s3Api.post('/bucket/key?uploads')).text, 'UploadId')[0];
  const { headers } = await s3Api.put(`/bucket/key?partNumber=1&uploadId=${id}`, 'hello');
  const part = `<Part><PartNumber>1</PartNumber><ETag>${headers.get('etag')}</ETag></Part>`;
  return {
    target: `/bucket/key?uploadId=${id}`,
    document: `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`,
  };
}

/** Sends the request, and waits until it hangs in the catalog and two chunks of white space have arrived. */
async function postUntilLate(
  s3Api: TestS3Api,
  schedule: FaultSchedule,
  { target, document }: { readonly target: string; readonly document: string },
) {
  await s3Api.recorded(2);
  // The first commit marks the upload, and the second one completes it.
  schedule.force('commit', 'hang', 2);
  const connection = await s3Api.connect();
  connection.sendHead('POST', target, s3Api.sign({ method: 'POST', target, body: document }).headers);
  connection.send(document);
  await expect.poll(() => schedule.fired.get('commit:hang'), { interval: 5 }).toBe(1);
  await connection.arrived(/(1\r\n \r\n){2}/);
  return connection;
}

export function lateReplyConformance(startTestS3Api: StartS3Api): void {
  test('white space is sent until a slow operation returns its document', async () => {
    const { s3Api, schedule } = await slowS3Api(startTestS3Api, 10);
    await using _ = s3Api;
    const { target, document } = await openUpload(s3Api);
    const connection = await postUntilLate(s3Api, schedule, { target, document });
    schedule.release();
    const { status, headers, body } = await connection.receive();
    const text = body.toString();
    expect([status, headers.get('content-type'), headers.has('content-length')]).toEqual([
      200,
      'application/xml',
      false,
    ]);
    expect(text).toMatch(/^<\?xml version="1.0" encoding="UTF-8"\?>\n {2,}<CompleteMultipartUploadResult xmlns=/);
    await s3Api.recorded(3);
    expect(s3Api.records.at(-1)).toMatchObject({ operation: 'CompleteMultipartUpload', status: 200, error: undefined });
    expect((await s3Api.get('/bucket/key')).text).toBe('hello');
  });

  test('a late error is returned in the document and logged', async () => {
    const { s3Api, schedule } = await slowS3Api(startTestS3Api, 10);
    await using _ = s3Api;
    const { target, document } = await openUpload(s3Api);
    const connection = await postUntilLate(s3Api, schedule, { target, document });
    expect((await s3Api.delete(target)).status).toBe(204);
    schedule.release();
    const { status, body } = await connection.receive();
    const text = body.toString();
    expect(status).toBe(200);
    expect(text).toMatch(
      /^<\?xml[^>]*>\n {2,}<Error><Code>\w+<\/Code>.*<RequestId>[0-9A-F]{16}<\/RequestId><\/Error>$/,
    );
    await s3Api.recorded(4);
    expect(s3Api.records.at(-1)).toMatchObject({ status: 200, error: expect.any(Error) });
  });

  test('a fast operation returns its own status', async () => {
    const { s3Api } = await slowS3Api(startTestS3Api, 60_000);
    await using _ = s3Api;
    const { target, document } = await openUpload(s3Api);
    const completed = await s3Api.post(target, document);
    expect([completed.status, completed.headers.has('content-length')]).toEqual([200, true]);
    expect((await s3Api.post('/bucket/key?uploadId=0000000000000000', document)).status).toBe(404);
  });

  test('everything is released if the client disconnects while it waits', async () => {
    const { s3Api, schedule } = await slowS3Api(startTestS3Api, 10);
    await using _ = s3Api;
    const { target, document } = await openUpload(s3Api);
    const connection = await postUntilLate(s3Api, schedule, { target, document });
    const before = s3Api.records.length;
    connection.end();
    while (s3Api.records.length === before) await systemClock.sleep(5);
    expect(s3Api.records.at(-1)).toMatchObject({ status: 0, error: { code: 'request.aborted' } });
    schedule.release();
    expect((await s3Api.get('/')).status).toBe(200);
  });
}
