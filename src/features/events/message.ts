/** The JSON that a webhook receives. Source: "Event message structure", Amazon S3 User Guide. */
import type { EventRecord } from '../../store/catalog/records/event.ts';
import { stampsPerMs } from '../../store/catalog/stamps.ts';

export type Sender = { readonly region: string; readonly accountId: string };

export function timeOf({ sequence }: Pick<EventRecord, 'sequence'>): number {
  return Math.floor(sequence / stampsPerMs);
}

export function eventMessage(event: EventRecord, { region, accountId }: Sender): string {
  const { name, bucket, requestId, key = '' } = event;
  const time = new Date(timeOf(event)).toISOString();
  if (name === 'TestEvent') {
    const ids = { RequestId: requestId, HostId: requestId };
    return JSON.stringify({ Service: 'Amazon S3', Event: 's3:TestEvent', Time: time, Bucket: bucket, ...ids });
  }
  const record = {
    eventVersion: /^Object(?:Created|Removed)/.test(name) ? '2.1' : '2.3',
    eventSource: 'aws:s3',
    awsRegion: region,
    eventTime: time,
    eventName: name,
    userIdentity: { principalId: event.principal },
    requestParameters: { sourceIPAddress: event.address },
    responseElements: { 'x-amz-request-id': requestId, 'x-amz-id-2': requestId },
    s3: {
      s3SchemaVersion: '1.0',
      configurationId: event.ruleId,
      bucket: { name: bucket, ownerIdentity: { principalId: accountId }, arn: `arn:aws:s3:::${bucket}` },
      object: {
        key: encodeKey(key),
        size: event.bytes,
        eTag: event.etag,
        versionId: event.versionId,
        sequencer: event.sequence.toString(16).toUpperCase().padStart(18, '0'),
      },
    },
  };
  return JSON.stringify({ Records: [record] });
}

/** S3 encodes the key like a form value, but leaves its slashes. */
function encodeKey(key: string): string {
  return new URLSearchParams({ key }).toString().slice('key='.length).replaceAll('%2F', '/');
}
