/** A `Deny` may be all that keeps objects from keys that can read every bucket, so no copy goes without it. */
import { CopysetError } from '../../../base/errors.ts';
import { unlessDenied } from '../../../clients/transfer/denied.ts';
import { prefixBelow, printS3Location, type S3Location } from '../../common/s3-location.ts';
import {
  readPolicy,
  readSetting,
  renameBucketIn,
  type SettingResult,
  type SettingsCopy,
  sortedJson,
} from './copy-settings.ts';

type Statement = { readonly Effect?: string; readonly Resource?: string | string[] };
type Objects = {
  readonly from: S3Location;
  readonly to: S3Location;
  /** Whether the target has got the whole policy, perhaps in another form. */
  readonly hasPolicy: boolean;
  readonly isForced: boolean;
};

const unread: SettingResult = {
  setting: 'Deny statements',
  result: 'not copied',
  reason: 'the key may not read the bucket policy; if that has any, the copies lack their protection',
};

/**
 * Rejects with `conflict` if the target lacks a `Deny` of the source. The record has those that the target once had or
 * that the user has given up, so they stop no later import. An unreadable policy is only reported, because no reader of
 * somebody else's data set may read it.
 */
export async function requireDenials(copy: SettingsCopy, objects: Objects): Promise<readonly SettingResult[]> {
  const { from, to, hasPolicy, isForced } = objects;
  const [fromFolder, toFolder] = [prefixBelow(from.key), prefixBelow(to.key)];
  const entryOf = (denial: Statement) => `denial ${sortedJson(denial)} ${toFolder}`;
  const denials = await readPolicy(copy).then((policy) => denialsIn(renameBucketIn(policy, copy)), unlessDenied);
  if (denials === undefined) return [unread];
  const wanted = denials.filter(
    (denial) => mayCover(denial, `arn:aws:s3:::${to.bucket}/${fromFolder}`) && !copy.record.has(entryOf(denial)),
  );
  if (wanted.length > 0 && !hasPolicy && !isForced) {
    const policy = await readSetting(copy.to, 'policy').catch((error: unknown) => unlessDenied(error) ?? '{}');
    // MinIO denies only to strangers, and without a policy they get nothing.
    if (policy === undefined && (await copy.from.client.isMinio(from.bucket))) return [];
    const present = denialsIn(policy).map(sortedJson);
    // In another folder, the same statement may protect other objects.
    const isPortable = fromFolder === toFolder || wanted.every((denial) => coversAll(denial, to));
    if (!isPortable || wanted.some((denial) => !present.includes(sortedJson(denial)))) {
      const problem = `the policy of ${from.bucket} has a Deny that would not protect ${printS3Location(to)}`;
      const hint = isPortable
        ? "add it to the target's policy, or repeat this for that bucket alone with --force to go without it"
        : "write one for that folder into the target's policy, and then repeat this once with --force";
      throw new CopysetError('conflict', `${problem}, so no object was copied`, { details: { hint } });
    }
  }
  for (const denial of wanted) copy.record.set(entryOf(denial), '');
  return [];
}

function denialsIn(policy: string | undefined): Statement[] {
  const { Statement = [] } = JSON.parse(policy || '{}') as { readonly Statement?: Statement | Statement[] };
  return [Statement].flat().filter(({ Effect }) => Effect === 'Deny');
}

/** Only a resource that begins differently is certain to miss the folder. `NotResource` may cover anything. */
function mayCover({ Resource = '*' }: Statement, folderArn: string): boolean {
  return [Resource].flat().some((arn) => {
    const [start = ''] = arn.split(/[*?$]/);
    return start.startsWith(folderArn) || folderArn.startsWith(start);
  });
}

/** Whether the statement is certain to cover the whole folder, or concerns only the bucket itself. */
function coversAll(statement: Statement, { bucket, key }: S3Location): boolean {
  if (statement.Resource === undefined || /s3:prefix/i.test(JSON.stringify(statement))) return false;
  const [arns, bucketArn] = [[statement.Resource].flat(), `arn:aws:s3:::${bucket}`];
  const covers = (arn: string) => arn.endsWith('*') && `${bucketArn}/${prefixBelow(key)}`.startsWith(arn.slice(0, -1));
  return arns.some(covers) || arns.every((arn) => arn === bucketArn);
}
