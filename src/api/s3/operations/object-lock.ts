/** The object lock setting of buckets, and the retention and legal hold of versions. */

import type { Action } from '../../../contracts/policy/action.ts';
import type { DefaultRetention, ObjectLockSetting, VersionLock } from '../../../contracts/s3/object-lock.ts';
import { readDocument } from '../body.ts';
import { accessDenied, s3Error } from '../errors.ts';
import {
  bypasses,
  bypassHeader,
  holdText,
  lockValues,
  parseHold,
  parseMode,
  parseRetention,
} from '../fields/object-lock.ts';
import { isoTime, versionHeaders, versionIdField } from '../fields/values.ts';
import { type AnyOperation, type Call, emptyReply, type Operation, type Reply, xmlReply } from '../operation.ts';
import type { BucketTarget, ObjectTarget } from '../request.ts';
import { readXml, type XmlElement } from '../xml.ts';

const getObjectLockConfiguration = {
  name: 'GetObjectLockConfiguration',
  level: 'bucket',
  method: 'GET',
  when: { query: { 'object-lock': true } },
  action: 's3:GetBucketObjectLockConfiguration',
  body: 'none',
  async handle({ target, store, signal }) {
    const { objectLock } = await store.headBucket(target.bucket, { signal });
    if (objectLock === undefined) throw s3Error('ObjectLockConfigurationNotFoundError');
    const rule = objectLock.defaultRetention;
    return xmlReply('ObjectLockConfiguration', {
      ObjectLockEnabled: 'Enabled',
      Rule: rule && { DefaultRetention: { Mode: rule.mode, Days: rule.days, Years: rule.years } },
    });
  },
} as const satisfies Operation<BucketTarget>;

const putObjectLockConfiguration = {
  name: 'PutObjectLockConfiguration',
  level: 'bucket',
  method: 'PUT',
  when: { query: { 'object-lock': true } },
  action: 's3:PutBucketObjectLockConfiguration',
  body: 'document',
  async handle({ target, store, body, signal }) {
    const objectLock = readSetting(await readXml(await readDocument(body), 'ObjectLockConfiguration'));
    await store.changeBucket(target.bucket, { objectLock }, { signal });
    return emptyReply(200);
  },
} as const satisfies Operation<BucketTarget>;

function readSetting(document: XmlElement): ObjectLockSetting {
  document.expectOnly('ObjectLockEnabled', 'Rule');
  if (document.textOf('ObjectLockEnabled') !== 'Enabled')
    throw s3Error('MalformedXML', '<ObjectLockEnabled> must be Enabled, because object lock cannot be turned off');
  const rules = document.all('Rule');
  if (rules.length === 0) return {};
  for (const rule of rules) rule.expectOnly('DefaultRetention');
  const [retention, ...others] = rules.flatMap((rule) => rule.all('DefaultRetention'));
  if (retention === undefined || others.length > 0)
    throw s3Error('MalformedXML', 'There must be one <Rule> with one <DefaultRetention>');
  return { defaultRetention: readDefaultRetention(retention) };
}

function readDefaultRetention(element: XmlElement): DefaultRetention {
  element.expectOnly('Mode', 'Days', 'Years');
  const mode = parseMode(element.textOf('Mode'), 'MalformedXML');
  const [days, years] = [readPeriod(element, 'Days', 36_500), readPeriod(element, 'Years', 100)];
  if ((days === undefined) === (years === undefined))
    throw s3Error('MalformedXML', '<DefaultRetention> must have either <Days> or <Years>');
  return { mode, days, years };
}

function readPeriod(element: XmlElement, name: string, max: number): number | undefined {
  const text = element.textOf(name);
  if (text === undefined) return undefined;
  if (!/^-?\d+$/.test(text)) throw s3Error('MalformedXML', `<${name}> must be an integer`);
  if (Number(text) >= 1 && Number(text) <= max) return Number(text);
  throw s3Error('InvalidRetentionPeriod', `<${name}> must be from 1 to ${max}`);
}

const getObjectRetention = {
  name: 'GetObjectRetention',
  level: 'object',
  method: 'GET',
  when: { query: { retention: true } },
  query: ['versionId'],
  action: 's3:GetObjectRetention',
  body: 'none',
  async handle(call) {
    const { retention } = await readLock(call);
    if (retention === undefined) throw s3Error('NoSuchObjectLockConfiguration', 'The version has no retention');
    return xmlReply('Retention', { Mode: retention.mode, RetainUntilDate: isoTime(retention.untilMs) });
  },
} as const satisfies Operation<ObjectTarget>;

/** An empty `<Retention>` removes the retention. */
const putObjectRetention = {
  name: 'PutObjectRetention',
  level: 'object',
  method: 'PUT',
  when: { query: { retention: true } },
  query: ['versionId'],
  headers: [bypassHeader],
  action: 's3:PutObjectRetention',
  hasValuesInBody: true,
  body: 'document',
  async handle(call) {
    const document = await readXml(await readDocument(call.body), 'Retention');
    document.expectOnly('Mode', 'RetainUntilDate');
    const retention = parseRetention(document.textOf('Mode'), document.textOf('RetainUntilDate'), 'MalformedXML');
    return await changeLock(call, 's3:PutObjectRetention', { retention });
  },
} as const satisfies Operation<ObjectTarget>;

const getObjectLegalHold = {
  name: 'GetObjectLegalHold',
  level: 'object',
  method: 'GET',
  when: { query: { 'legal-hold': true } },
  query: ['versionId'],
  action: 's3:GetObjectLegalHold',
  body: 'none',
  async handle(call) {
    const { hasLegalHold } = await readLock(call);
    if (hasLegalHold === undefined) throw s3Error('NoSuchObjectLockConfiguration', 'The version has no legal hold');
    return xmlReply('LegalHold', { Status: holdText(hasLegalHold) });
  },
} as const satisfies Operation<ObjectTarget>;

const putObjectLegalHold = {
  name: 'PutObjectLegalHold',
  level: 'object',
  method: 'PUT',
  when: { query: { 'legal-hold': true } },
  query: ['versionId'],
  action: 's3:PutObjectLegalHold',
  hasValuesInBody: true,
  body: 'document',
  async handle(call) {
    const document = await readXml(await readDocument(call.body), 'LegalHold');
    document.expectOnly('Status');
    const hasLegalHold = parseHold(document.textOf('Status'), 'MalformedXML');
    return await changeLock(call, 's3:PutObjectLegalHold', { hasLegalHold });
  },
} as const satisfies Operation<ObjectTarget>;

async function readLock({ target, query, store, signal }: Call<ObjectTarget>): Promise<VersionLock> {
  const { lock } = await store.head(target.bucket, target.key, { signal, versionId: versionIdField(query) });
  if (lock !== undefined) return lock;
  if ((await store.headBucket(target.bucket, { signal })).objectLock !== undefined) return {};
  throw s3Error('InvalidRequest', `Bucket ${target.bucket} has no object lock configuration`);
}

async function changeLock(call: Call<ObjectTarget>, action: Action, lock: VersionLock): Promise<Reply> {
  const { target, query, store, signal } = call;
  const moreValues = lockValues(lock, call.now());
  if (!call.may({ action, moreValues })) throw accessDenied(action);
  const options = { signal, versionId: versionIdField(query), bypassesGovernance: bypasses(call, { moreValues }) };
  return emptyReply(200, versionHeaders(await store.changeObject(target.bucket, target.key, { lock }, options)));
}

export const objectLockOperations: readonly AnyOperation[] = [
  getObjectLockConfiguration,
  putObjectLockConfiguration,
  getObjectRetention,
  putObjectRetention,
  getObjectLegalHold,
  putObjectLegalHold,
];
