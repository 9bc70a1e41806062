/**
 * An event is a record that is written in the same commit as the change that it reports. So there is no change without
 * its event, and no event without its change. The module `events` delivers and deletes these records.
 */
import { sha256 } from '../../base/hash/hash.ts';
import { type EventName, findRule, type NotificationRule, type WriteOrigin } from '../../contracts/s3/notifications.ts';
import type { Put } from '../kv/kv.ts';
import { keepsVersions } from './find-version.ts';
import { type BucketRecord, teamOfRules } from './records/bucket.ts';
import { type EventRecord, eventCodec, eventKey } from './records/event.ts';
import type { VersionRecord } from './records/version.ts';
import { type Stamps, versionIdOf } from './stamps.ts';

export type EventCause = { readonly name: EventName; readonly origin: WriteOrigin | undefined };

type Change = { readonly event?: EventCause | undefined; readonly stamps: Stamps };

/** Returns the record of the event, or nothing if no rule of the bucket selects it. */
export function eventPuts(bucket: BucketRecord, version: VersionRecord, { event, stamps }: Change): Put[] {
  if (event === undefined || bucket.notifications === undefined) return [];
  const { name, origin } = event;
  const rule = findRule(bucket.notifications, name, version.key);
  if (rule === undefined) return [];
  const isRemoval = name.startsWith('ObjectRemoved') || name.startsWith('LifecycleExpiration');
  const object = {
    key: version.key,
    versionId: keepsVersions(bucket) ? versionIdOf(version) : undefined,
    bytes: name.startsWith('ObjectCreated') ? version.bytes : undefined,
    etag: isRemoval ? undefined : version.etag,
  };
  return [eventPut(bucket, rule, origin, { name, sequence: stamps.nextEvent(), ...object })];
}

/** S3 names itself as the sender of what lifecycle rules delete. */
export const lifecycleOrigin: WriteOrigin = {
  operation: 'Lifecycle',
  principal: 's3.amazonaws.com',
  address: 's3.amazonaws.com',
  requestId: '',
};

export function putEvent(origin: WriteOrigin | undefined): EventCause {
  return { name: origin?.operation === 'PostObject' ? 'ObjectCreated:Post' : 'ObjectCreated:Put', origin };
}

/** The event of a delete request, or of a lifecycle rule. */
export function removalEvent(what: 'Delete' | 'DeleteMarkerCreated', origin: WriteOrigin | undefined): EventCause {
  return {
    name: `${origin?.operation === lifecycleOrigin.operation ? 'LifecycleExpiration' : 'ObjectRemoved'}:${what}`,
    origin,
  };
}

/** The event of a change of tags or of the ACL. As in S3, an ACL that stays the same causes none. */
export function changeEvent(
  version: VersionRecord,
  { tags, acl }: Pick<VersionRecord, 'tags' | 'acl'>,
  origin: WriteOrigin | undefined,
): EventCause | undefined {
  if (tags !== undefined)
    return { name: origin?.operation === 'DeleteObjectTagging' ? 'ObjectTagging:Delete' : 'ObjectTagging:Put', origin };
  return acl === undefined || acl === (version.acl ?? 'private') ? undefined : { name: 'ObjectAcl:Put', origin };
}

/** As in S3, each webhook of a new configuration gets a test event. */
export function testEventPuts(bucket: BucketRecord, stamps: Stamps, origin?: WriteOrigin): Put[] {
  const byWebhook = new Map(bucket.notifications?.map((rule) => [rule.webhook, rule]));
  return [...byWebhook.values()].map((rule) =>
    eventPut(bucket, rule, origin, { name: 'TestEvent', sequence: stamps.nextEvent() }),
  );
}

function eventPut(
  bucket: BucketRecord,
  rule: NotificationRule,
  origin: WriteOrigin | undefined,
  event: Omit<EventRecord, keyof WriteOrigin | 'bucket' | 'ruleId'>,
): Put {
  const { principal = '', address = '', requestId = '' } = origin ?? {};
  const value = eventCodec.encode({ ...event, bucket: bucket.name, ruleId: rule.id, principal, address, requestId });
  const queue = { webhook: rule.webhook, team: teamOfRules(bucket, 'notifications') };
  return { key: eventKey(queue, event.sequence, sha256(value)), value };
}
