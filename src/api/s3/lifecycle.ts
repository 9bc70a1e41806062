/**
 * Reads and writes the XML of a lifecycle configuration (API_PutBucketLifecycleConfiguration). Rules delete data, so a
 * document with an unknown or ambiguous element is refused.
 */
import { type Computation, computeAtOnce, mapping } from '../../base/async/computation.ts';
import { hex, utf8 } from '../../base/bytes.ts';
import { sha256 } from '../../base/hash/hash.ts';
import { parseIsoTime } from '../../base/text/iso-time.ts';
import { dayMs } from '../../base/units.ts';
import { coldClass } from '../../contracts/s3/storage-class.ts';
import type { XmlFields } from '../../contracts/s3/write-xml.ts';
import type { LifecycleRule } from '../../store/object/store.ts';
import { s3Error } from './errors.ts';
import { isoTime } from './fields/values.ts';
import { parsingXml, type XmlElement } from './xml.ts';

const maxRules = 1000;
const maxIdLength = 255;
const maxPrefixBytes = 1024;
const maxKeptVersions = 100;
/** With this limit, every expiration is a date with a year of four digits. */
const maxDays = 2_000_000;

/** Throws the S3 error for an invalid document. */
export function parseLifecycleRules(pieces: readonly Uint8Array[]): LifecycleRule[] {
  return computeAtOnce(parsingLifecycleRules(pieces));
}

/** Works like `parseLifecycleRules`, for a document of any size. */
export function* parsingLifecycleRules(pieces: readonly Uint8Array[]): Computation<LifecycleRule[]> {
  const document = yield* parsingXml(pieces, 'LifecycleConfiguration');
  document.expectOnly('Rule');
  const elements = document.all('Rule');
  if (elements.length === 0 || elements.length > maxRules)
    throw s3Error('MalformedXML', `A lifecycle configuration needs 1 to ${maxRules} rules`);
  const rules = yield* mapping(elements.entries(), ([at, rule]) => parseRule(rule, at));
  if (new Set(rules.map(({ id }) => id)).size < rules.length)
    throw s3Error('InvalidArgument', 'Rule ID must be unique. Found same ID for more than one rule');
  return rules;
}

const actions = [
  'Expiration',
  'NoncurrentVersionExpiration',
  'AbortIncompleteMultipartUpload',
  'Transition',
  'NoncurrentVersionTransition',
] as const;

function parseRule(element: XmlElement, index: number): LifecycleRule {
  for (const child of element.children) if (child.name.endsWith('Transition')) requireColdClass(child);
  element.expectOnly('ID', 'Status', 'Prefix', 'Filter', ...actions);
  const status = textIn(element, 'Status')?.trim();
  if (status !== 'Enabled' && status !== 'Disabled')
    throw s3Error('MalformedXML', 'The Status of a rule must be Enabled or Disabled');
  const [expiration, noncurrent, abort, transition, noncurrentTransition] = actions.map((name) => element.child(name));
  if (actions.every((name) => element.child(name) === undefined))
    throw s3Error('InvalidRequest', 'At least one action needs to be specified in a rule');
  const content = {
    ...parseFilter(element),
    ...(expiration && parseExpiration(expiration)),
    ...(noncurrent && parseNoncurrent(noncurrent)),
    ...(abort && parseAbort(abort)),
    ...(transition && parseTransition(transition)),
    ...(noncurrentTransition && parseNoncurrentTransition(noncurrentTransition)),
  };
  const id = textIn(element, 'ID') || hex(sha256(utf8(JSON.stringify([index, content])))).slice(0, 16);
  if (id.length > maxIdLength)
    throw s3Error('InvalidArgument', `ID length should not exceed allowed limit of ${maxIdLength}`);
  return checkCombination({ id, isEnabled: status === 'Enabled', ...content });
}

type Filter = Pick<LifecycleRule, 'form' | 'prefix' | 'tags' | 'largerThanBytes' | 'smallerThanBytes'>;

function parseFilter(rule: XmlElement): Filter {
  const filter = rule.child('Filter');
  const hasPrefix = rule.child('Prefix') !== undefined;
  if (filter === undefined && !hasPrefix)
    throw s3Error(
      'MalformedXML',
      'A rule without a Filter is not supported. Add an empty Filter to select all objects',
    );
  if (filter !== undefined && hasPrefix)
    throw s3Error('MalformedXML', 'The Prefix of a rule belongs inside its Filter');
  if (filter === undefined) return { form: 'Prefix', prefix: prefixIn(rule) };
  if (filter.children.length > 1) throw s3Error('MalformedXML', 'Several conditions of a Filter must be inside <And>');
  const and = filter.child('And');
  const conditions = and ?? filter;
  conditions.expectOnly('Prefix', 'Tag', 'ObjectSizeGreaterThan', 'ObjectSizeLessThan');
  // Otherwise <Filter>logs/</Filter> would select the whole bucket.
  if ((filter.text + conditions.text).trim() !== '') throw s3Error('MalformedXML', 'A Filter must not contain text');
  const largerThanBytes = numberIn(conditions, 'ObjectSizeGreaterThan', { min: 0, max: Number.MAX_SAFE_INTEGER });
  const smallerThanBytes = numberIn(conditions, 'ObjectSizeLessThan', { min: 1, max: Number.MAX_SAFE_INTEGER });
  if (smallerThanBytes !== undefined && smallerThanBytes <= (largerThanBytes ?? 0))
    throw s3Error('InvalidRequest', 'ObjectSizeGreaterThan must be less than ObjectSizeLessThan');
  const form = and === undefined ? 'Filter' : 'And';
  return { form, prefix: prefixIn(conditions), tags: tagsIn(conditions), largerThanBytes, smallerThanBytes };
}

function prefixIn(element: XmlElement): string | undefined {
  const prefix = textIn(element, 'Prefix');
  if (Buffer.byteLength(prefix ?? '') <= maxPrefixBytes) return prefix;
  throw s3Error('InvalidRequest', `The maximum size of a prefix is ${maxPrefixBytes}`);
}

function tagsIn(element: XmlElement): LifecycleRule['tags'] {
  const pairs = element.all('Tag').map((tag) => {
    tag.expectOnly('Key', 'Value');
    const key = textIn(tag, 'Key');
    if (!key) throw s3Error('InvalidRequest', 'A Tag of a filter needs a Key');
    return [key, textIn(tag, 'Value') ?? ''] as const;
  });
  if (new Map(pairs).size < pairs.length) throw s3Error('InvalidRequest', 'Duplicate Tag Keys are not allowed');
  return pairs.length === 0 ? undefined : Object.fromEntries(pairs);
}

function parseExpiration(element: XmlElement): Partial<LifecycleRule> {
  element.expectOnly('Days', 'Date', 'ExpiredObjectDeleteMarker');
  const expireAfterDays = daysIn(element, 'Days');
  const date = textIn(element, 'Date')?.trim();
  const marker = textIn(element, 'ExpiredObjectDeleteMarker')?.trim();
  if (marker !== undefined && marker !== 'true' && marker !== 'false')
    throw s3Error('MalformedXML', 'ExpiredObjectDeleteMarker must be true or false');
  // Some clients send `false` beside Days or Date.
  const count = element.children.length - (marker === 'false' && element.children.length === 2 ? 1 : 0);
  if (count !== 1) throw s3Error('MalformedXML', 'An Expiration needs one of Days, Date and ExpiredObjectDeleteMarker');
  return {
    expireAfterDays,
    expireAtMs: date === undefined ? undefined : parseMidnight(date),
    removesExpiredMarkers: marker === undefined ? undefined : marker === 'true',
  };
}

function parseMidnight(text: string): number {
  const atMs = parseIsoTime(text)?.atMs ?? -1;
  if (atMs >= 0 && atMs % dayMs === 0) return atMs;
  throw s3Error('InvalidArgument', "'Date' must be at midnight GMT, as in 2030-01-01T00:00:00Z");
}

function parseNoncurrent(element: XmlElement): Partial<LifecycleRule> {
  element.expectOnly('NoncurrentDays', 'NewerNoncurrentVersions');
  if (element.children.length === 0) throw s3Error('MalformedXML', `<${element.name}> needs NoncurrentDays`);
  return {
    noncurrentDays: daysIn(element, 'NoncurrentDays'),
    keptNoncurrentVersions: numberIn(element, 'NewerNoncurrentVersions', { min: 1, max: maxKeptVersions }),
  };
}

function parseAbort(element: XmlElement): Partial<LifecycleRule> {
  element.expectOnly('DaysAfterInitiation');
  if (element.children.length === 0) throw s3Error('MalformedXML', `<${element.name}> needs DaysAfterInitiation`);
  return { abortUploadsAfterDays: daysIn(element, 'DaysAfterInitiation') };
}

function requireColdClass(transition: XmlElement): void {
  if (textIn(transition, 'StorageClass')?.trim() === coldClass) return;
  throw s3Error(
    'InvalidArgument',
    `The StorageClass of a transition must be ${coldClass}, the bucket's cold placement`,
  );
}

/** Clients that are built on minio-go leave out the days of both kinds of transition if they are 0. */
function parseTransition(element: XmlElement): Partial<LifecycleRule> {
  element.expectOnly('Days', 'Date', 'StorageClass');
  const coldAfterDays = numberIn(element, 'Days', { min: 0, max: maxDays });
  const date = textIn(element, 'Date')?.trim();
  if (date === undefined) return { coldAfterDays: coldAfterDays ?? 0 };
  if (coldAfterDays !== undefined) throw s3Error('MalformedXML', 'A Transition cannot have both Days and a Date');
  return { coldAtMs: parseMidnight(date) };
}

function parseNoncurrentTransition(element: XmlElement): Partial<LifecycleRule> {
  element.expectOnly('NoncurrentDays', 'NewerNoncurrentVersions', 'StorageClass');
  const noncurrentColdDays = numberIn(element, 'NoncurrentDays', { min: 0, max: maxDays }) ?? 0;
  const hotNoncurrentVersions = numberIn(element, 'NewerNoncurrentVersions', { min: 1, max: maxKeptVersions });
  return { noncurrentColdDays, hotNoncurrentVersions };
}

function checkCombination(rule: LifecycleRule): LifecycleRule {
  const hasSizes = rule.largerThanBytes !== undefined || rule.smallerThanBytes !== undefined;
  const filter = (rule.tags !== undefined && 'Tags') || (hasSizes && 'Object Size');
  const action =
    (rule.abortUploadsAfterDays !== undefined && 'AbortIncompleteMultipartUpload') ||
    (rule.removesExpiredMarkers === true && 'ExpiredObjectDeleteMarker');
  if (filter && action) throw s3Error('InvalidRequest', `${action} cannot be specified with ${filter}`);
  if ((rule.keptNoncurrentVersions ?? rule.hotNoncurrentVersions) !== undefined && rule.form === 'Prefix')
    throw s3Error('InvalidRequest', 'NewerNoncurrentVersions needs a rule with a Filter');
  return rule;
}

function textIn(element: XmlElement, name: string): string | undefined {
  const child = element.child(name);
  if (child !== undefined && child.children.length > 0) throw s3Error('MalformedXML', `<${name}> must contain text`);
  return child?.text;
}

function daysIn(element: XmlElement, name: string): number | undefined {
  return numberIn(element, name, { min: 1, max: maxDays });
}

function numberIn(element: XmlElement, name: string, { min, max }: { readonly min: number; readonly max: number }) {
  const text = textIn(element, name)?.trim();
  if (text === undefined) return undefined;
  if (!/^-?\d+$/.test(text)) throw s3Error('MalformedXML', `<${name}> must be an integer`);
  const value = Number(text);
  if (value >= min && value <= max) return value;
  throw s3Error('InvalidArgument', `'${name}' must be an integer from ${min} to ${max}`);
}

export function lifecycleElements(rules: readonly LifecycleRule[]): XmlFields {
  return { Rule: rules.map(ruleElements) };
}

function ruleElements(rule: LifecycleRule): XmlFields {
  const conditions = {
    Prefix: rule.prefix,
    Tag: Object.entries(rule.tags ?? {}).map(([Key, Value]) => ({ Key, Value })),
    ObjectSizeGreaterThan: rule.largerThanBytes,
    ObjectSizeLessThan: rule.smallerThanBytes,
  };
  const filter = { Prefix: conditions, Filter: { Filter: conditions }, And: { Filter: { And: conditions } } };
  return {
    ID: rule.id,
    ...filter[rule.form],
    Status: rule.isEnabled ? 'Enabled' : 'Disabled',
    Expiration: unlessEmpty({
      Days: rule.expireAfterDays,
      Date: rule.expireAtMs === undefined ? undefined : isoTime(rule.expireAtMs),
      ExpiredObjectDeleteMarker: rule.removesExpiredMarkers,
    }),
    NoncurrentVersionExpiration: unlessEmpty({
      NoncurrentDays: rule.noncurrentDays,
      NewerNoncurrentVersions: rule.keptNoncurrentVersions,
    }),
    AbortIncompleteMultipartUpload: unlessEmpty({ DaysAfterInitiation: rule.abortUploadsAfterDays }),
    Transition: withColdClass({
      Days: rule.coldAfterDays,
      Date: rule.coldAtMs === undefined ? undefined : isoTime(rule.coldAtMs),
    }),
    NoncurrentVersionTransition: withColdClass({
      NoncurrentDays: rule.noncurrentColdDays,
      NewerNoncurrentVersions: rule.hotNoncurrentVersions,
    }),
  };
}

function withColdClass(fields: XmlFields): XmlFields | undefined {
  return unlessEmpty(fields) && { ...fields, StorageClass: coldClass };
}

function unlessEmpty(fields: XmlFields): XmlFields | undefined {
  return Object.values(fields).some((value) => value !== undefined) ? fields : undefined;
}
