/** A `Deny` may be all that keeps objects from keys that can read every bucket, so no copy goes without it. */
import { CopysetError } from '../../base/errors.ts';
import { unlessDenied } from '../../clients/transfer/denied.ts';
import { prefixBelow, printS3Location, type S3Location } from '../s3-location.ts';
import { readPolicy, readSetting, renameBucketIn, type SettingsCopy, sortedJson } from './copy-settings.ts';

type Statement = { readonly Effect?: string; readonly Resource?: string | string[] };
type Objects = {
  readonly from: S3Location;
  readonly to: S3Location;
  /** Whether the target has got the whole policy, perhaps in another form. */
  readonly hasPolicy: boolean;
  readonly isForced: boolean;
};

/**
 * Rejects with `conflict` if the target lacks a `Deny` of the source. The record has those that the target once had or
 * that the user has given up, so they stop no later import.
 */
export async function requireDenials(copy: SettingsCopy, { from, to, hasPolicy, isForced }: Objects): Promise<void> {
  const [fromFolder, toFolder] = [prefixBelow(from.key), prefixBelow(to.key)];
  const entryOf = (denial: string) => `denial ${denial} ${toFolder}`;
  const wanted = denialsIn(renameBucketIn(await readPolicy(copy).catch(unlessDenied), copy))
    .filter((statement) => mayCover(statement, `arn:aws:s3:::${to.bucket}/${fromFolder}`))
    .map(sortedJson)
    .filter((denial) => !copy.record.has(entryOf(denial)));
  if (wanted.length > 0 && !hasPolicy && !isForced) {
    const policy = await readSetting(copy.to, 'policy').catch((error: unknown) => unlessDenied(error) ?? '{}');
    // MinIO denies only to strangers, and without a policy they get nothing.
    if (policy === undefined && (await copy.from.client.isMinio(from.bucket))) return;
    // In another folder, the same statement would protect other objects.
    const present = fromFolder === toFolder ? denialsIn(policy).map(sortedJson) : [];
    if (wanted.some((denial) => !present.includes(denial))) {
      const problem = `the policy of ${from.bucket} has a Deny that would not protect ${printS3Location(to)}`;
      const advice =
        "Add it to the target's policy, or repeat this for that bucket alone with --force to go without it";
      throw new CopysetError('conflict', `${problem}, so no object was copied. ${advice}`);
    }
  }
  for (const denial of wanted) copy.record.set(entryOf(denial), '');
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
