/** Event notifications on one machine, with the AWS SDK. */
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { QueueConfiguration, S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { issueCodesIn } from '../../support/exported-issues.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { hookArn, notifying, Receiver } from './receiver.ts';

const patiently = { timeout: 30_000 };

function filter(prefix: string, suffix = ''): Partial<QueueConfiguration> {
  const FilterRules = [{ Name: 'prefix', Value: prefix } as const, { Name: 'suffix', Value: suffix } as const];
  return { Filter: { Key: { FilterRules } } };
}

describe('a server with a webhook', () => {
  const running = new AsyncDisposableStack();
  let receiver: Receiver;
  let site: TestSite;
  let s3: S3;
  let Bucket = '';
  let buckets = 0;
  const webhook = async () => (await site.admin.status()).webhooks?.[0];
  const drained = () => expect.poll(webhook, patiently).toMatchObject({ waiting: 0 });
  const put = (Key: string) => s3.putObject({ Bucket, Key, Body: 'data' });

  beforeAll(async () => {
    receiver = running.use(await Receiver.start());
    site = running.use(await TestSite.start('a', { ...receiver.settings, threads: 1, maxWaitingEvents: 150 }));
    s3 = site.client();
  });
  afterAll(() => running.disposeAsync());
  beforeEach(async () => {
    Bucket = `bucket-${buckets++}`;
    await s3.createBucket({ Bucket });
    for (const list of [receiver.events, receiver.others, receiver.requests]) list.length = 0;
  });

  test("sends a test event, and then signed events in AWS's format", async () => {
    await s3.putBucketNotificationConfiguration(notifying(Bucket, { Id: 'new' }));
    const { $metadata, ETag = '' } = await put('a b/ü+.txt');
    await drained();
    expect(receiver.others).toMatchObject([{ Service: 'Amazon S3', Event: 's3:TestEvent', Bucket }]);
    const owner = { principalId: (await site.admin.status()).accountId };
    expect(receiver.events).toEqual([
      {
        eventVersion: '2.1',
        eventSource: 'aws:s3',
        awsRegion: 'us-east-1',
        eventTime: expect.stringMatching(/^20\d\d-.*\.\d{3}Z$/),
        eventName: 'ObjectCreated:Put',
        userIdentity: { principalId: site.server.credentials.accessKeyId },
        requestParameters: { sourceIPAddress: '127.0.0.1' },
        responseElements: { 'x-amz-request-id': $metadata.requestId, 'x-amz-id-2': $metadata.extendedRequestId },
        s3: {
          s3SchemaVersion: '1.0',
          configurationId: 'new',
          bucket: { name: Bucket, ownerIdentity: owner, arn: `arn:aws:s3:::${Bucket}` },
          object: { key: 'a+b/%C3%BC%2B.txt', size: 4, eTag: JSON.parse(ETag), sequencer: expect.any(String) },
        },
      },
    ]);
    expect(receiver.requests[0]).toMatchObject({
      url: '/events?token=1',
      headers: { authorization: `Basic ${btoa('me:p@ss')}` },
    });
  });

  test.each(['never', 'Enabled', 'Suspended'] as const)('reports every change with versioning %s', async (Status) => {
    if (Status !== 'never') await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status } });
    await s3.putBucketNotificationConfiguration({ ...notifying(Bucket), SkipDestinationValidation: true });
    const object = { Bucket, Key: 'k' };
    await put('k');
    await expect(s3.putObject({ ...object, Body: 'x', IfNoneMatch: '*' })).rejects.toThrow();
    await s3.copyObject({ ...object, CopySource: `${Bucket}/k`, MetadataDirective: 'REPLACE' });
    const { UploadId } = await s3.createMultipartUpload(object);
    const { ETag } = await s3.uploadPart({ ...object, UploadId, PartNumber: 1, Body: 'part' });
    const completion = { ...object, UploadId, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } };
    const { VersionId } = await s3.completeMultipartUpload(completion);
    await s3.completeMultipartUpload(completion);
    await s3.putObjectTagging({ ...object, Tagging: { TagSet: [] } });
    await s3.deleteObjectTagging(object);
    await s3.deletePublicAccessBlock({ Bucket });
    for (const ACL of ['private', 'public-read'] as const) await s3.putObjectAcl({ ...object, ACL });
    const Objects = [{ Key: 'k', VersionId: VersionId ?? 'null' }];
    for (const _ of [1, 2]) await s3.deleteObjects({ Bucket, Delete: { Objects } });
    await s3.deleteObject(object);
    await drained();
    expect(receiver.events.map(({ eventName }) => eventName)).toEqual([
      ...['ObjectCreated:Put', 'ObjectCreated:Copy', 'ObjectCreated:CompleteMultipartUpload'],
      ...['ObjectTagging:Put', 'ObjectTagging:Delete', 'ObjectAcl:Put'],
      'ObjectRemoved:Delete',
      ...(Status === 'never' ? [] : ['ObjectRemoved:DeleteMarkerCreated']),
    ]);
    expect(receiver.events[2]?.s3.object.versionId).toBe(Status === 'Suspended' ? 'null' : VersionId);
    const sequencers = receiver.events.map((event) => event.s3.object.sequencer);
    expect(sequencers).toEqual([...new Set(sequencers)].sort());
    expect(receiver.events.filter(({ userIdentity }) => userIdentity.principalId === '')).toEqual([]);
    expect(receiver.others).toEqual([]);
  });

  test('filters by event, prefix and suffix, returns its rules, and can be turned off', async () => {
    const pictures = { Id: 'p', Events: ['s3:ObjectCreated:Put' as const], ...filter('my+year%3D1/', '.jpg') };
    const logs = { QueueArn: 'arn:minio:sqs::hook:webhook', ...filter('logs/') };
    await s3.putBucketNotificationConfiguration(notifying(Bucket, pictures, logs));
    expect((await s3.getBucketNotificationConfiguration({ Bucket })).QueueConfigurations).toMatchObject([
      { Id: 'p', QueueArn: hookArn, Filter: { Key: { FilterRules: [{ Value: 'my+year%3D1/' }, { Value: '.jpg' }] } } },
      { Id: expect.any(String), QueueArn: logs.QueueArn },
    ]);
    for (const key of ['my year=1/a.jpg', 'my year=1/a.png', 'b.jpg', 'logs/1']) await put(key);
    await s3.deleteObject({ Bucket, Key: 'my year=1/a.jpg' });
    await s3.putBucketNotificationConfiguration({ Bucket, NotificationConfiguration: {} });
    await put('logs/2');
    await drained();
    expect(receiver.lines.sort()).toEqual(['ObjectCreated:Put logs/1', 'ObjectCreated:Put my+year%3D1/a.jpg']);
    expect((await s3.getBucketNotificationConfiguration({ Bucket })).QueueConfigurations).toBeUndefined();
  });

  test('refuses rules that it would not follow', async () => {
    const Events = ['s3:ObjectCreated:*' as const];
    const only = (NotificationConfiguration: object) => ({ Bucket, NotificationConfiguration });
    const refused = {
      InvalidArgument: [
        notifying(Bucket, { QueueArn: 'arn:aws:sqs:::webhook/other' }),
        notifying(Bucket, { QueueArn: 'http://169.254.169.254/' }),
        notifying(Bucket, { Events: ['s3:Nothing' as never] }),
        notifying(Bucket, filter('a', '.jpg'), filter('ab', 'pg')),
        notifying(Bucket, { Id: 'same', ...filter('a') }, { Id: 'same', ...filter('b') }),
      ],
      NotImplemented: [
        notifying(Bucket, { QueueArn: 'arn:aws:sqs:us-east-1:123456789012:hook' }),
        notifying(Bucket, { Events: ['s3:ObjectRestore:*'] }),
        only({ TopicConfigurations: [{ TopicArn: hookArn, Events }] }),
        only({ LambdaFunctionConfigurations: [{ LambdaFunctionArn: hookArn, Events }] }),
        only({ EventBridgeConfiguration: {} }),
      ],
      MalformedXML: [notifying(Bucket, { Events: [] })],
    };
    for (const [name, inputs] of Object.entries(refused))
      for (const input of inputs)
        await expect(s3.putBucketNotificationConfiguration(input)).rejects.toMatchObject({ name });
    expect((await s3.getBucketNotificationConfiguration({ Bucket })).QueueConfigurations).toBeUndefined();
  });

  test('passes over events that the receiver refuses, follows no redirect, and sends them again', async () => {
    receiver.statusFor = (event) => (event?.s3.object.key.startsWith('bad') ? 307 : 200);
    await s3.putBucketNotificationConfiguration(notifying(Bucket));
    await Promise.all(Array.from({ length: 100 }, (_, at) => put(`bad${at}`)));
    await put('good');
    await expect.poll(() => receiver.lines, patiently).toEqual(['ObjectCreated:Put good']);
    receiver.statusFor = () => 200;
    await drained();
    expect(new Set(receiver.lines).size).toBe(101);
    expect(new Set(receiver.requests.map(({ headers }) => headers['webhook-id'])).size).toBe(102);
    expect(receiver.requests.filter(({ url }) => url === '/elsewhere')).toEqual([]);
  });

  test('drops the oldest events of a dead receiver, and says so', async () => {
    await receiver.kill();
    await s3.putBucketNotificationConfiguration({ ...notifying(Bucket), SkipDestinationValidation: true });
    for (const key of ['old1', 'old2']) await put(key);
    await Promise.all(Array.from({ length: 150 }, (_, at) => put(`new${at}`)));
    const error = expect.stringContaining('ECONNREFUSED');
    await expect.poll(webhook, patiently).toMatchObject({ waiting: 150, dropped: 2, error });
    await receiver.listen();
    await drained();
    expect(receiver.lines.map((line) => line.replace(/\d+$/, ''))).toEqual(Array(150).fill('ObjectCreated:Put new'));
    const { problems, metrics } = await site.admin.status();
    expect(problems).toEqual([expect.stringMatching(/^Webhook hook has missed events from 20/)]);
    const scraped = await (await fetch(new URL('/metrics', metrics))).text();
    expect(scraped).toContain('copyset_webhook_dropped_events{webhook="hook"} 2');
    expect(issueCodesIn(scraped)).toContain('webhook.missed_events');
    const { out } = await runWithText(['status', '--dir', site.directory], {}, true);
    expect(out).toContain('Webhook hook: no events wait; it has missed 2 events');
    expect(site.log.join()).not.toMatch(/token=1|p%40ss|whsec_/);
  });
});

test('one machine creates the secret, and events survive restarts and a missing webhook', async () => {
  await using receiver = await Receiver.start();
  const { webhooks } = receiver.settings;
  await using site = await TestSite.start('a', { webhooks });
  const s3 = site.client();
  await s3.createBucket({ Bucket: 'bucket' });
  await s3.putBucketNotificationConfiguration(notifying('bucket'));
  await s3.putObject({ Bucket: 'bucket', Key: 'k', Body: 'data' });
  await site.stop();
  await site.start({ webhooks: '' });
  const missing = { name: 'hook', waiting: 2, error: 'it is missing from the option `webhooks`' };
  await expect.poll(async () => (await site.admin.status()).webhooks, patiently).toMatchObject([missing]);
  await site.stop();
  const path = join(site.directory, 'webhook-secrets', 'hook');
  expect((await stat(path)).mode & 0o077).toBe(0);
  receiver.secret = (await readFile(path, 'utf8')).trim();
  await site.start({ webhooks });
  await expect.poll(() => receiver.lines, patiently).toEqual(['ObjectCreated:Put k']);
});
