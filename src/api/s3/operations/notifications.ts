/**
 * The notification configuration of a bucket. A client can only choose among the webhooks that the operator has
 * configured; it names one like a queue. Source: "Amazon S3 Event Notifications", Amazon S3 User Guide.
 */
import { hex, utf8 } from '../../../base/bytes.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { coversEvent, eventNames, type NotificationRule, rulesOverlap } from '../../../contracts/s3/notifications.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import { readDocument } from '../body.ts';
import { s3Error } from '../errors.ts';
import { type AnyOperation, emptyReply, type Operation, xmlReply } from '../operation.ts';
import type { BucketTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';

const getBucketNotificationConfiguration = {
  name: 'GetBucketNotificationConfiguration',
  level: 'bucket',
  method: 'GET',
  when: { query: { notification: true } },
  action: 's3:GetBucketNotification',
  body: 'none',
  async handle({ target, store, signal }) {
    const { notifications = [] } = await store.headBucket(target.bucket, { withRules: true, signal });
    return xmlReply('NotificationConfiguration', { QueueConfiguration: notifications.map(ruleElement) });
  },
} as const satisfies Operation<BucketTarget>;

/** An empty configuration turns notifications off. */
const putBucketNotificationConfiguration = {
  name: 'PutBucketNotificationConfiguration',
  level: 'bucket',
  method: 'PUT',
  when: { query: { notification: true } },
  headers: ['x-amz-skip-destination-validation'],
  action: 's3:PutBucketNotification',
  body: 'document',
  async handle({ target, headers, store, body, origin, signal }) {
    const rules = parseRules(await readXml(await readDocument(body), 'NotificationConfiguration'));
    const testsWebhooks = headers.get('x-amz-skip-destination-validation')?.toLowerCase() !== 'true';
    const change = { notifications: rules.length === 0 ? undefined : rules };
    await store.changeBucket(target.bucket, change, { signal, origin, testsWebhooks });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

const maxRules = 100;
/** Every write compares the bucket's record, so the rules must stay small. */
const maxBytes = 64 * 1024;
const arnAdvice = 'Events can only be sent to webhooks: use a QueueConfiguration with arn:aws:sqs:::webhook/NAME';

function parseRules(document: XmlElement): NotificationRule[] {
  const other = document.children.find(({ name }) => name !== 'QueueConfiguration');
  if (other !== undefined) throw s3Error('NotImplemented', `<${other.name}> is not supported. ${arnAdvice}`);
  if (document.children.length > maxRules) throw invalid(`A bucket can have at most ${maxRules} configurations`);
  const rules = document.children.map(parseRule);
  if (utf8(JSON.stringify(rules)).byteLength > maxBytes) throw invalid('The configurations are larger than 64 KiB');
  for (const [at, rule] of rules.entries()) {
    const earlier = rules.slice(0, at);
    const overlapping = earlier.find((each) => rulesOverlap(each, rule));
    if (overlapping !== undefined)
      throw invalid(`Configurations ${overlapping.id} and ${rule.id} overlap: one event could match both`);
    if (earlier.some(({ id }) => id === rule.id)) throw invalid(`Several configurations have the id ${rule.id}`);
  }
  return rules;
}

function parseRule(element: XmlElement): NotificationRule {
  element.expectOnly('Id', 'Queue', 'Event', 'Filter');
  const arn = element.textOf('Queue')?.trim();
  const events = [...new Set(element.all('Event').map(({ text }) => checkEvent(text.trim())))];
  if (arn === undefined || events.length === 0)
    throw s3Error('MalformedXML', 'A <QueueConfiguration> needs a <Queue> and at least one <Event>');
  const rule = { webhook: webhookOf(arn), arn, events, ...parseFilter(element) };
  const id = element.textOf('Id') || hex(sha256(utf8(JSON.stringify(rule)))).slice(0, 32);
  if (id.length > 255) throw invalid('The id of a configuration has at most 255 characters');
  return { id, ...rule };
}

/** The second form is MinIO's, which its tools and existing scripts use. */
function webhookOf(arn: string): string {
  const match = /^arn:[\w-]+:sqs:[\w-]*:(?:\d*:webhook\/([\w.-]+)|([\w.-]+):webhook)$/.exec(arn);
  const name = match?.[1] ?? match?.[2];
  if (name !== undefined) return name;
  if (/^arn(?::[^:]*){5}/.test(arn)) throw s3Error('NotImplemented', `${arn} is not supported. ${arnAdvice}`);
  throw invalid(`The ARN is not well formed. ${arnAdvice}`);
}

/** S3 or MinIO has these events, but the store never sends them. */
const unsupportedEvents =
  /^s3:(?:Object(?:Restore|Annotation|Accessed)|Replication|\w+Transition|IntelligentTiering|Reduced|Scanner)/;
const eventAdvice = 'Use s3:ObjectCreated:* and s3:ObjectRemoved:*, which in mc is `--event put,delete`';

function checkEvent(pattern: string): string {
  if (eventNames.some((name) => coversEvent(pattern, name))) return pattern;
  if (unsupportedEvents.test(pattern))
    throw s3Error('NotImplemented', `The event ${pattern} is not supported. ${eventAdvice}`);
  throw invalid(`The event ${pattern} is not supported for notifications. ${eventAdvice}`);
}

function parseFilter(rule: XmlElement): Pick<NotificationRule, 'prefix' | 'suffix'> {
  const filter: { prefix?: string; suffix?: string } = {};
  const inside = (name: string) => (element: XmlElement) => {
    element.expectOnly(name);
    return element.children;
  };
  for (const element of rule.all('Filter').flatMap(inside('S3Key')).flatMap(inside('FilterRule'))) {
    element.expectOnly('Name', 'Value');
    const [name, value = ''] = [element.textOf('Name')?.toLowerCase(), element.textOf('Value')];
    if (name !== 'prefix' && name !== 'suffix') throw invalid('The name of a filter rule must be prefix or suffix');
    if (filter[name] !== undefined) throw invalid(`Cannot specify more than one ${name} rule in a filter`);
    if (value.length > 1024) throw invalid('The value of a filter rule has at most 1,024 characters');
    filter[name] = value;
  }
  return filter;
}

function ruleElement({ id, arn, events, prefix, suffix }: NotificationRule): XmlFields {
  const FilterRule = Object.entries({ Prefix: prefix, Suffix: suffix }).flatMap(([Name, Value]) =>
    Value === undefined ? [] : { Name, Value },
  );
  return { Id: id, Queue: arn, Event: events, Filter: FilterRule.length === 0 ? undefined : { S3Key: { FilterRule } } };
}

function invalid(message: string) {
  return s3Error('InvalidArgument', message);
}

export const notificationOperations: readonly AnyOperation[] = [
  getBucketNotificationConfiguration,
  putBucketNotificationConfiguration,
];
