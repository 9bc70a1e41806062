/**
 * The events of which a bucket can notify a webhook, and the rules that select them. Source: "Event notification types
 * and destinations", Amazon S3 User Guide.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { memoize } from '../../base/collections/memoize.ts';

/** The names are those of S3, without the prefix `s3:`. */
export const eventNames = [
  'ObjectCreated:Put',
  'ObjectCreated:Post',
  'ObjectCreated:Copy',
  'ObjectCreated:CompleteMultipartUpload',
  'ObjectRemoved:Delete',
  'ObjectRemoved:DeleteMarkerCreated',
  'LifecycleExpiration:Delete',
  'LifecycleExpiration:DeleteMarkerCreated',
  'ObjectTagging:Put',
  'ObjectTagging:Delete',
  'ObjectAcl:Put',
] as const;

export type EventName = (typeof eventNames)[number];

export type NotificationRule = {
  readonly id: string;
  /** The name of the webhook, and the ARN by which the client has named it. */
  readonly webhook: string;
  readonly arn: string;
  /** Patterns such as `s3:ObjectCreated:Put` and `s3:ObjectCreated:*`. */
  readonly events: readonly string[];
  /** The filter for keys, URL-encoded as the client has sent it. */
  readonly prefix?: string | undefined;
  readonly suffix?: string | undefined;
};

/** The sender and the request of a write, as events report them. */
export type WriteOrigin = {
  /** The name of the S3 operation, or `Lifecycle`. */
  readonly operation: string;
  /** The access key id, or `Anonymous`. */
  readonly principal: string;
  readonly address: string;
  readonly requestId: string;
};

/** The events of a write report its origin. */
export type Attributed = { readonly origin?: WriteOrigin | undefined };

/** With `testsWebhooks`, each webhook of new notification rules gets a test event. */
export type BucketChangeOptions = CallOptions & Attributed & { readonly testsWebhooks?: boolean | undefined };

export function coversEvent(pattern: string, name: EventName): boolean {
  return pattern === `s3:${name}` || pattern === `s3:${name.slice(0, name.indexOf(':'))}:*`;
}

/** Returns the rule that selects the event. There is at most one, because rules must not overlap. */
export function findRule(rules: readonly NotificationRule[], name: EventName, key: string) {
  return rules.find((rule) => {
    const { prefix, suffix } = filterOf(rule);
    return key.startsWith(prefix) && key.endsWith(suffix) && rule.events.some((pattern) => coversEvent(pattern, name));
  });
}

const filterOf = memoize(({ prefix, suffix }: NotificationRule) => ({
  prefix: decodeFilter(prefix),
  suffix: decodeFilter(suffix),
}));

/** Whether one event could match both rules. */
export function rulesOverlap(left: NotificationRule, right: NotificationRule): boolean {
  const either = (part: 'prefix' | 'suffix', test: 'startsWith' | 'endsWith') => {
    const [one, other] = [filterOf(left)[part], filterOf(right)[part]];
    return one[test](other) || other[test](one);
  };
  const isInBoth = (name: EventName) =>
    [left, right].every(({ events }) => events.some((pattern) => coversEvent(pattern, name)));
  return either('prefix', 'startsWith') && either('suffix', 'endsWith') && eventNames.some(isInBoth);
}

/** As in S3, `+` stands for a space. A percent sign that begins no escape stands for itself. */
function decodeFilter(value = ''): string {
  const bytes = Buffer.from(value.replaceAll('+', ' '))
    .toString('latin1')
    .replace(/%[0-9a-f]{2}/gi, (code) => String.fromCharCode(Number.parseInt(code.slice(1), 16)));
  return Buffer.from(bytes, 'latin1').toString();
}
