/**
 * Copies the versioning state of a bucket. Like any other setting, the state is not overwritten if it was changed in
 * the target since the last import. However, versioning is always enabled while an import runs, because the copied
 * versions would otherwise replace each other.
 */
import { isCopysetError } from '../../../base/errors.ts';
import { isDenied } from '../../../clients/transfer/denied.ts';
import { withHint } from '../../common/report-error.ts';
import { changedInTarget, remember, type SettingResult, type SettingsCopy } from './copy-settings.ts';
import { setVersioning, versioningOf } from './s3-objects.ts';

/** The entry for the versioning state that an import last copied from the source. */
const copiedEntry = 'versioning';
/**
 * This entry is `yes` while versioning is enabled only for the duration of an import. If that import is interrupted,
 * the entry tells the next import to suspend versioning again.
 */
const temporaryEntry = 'temporary versioning';

type Source = { readonly wanted: 'Enabled' | 'Suspended'; readonly isWhole: boolean };
type EnabledVersioning = {
  readonly results: readonly SettingResult[];
  readonly isTemporary: boolean;
  finish(): Promise<void>;
};

/**
 * Enables versioning in the target. Call the returned `finish` after the objects are copied, to set the final state.
 * `isWhole` is false if only a prefix is copied.
 */
export async function enableVersioning(copy: SettingsCopy, { wanted, isWhole }: Source): Promise<EnabledVersioning> {
  const { client, bucket } = copy.to;
  const actual = await versioningOf(client, bucket);
  const wasTemporary = copy.record.is(temporaryEntry, 'yes');
  // If the access key may not read the state, assume that versioning is enabled. Suspending it by mistake could lose
  // the data of other clients.
  const present = wasTemporary && actual !== 'never' ? 'Suspended' : (actual ?? 'Enabled');
  // Importing a prefix never changes an existing state, because the bucket's other objects may rely on that state.
  const mayChange = present === 'never' || (isWhole && (copy.overwrite || copy.record.is(copiedEntry, present)));
  const final = mayChange ? wanted : present;
  const results = isWhole ? resultsOf({ present: actual ?? present, wanted, final }) : [];
  const isTemporary = final === 'Suspended';
  if (copy.dryRun) return { results, isTemporary, finish: async () => undefined };

  if (isTemporary !== wasTemporary) await remember(copy, temporaryEntry, isTemporary ? 'yes' : '');
  if (actual !== 'Enabled')
    await setVersioning(client, bucket, 'Enabled').catch(async (error: unknown) => {
      if (!isCopysetError(error) || !isDenied(error)) throw error;
      if (isTemporary) await remember(copy, temporaryEntry, '');
      throw withHint(error, 'old versions need a key that may enable versioning; --current-only leaves them out');
    });
  if (isWhole && final === wanted) await remember(copy, copiedEntry, wanted);
  const finish = async () => {
    if (!isTemporary) return;
    await setVersioning(client, bucket, 'Suspended');
    await remember(copy, temporaryEntry, '');
  };
  return { results, isTemporary, finish };
}

/**
 * Decides what to report about versioning. Enabling it in a bucket that never had versioning is not reported, but every
 * other change is.
 */
function resultsOf({ present, wanted, final }: Record<'present' | 'wanted' | 'final', string>): SettingResult[] {
  if (final !== wanted) return [{ setting: 'versioning', result: 'not copied', reason: changedInTarget }];
  const isNews = present !== final && (present !== 'never' || final === 'Suspended');
  return isNews ? [{ setting: 'versioning', result: 'copied', reason: `it is ${final.toLowerCase()} now` }] : [];
}
