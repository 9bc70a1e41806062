/** Copies the settings of a bucket to another S3 service, and reports the settings that cannot be copied. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { utf8 } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { dayMs } from '../../../base/units.ts';
import type { S3BucketSetting, S3Client } from '../../../clients/s3/client.ts';
import { childrenOf, findText, parseXml, type XmlNode } from '../../../clients/s3/wire/xml.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import type { ImportRecord } from './import-record.ts';
import { acceptedRules } from './lifecycle-rules.ts';
import { fromMinioPolicy } from './minio-policy.ts';

export type SettingResult = {
  readonly setting: string;
  /** `not copied` means that the target does not support the setting, or has its own value for it. */
  readonly result: 'copied' | 'not copied';
  readonly reason?: string;
};

type End = { readonly client: S3Client; readonly bucket: string };
export type SettingsCopy = {
  readonly from: End;
  readonly to: End;
  readonly record: ImportRecord;
  /** The local directory for the documents that the target does not support. */
  readonly directory: string;
  readonly overwrite: boolean;
  /** Set if both buckets were once the same, so that a setting which the target lacks may have been removed there. */
  readonly keepsSettings?: boolean;
  /** An export keeps the target's lifecycle rules, which may have actions that an import has left out. */
  readonly isExport?: boolean | undefined;
  readonly dryRun: boolean;
};

const copied = {
  tagging: 'tags',
  cors: 'CORS rules',
  policy: 'bucket policy',
  lifecycle: 'lifecycle rules',
  'object-lock': 'default retention',
} as const;
type CopiedName = keyof typeof copied;

const lockWithoutDefault =
  '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>';

/** Settings that are not copied. `has` matches a document in which the setting is in use. */
const leftOut = [
  {
    setting: 'notification',
    text: 'event notifications',
    has: /<Event>/,
    reason: 'their targets belong to the source; set them again',
  },
  { setting: 'replication', text: 'replication rules', has: /<Rule>/, reason: 'no other service gets copies' },
] as const;

export const changedInTarget =
  'may have been changed in the target, and was kept (--overwrite takes the setting of the source)';

/**
 * Copies the settings of a bucket. A setting that was changed in the target since the last import is not overwritten.
 * The record of the import reveals such changes. The documents that the target does not support are saved on this
 * machine. If the source has object lock, `copyAfterLocks` copies the remaining settings.
 */
export async function copySettings(
  copy: SettingsCopy,
  isLocked: boolean | undefined,
): Promise<readonly SettingResult[]> {
  const results: (SettingResult | undefined)[] = [];
  const denied: string[] = [];
  const noteDenied = (setting: string) => (error: unknown) => {
    if (!isDenied(error)) throw error;
    denied.push(setting);
    return undefined;
  };
  for (const name of ['tagging', 'cors', 'policy'] as const)
    results.push(await copySetting(copy, name).catch(noteDenied(copied[name])));
  if (!isLocked) results.push(...((await copyLifecycle(copy).catch(noteDenied(copied.lifecycle))) ?? []));
  results.push(await copyEncryption(copy).catch(noteDenied('default encryption')));
  if (isLocked === undefined) denied.push('object lock');
  for (const { setting, text, has, reason } of leftOut) {
    const document = await readSetting(copy.from, setting).catch(noteDenied(text));
    if (has.test(document ?? '')) results.push({ setting: text, result: 'not copied', reason });
  }
  return [...results.filter((result) => result !== undefined), ...deniedResults(denied)];
}

/** Whether the target has the source's policy after `copySettings` has returned these results. */
export function isPolicyCopied(results: readonly SettingResult[]): boolean {
  return results.every(({ setting, result }) => result === 'copied' || !setting.includes(copied.policy));
}

/**
 * Copies the settings that must wait until all copies have their locks. Lifecycle rules would delete versions that are
 * locked at the source, and a default retention would lock versions that are not.
 */
export async function copyAfterLocks(copy: SettingsCopy, areLocked: boolean): Promise<readonly SettingResult[]> {
  const whyNot = areLocked ? undefined : 'this waits until an import has copied all objects with their locks';
  const retention = await copySetting(copy, 'object-lock', whyNot).then((result) => result ?? [], unlessDenied);
  const lifecycle = await copyLifecycle(copy, whyNot).catch(unlessDenied);
  return [retention ?? deniedResults([copied['object-lock']]), lifecycle ?? deniedResults([copied.lifecycle])].flat();
}

/**
 * Call this before copying objects. It removes a default retention that the source no longer has, and returns the one
 * that stays, because the target gives that to each copy without a retention of its own.
 */
export async function prepareDefaultRetention(copy: SettingsCopy, { mayRemove }: { readonly mayRemove: boolean }) {
  const removal = mayRemove ? await copySetting(copy, 'object-lock', 'it waits').catch(unlessDenied) : undefined;
  // A dry run reports the removal with the last settings.
  if (removal?.result === 'copied') return { results: copy.dryRun ? [] : [removal] };
  const period = parseDefault(await readCopied(copy.to, 'object-lock').catch(unlessDenied));
  const untilMs = systemClock.wallMs() + (period?.days ?? 0) * dayMs;
  return { results: [], retention: period && { mode: period.mode, untilMs } };
}

function parseDefault(document: string | undefined) {
  const [rule] = document ? childrenOf(parseXml(utf8(document)), 'Rule') : [];
  const [retention] = rule ? childrenOf(rule, 'DefaultRetention') : [];
  if (retention === undefined) return undefined;
  const days = Math.round(
    Number(findText(retention, 'Days') ?? 0) + Number(findText(retention, 'Years') ?? 0) * 365.25,
  );
  return { mode: findText(retention, 'Mode') === 'COMPLIANCE' ? 'COMPLIANCE' : 'GOVERNANCE', days } as const;
}

function describeDefault(document: string | undefined): string {
  const period = parseDefault(document);
  return period === undefined ? 'it is off now' : `${period.mode.toLowerCase()} for ${counted(period.days, 'day')}`;
}

/**
 * The S3 API does not say whether a bucket has a cold placement, so an import first offers the rules with their
 * transitions. An export adds none, because the classes of another service have other names and prices.
 */
async function copyLifecycle(copy: SettingsCopy, whyNot?: string): Promise<readonly SettingResult[]> {
  const original = await readSetting(copy.from, 'lifecycle');
  const { document, leftOut, transitions } = acceptedRules(original, { withTransitions: true });
  const notCopied = (setting: string, reason: string): SettingResult => ({ setting, result: 'not copied', reason });
  const actions =
    leftOut.length === 0 ? [] : [notCopied('lifecycle actions', `Copyset has no such actions: ${leftOut.join(', ')}`)];
  if (transitions.length > 0 && (await mayOfferTransitions(copy))) {
    try {
      return [(await putSetting(copy, 'lifecycle', document, whyNot)) ?? [], actions].flat();
    } catch (error) {
      if (!isCopysetError(error, 'unsupported', 'request.invalid')) throw error;
    }
  }
  const rules = await copySetting(copy, 'lifecycle', whyNot);
  const reason = `${transitions.join(', ')}: ${adviceOnTransitions(copy)}`;
  return [rules ?? [], transitions.length === 0 ? [] : notCopied('lifecycle transitions', reason), actions].flat();
}

async function mayOfferTransitions({ to, isExport, dryRun }: SettingsCopy): Promise<boolean> {
  if (!isExport && !dryRun) return true;
  return acceptedRules(await readSetting(to, 'lifecycle'), { withTransitions: true }).transitions.length > 0;
}

function adviceOnTransitions({ to, isExport, dryRun }: SettingsCopy): string {
  if (isExport) return 'an export adds no transitions; set them in the target, with one of its storage classes';
  const command = cmd`copyset bucket placement ${to.bucket} hdd --erasure 4+2 --cold`;
  return dryRun
    ? `they are copied only if the bucket has a cold placement, which a command such as ${command} adds`
    : `the bucket has no cold placement. Add one, for example with ${command}, and import again`;
}

/** Reads the part of a setting that is copied. Object lock without a default retention counts as no setting. */
async function readCopied(end: End, name: CopiedName): Promise<string | undefined> {
  const document = await readSetting(end, name);
  return name === 'object-lock' && !document?.includes('<DefaultRetention>') ? undefined : document;
}

/** Reads the policy of the source, in the words that have the same meaning in the target. */
export async function readPolicy(copy: SettingsCopy): Promise<string | undefined> {
  const { from, to } = copy;
  const policy = await readSetting(from, 'policy');
  if (policy === undefined) return undefined;
  const isMinio = ({ client, bucket }: End) =>
    client
      .isMinio(bucket)
      .catch((error: unknown) => (isCopysetError(error, 'not_found') ? false : Promise.reject(error)));
  const [isFromMinio, isToMinio] = await Promise.all([isMinio(from), isMinio(to)]);
  if (isFromMinio === isToMinio) return policy;
  if (isFromMinio) return fromMinioPolicy(policy, from.bucket);
  // An export leaves the policy alone from which an import has made this one.
  const present = await readSetting(to, 'policy');
  const isOrigin =
    present && canonical(fromMinioPolicy(present, to.bucket)) === canonical(renameBucketIn(policy, copy));
  return isOrigin ? present : policy;
}

/** Combines all settings that the access key was not allowed to copy into a single result. */
export function deniedResults(settings: readonly string[]): readonly SettingResult[] {
  if (settings.length === 0) return [];
  return [
    { setting: settings.join(', '), result: 'not copied', reason: 'if there are any, use a key that allows more' },
  ];
}

/** With a `whyNot`, the setting can only be removed. */
async function copySetting(copy: SettingsCopy, name: CopiedName, whyNot?: string): Promise<SettingResult | undefined> {
  const original = await (name === 'policy' ? readPolicy(copy) : readCopied(copy.from, name));
  const wanted =
    name === 'lifecycle'
      ? acceptedRules(original, { withTransitions: false }).document
      : renameBucketIn(original, copy);
  try {
    return await putSetting(copy, name, wanted, whyNot);
  } catch (error) {
    if (!isCopysetError(error, 'unsupported', 'request.invalid')) throw error;
    const path = await saveDocument(copy, `not-copied-${name}.${name === 'policy' ? 'json' : 'xml'}`, wanted ?? '');
    return { setting: copied[name], result: 'not copied', reason: `${error.message}; the document is in ${path}` };
  }
}

/** Rejects if the target refuses the document. */
async function putSetting(
  copy: SettingsCopy,
  name: CopiedName,
  wanted: string | undefined,
  whyNot?: string,
): Promise<SettingResult | undefined> {
  const { to, overwrite, dryRun } = copy;
  const setting = copied[name];
  const present = await readCopied(to, name);
  const isAsLeft = copy.record.isAsLeft(name, canonical(present));
  if (canonical(wanted) === canonical(present)) {
    if (!isAsLeft) copy.record.set(name, canonical(present));
    return undefined;
  }
  if (copy.keepsSettings || (name === 'lifecycle' && copy.isExport && present !== undefined))
    return { setting, result: 'not copied', reason: 'the sides differ, and either may be right; compare them' };
  if (!isAsLeft && !overwrite) return { setting, result: 'not copied', reason: changedInTarget };
  if (whyNot !== undefined && wanted !== undefined) return { setting, result: 'not copied', reason: whyNot };
  const done: SettingResult = {
    setting,
    result: 'copied',
    ...(name === 'object-lock' && { reason: describeDefault(wanted) }),
  };
  if (dryRun) return done;
  if (name === 'policy' && wanted !== undefined) await copyRestriction(copy);
  await to.client.putBucketSetting(
    to.bucket,
    name,
    wanted ?? (name === 'object-lock' ? lockWithoutDefault : undefined),
  );
  // The target may return the document in another form, for example with ids for its rules.
  const stored = await readCopied(to, name);
  await remember(copy, name, canonical(stored));
  return canonical(stored) === canonical(present) ? undefined : done;
}

/** A policy that grants access to everybody does not do so at a source with RestrictPublicBuckets. */
async function copyRestriction({ from, to }: SettingsCopy): Promise<void> {
  const settingsOf = async (end: End) => {
    const document = await readSetting(end, 'publicAccessBlock');
    const nodes = document === undefined ? [] : parseXml(utf8(document)).children;
    return nodes.filter(({ text }) => text.trim().toLowerCase() === 'true').map(({ name }) => name);
  };
  const restriction = 'RestrictPublicBuckets';
  if (!(await settingsOf(from)).includes(restriction)) return;
  const present = await settingsOf(to);
  if (present.includes(restriction)) return;
  const elements = [...present, restriction].map((name) => `<${name}>true</${name}>`).join('');
  const document = `<PublicAccessBlockConfiguration>${elements}</PublicAccessBlockConfiguration>`;
  await to.client.putBucketSetting(to.bucket, 'publicAccessBlock', document);
}

/** Returns undefined if the key may not read the setting. */
export function hasObjectLock(end: End): Promise<boolean | undefined> {
  return readSetting(end, 'object-lock').then((document) => /<ObjectLockEnabled>/.test(document ?? ''), unlessDenied);
}

/** Turns object lock on in the target, without a default retention. Returns the reason if the target refuses that. */
export async function enableObjectLock({ to, dryRun }: SettingsCopy): Promise<string | undefined> {
  try {
    if (!dryRun) await to.client.putBucketSetting(to.bucket, 'object-lock', lockWithoutDefault);
    return undefined;
  } catch (error) {
    const isRefused = isDenied(error) || isCopysetError(error, 'unsupported', 'request.invalid', 'conflict');
    if (!isRefused || !isCopysetError(error)) throw error;
    return error.message;
  }
}

const sseS3 =
  '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>' +
  '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';

/**
 * Keeps the objects of an encrypted bucket from being stored unencrypted. The target gets SSE-S3, because the named
 * keys of the source do not exist there. A default that the target has is never replaced or removed.
 */
async function copyEncryption(copy: SettingsCopy): Promise<SettingResult | undefined> {
  const { from, to, overwrite, dryRun } = copy;
  const setting = 'default encryption';
  const encrypts = async (end: End) => /<SSEAlgorithm>/.test((await readSetting(end, 'encryption')) ?? '');
  if (!(await encrypts(from)) || (await encrypts(to))) return undefined;
  if (!overwrite && copy.record.has('encryption')) return { setting, result: 'not copied', reason: changedInTarget };
  try {
    if (!dryRun) {
      await to.client.putBucketSetting(to.bucket, 'encryption', sseS3);
      await remember(copy, 'encryption', 'on');
    }
    return { setting, result: 'copied', reason: 'the target uses SSE-S3' };
  } catch (error) {
    if (!isCopysetError(error, 'unsupported', 'request.invalid')) throw error;
    return { setting, result: 'not copied', reason: error.message };
  }
}

/** Records a setting at once, because a client may change it in the target long before the import ends. */
export async function remember({ record }: SettingsCopy, name: string, text: string): Promise<void> {
  record.set(name, text);
  await record.save();
}

/** Saves a file on this machine, and returns its path. */
async function saveDocument({ directory }: SettingsCopy, file: string, text: string): Promise<string> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  await writeFile(join(directory, file), text, { mode: 0o600 });
  return join(directory, file);
}

/**
 * Reads the document of a setting. Returns undefined if the bucket has no such document or the service does not know
 * the setting. A missing bucket also gives undefined, because a dry run does not create the target.
 */
export async function readSetting({ client, bucket }: End, name: S3BucketSetting): Promise<string | undefined> {
  try {
    return await client.getBucketSetting(bucket, name);
  } catch (error) {
    if (isCopysetError(error, 'unsupported', 'not_found')) return undefined;
    throw error;
  }
}

/** Replaces the name of the source bucket with that of the target, because a policy refers to its bucket by name. */
export function renameBucketIn(document: string | undefined, { from, to }: SettingsCopy): string | undefined {
  return document?.replaceAll(/arn:aws:s3:::([^/"*]+)/g, (arn, bucket: string) =>
    bucket === from.bucket ? `arn:aws:s3:::${to.bucket}` : arn,
  );
}

/** Normalizes a document for comparison, so that white space and the order of elements make no difference. */
function canonical(document: string | undefined): string {
  const text = document?.trim() ?? '';
  if (text === '') return '';
  return text.startsWith('{') ? sortedJson(JSON.parse(text)) : sortedXml(parseXml(utf8(text)));
}

export function sortedJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(sortedJson).toSorted().join()}]`;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const fields = Object.entries(value).map(([name, field]) => `${JSON.stringify(name)}:${sortedJson(field)}`);
  return `{${fields.toSorted().join()}}`;
}

function sortedXml({ name, text, children }: XmlNode): string {
  const content = children.length === 0 ? text : children.map(sortedXml).toSorted().join('');
  return `<${name}>${content}</${name}>`;
}
