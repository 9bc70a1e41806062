/** The settings with which the hub runs. */
import { CopysetError } from '../../base/errors.ts';
import { readSecretText } from '../../contracts/options/secret-files.ts';
import { checkBucketName } from '../../contracts/s3/names.ts';

export type HubSettings = {
  /** Whether the Hub API is served, and for which buckets. By default it is on for all. */
  readonly hubApi?: 'on' | 'off' | undefined;
  readonly hubApiBuckets?: readonly string[] | undefined;
  /** The hub that `hubBucket` mirrors. options.ts explains these options. */
  readonly hubUpstream?: string | undefined;
  readonly hubTokenFile?: string | undefined;
  readonly hubTokenNamespaces?: readonly string[] | undefined;
  readonly hubBucket?: string | undefined;
  readonly hubRepositories?: readonly string[] | undefined;
  readonly hubRefreshMs?: number | undefined;
};

/** Returns the only buckets for which the Hub API is served, or undefined if it is served for all. */
export function hubBucketsOf({ hubApi, hubApiBuckets = [] }: HubSettings) {
  for (const bucket of hubApiBuckets) checkBucketName(bucket);
  if (hubApi === 'off') return [];
  return hubApiBuckets.length === 0 ? undefined : hubApiBuckets;
}

export async function readHubToken(path: string): Promise<string> {
  const text = await readSecretText(path);
  if (/^[!-~]+$/.test(text.trim())) return text.trim();
  throw new CopysetError('request.invalid', `${path} must contain a token for the upstream hub, and nothing else`);
}
