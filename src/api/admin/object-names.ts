/** Keeps the admin API from showing a caller more names of objects than the S3 API would. */

import type { CallOptions } from '../../base/async/abort.ts';
import { isCopysetError, unlessNotFound } from '../../base/errors.ts';
import type { Finding, JobKind, JobProgress } from '../../base/jobs/job-progress.ts';
import type { BucketRights } from '../../contracts/admin/bucket-rights.ts';
import type { AdminCall } from '../../contracts/admin/caller.ts';
import { causesOf } from '../../contracts/admin/causes.ts';
import type { ObjectPath, StoreStatus } from '../../contracts/admin/contract.ts';
import { withoutJobDetails } from '../../contracts/admin/failing-jobs.ts';
import { messagesOf } from '../../contracts/admin/issues.ts';
import type { LostObject } from '../../contracts/admin/object-data.ts';
import type { OperationName } from '../../contracts/admin/operations.ts';
import type { UncopiedObject } from '../../contracts/admin/target-service.ts';
import type { KeptVersions } from '../../contracts/admin/undo-service.ts';
import {
  type Action,
  type ConditionValues,
  type RequestContext,
  type Resource,
  withValues,
} from '../../contracts/policy/action.ts';
import { isTagKey, tagValue } from '../../contracts/policy/tag-keys.ts';
import type { Identity } from '../../store/access/credentials.ts';
import { decide } from '../../store/access/decide.ts';
import { type AccessOf, ownerOnly } from '../s3/bucket-policies.ts';

export type Viewer = { readonly identity: Identity; readonly context: RequestContext; readonly accessOf: AccessOf };

const hidden = '(hidden)';

const listings: readonly OperationName[] = [
  'locateObjects',
  'measureSharing',
  'explainLifecycle',
  'undoDeletes',
  'forgetDeleted',
  'warmEdgeFromSite',
];
const lookups: readonly OperationName[] = ['objectLocations', 'verifyObject', 'cachedObject'];

/** Returns the S3 permission that the call also needs, if the viewer lacks it. */
export async function missingPermission(
  { name, input }: Pick<AdminCall, 'name' | 'input'>,
  viewer: Viewer,
  options: CallOptions,
): Promise<string | undefined> {
  const { bucket, key, prefix = '' } = input as Readonly<Record<string, string | undefined>>;
  if (bucket === undefined) return undefined;
  if (listings.includes(name) && !(await mayList(viewer, { bucket, key: prefix }, options)))
    return `s3:ListBucket for ${prefix === '' ? 'the whole bucket' : 'the prefix'}`;
  if (lookups.includes(name) && key !== undefined && !(await mayKnow(viewer, { bucket, key }, options)))
    return 's3:GetObject or s3:ListBucket for the object';
  return undefined;
}

/**
 * Returns a reply, or an item of a streamed one, as the viewer may see it. Undefined leaves an item out. A lost object
 * is reported without its name, so that nobody is told that nothing is lost.
 */
export async function visibleReply(name: OperationName, reply: unknown, viewer: Viewer, options: CallOptions) {
  // The bucket may be gone, or its policy may take too long. Neither must fail the whole reply.
  const ask = (path: ObjectPath) =>
    mayList(viewer, path, options).catch((error: unknown) => {
      if (!isCopysetError(error, 'not_found', 'access.denied')) throw error;
      return error.code === 'not_found' ? undefined : false;
    });
  const isVisible = async (path: ObjectPath) => (await ask(path)) === true;
  const hide = async (lost: LostObject) =>
    (await isVisible(lost)) ? lost : { ...lost, key: hidden, versionId: undefined };
  if (listings.includes(name) || lookups.includes(name)) return reply;
  if (name === 'listConflicts') return (await isVisible(reply as ObjectPath)) ? reply : undefined;
  if (name === 'lostObjects') return hide(reply as LostObject);
  if (name === 'listUncopied') {
    const object = reply as UncopiedObject;
    return (await isVisible(object)) ? object : { bucket: object.bucket, key: hidden, problem: hidden };
  }
  const shown = await withoutNamesInTexts(reply, (bucket) => ask({ bucket, key: '' }));
  const { lost } = name === 'status' ? (reply as StoreStatus) : {};
  if (lost === undefined) return shown;
  return { ...(shown as StoreStatus), lost: { ...lost, examples: await Promise.all(lost.examples.map(hide)) } };
}

async function mayKnow(viewer: Viewer, path: ObjectPath, options: CallOptions): Promise<boolean> {
  return (await mayList(viewer, path, options)) || may(viewer, { action: 's3:GetObject', resource: path }, options);
}

function mayList(viewer: Viewer, { bucket, key }: ObjectPath, options: CallOptions): Promise<boolean> {
  return may(viewer, { action: 's3:ListBucket', resource: { bucket }, prefix: key }, options);
}

type Question = {
  readonly action: Action;
  readonly resource: Resource & { readonly bucket: string };
  readonly prefix?: ConditionValues['s3:prefix'];
  readonly tags?: ConditionValues['existingTags'];
};

async function may(viewer: Viewer, question: Question, options: CallOptions): Promise<boolean> {
  return allows(viewer, await viewer.accessOf(question.resource.bucket, options), question);
}

function allows(
  { identity, context: own }: Viewer,
  access: Awaited<ReturnType<AccessOf>>,
  question: Question,
): boolean {
  const { action, resource, prefix, tags } = question;
  const context = withValues(own, (key) => {
    if (isTagKey(key)) return tagValue(key, { existingTags: tags });
    return key === 's3:prefix' ? prefix : own(key);
  });
  return !access.isRootOnly && decide(identity, action, { resource, policy: access.policy, context }) === 'allow';
}

/** See `RightsIn`. */
export async function rightsIn(bucket: string, viewer: Viewer, options: CallOptions): Promise<BucketRights> {
  const access = (await viewer.accessOf(bucket, options).catch(unlessNotFound)) ?? ownerOnly;
  // A job may ask about millions of objects, so each decision gets its own budget of steps.
  const unbudgeted: Viewer = { ...viewer, context: (key) => viewer.context(key) };
  const ask = (question: Question) => allows(unbudgeted, access, question);
  return {
    mayCreate: () => ask({ action: 's3:CreateBucket', resource: { bucket } }),
    mayList: (prefix) => ask({ action: 's3:ListBucket', resource: { bucket }, prefix }),
    lacksToCopy: ({ key, tags }) => {
      // As in CopyObject, a copy must not reveal tags to a key that may not read them.
      const actions: Action[] = ['s3:GetObject'];
      if (Object.keys(tags ?? {}).length > 0) actions.push('s3:GetObjectTagging');
      return actions.find((action) => !ask({ action, resource: { bucket, key }, tags }));
    },
  };
}

/** Resolves with whether the viewer may list the whole bucket, or with undefined if there is no such bucket. */
type MayList = (bucket: string) => Promise<boolean | undefined>;

/** These fields have the location of a volume, a target or a backup, which can also begin with `s3://`. */
const locations = ['path', 'url'];
/** The findings of all other jobs can be the keys of objects. */
const jobsWithoutObjects: readonly JobKind[] = ['scrub', 'journal-scrub', 'catalog-verify', 'catalog-rebuild'];

/**
 * Hides the names of objects in the sentences of a reply, such as problems, errors and the findings of jobs. It relies
 * on one rule: a sentence names an object only as `s3://BUCKET/KEY`. The result is a copy.
 */
function withoutNamesInTexts(reply: unknown, ask: MayList): Promise<unknown> {
  const answers = new Map<string, ReturnType<MayList>>();
  return hideInValue(reply, (bucket) => answers.getOrInsertComputed(bucket, () => ask(bucket)));
}

async function hideInValue(value: unknown, mayList: MayList): Promise<unknown> {
  if (typeof value === 'string') return shortened(value, mayList);
  if (Array.isArray(value)) return Promise.all(value.map((item) => hideInValue(item, mayList)));
  if (typeof value !== 'object' || value === null) return value;
  const fields = Object.entries({ ...value, ...(await hiddenFields(value, mayList)) }).map(async ([name, field]) => [
    name,
    locations.includes(name) ? field : await hideInValue(field, mayList),
  ]);
  return Object.fromEntries(await Promise.all(fields));
}

async function hiddenFields(
  value: Partial<JobProgress & KeptVersions & Pick<StoreStatus, 'issues' | 'warnings'>>,
  mayList: MayList,
): Promise<object> {
  const { bucket, massDeletion, kind, findings } = value;
  if (Array.isArray(value.issues)) {
    const issues = value.issues.map(withoutJobDetails);
    return { issues, ...(value.warnings && { warnings: messagesOf(causesOf({ ...value, issues }), 'warning') }) };
  }
  if (massDeletion !== undefined && (await mayList(bucket ?? '')) !== true)
    return { massDeletion: { ...massDeletion, prefix: hidden } };
  if (findings === undefined || jobsWithoutObjects.some((each) => each === kind)) return {};
  const show = async (finding: Finding): Promise<Finding> => {
    const [, named] = /^s3:\/\/([a-z0-9.-]+)/.exec(finding.where) ?? [];
    if (named !== undefined && (await mayList(named)) === true) return finding;
    return { where: hidden, problem: 'only a full administrator can see this finding' };
  };
  return { findings: await Promise.all(findings.map(show)) };
}

/** A key can contain any character, so nothing says where it ends. The rest of the text is hidden with it. */
async function shortened(text: string, mayList: MayList): Promise<string> {
  for (const { 0: start, 1: bucket = '', index } of text.matchAll(/s3:\/\/([a-z0-9.-]+)\//g))
    if ((await mayList(bucket)) === false)
      return `${text.slice(0, index + start.length)}… (the rest needs s3:ListBucket for the whole bucket)`;
  return text;
}
