/** Refuses an upload that cannot fit into the bucket's quota, while the client can still be told why. */
import { hubError } from './errors.ts';
import type { HubBucket } from './hub-bucket.ts';

/** Rejects with status 413 unless these files fit. This reserves nothing, so a write may still be refused. */
export async function requireQuota(
  { store, name, options }: HubBucket,
  files: readonly { readonly size: number }[],
  what = 'The upload',
) {
  const bytes = files.reduce((sum, { size }) => sum + size, 0);
  const freeBytes = await store.freeQuota(name, options);
  if (freeBytes === undefined || bytes <= freeBytes) return;
  const problem = `${what} needs at least ${bytes} bytes, but the quota of bucket ${name} leaves ${freeBytes}`;
  throw hubError('TooLarge', `${problem}. Old revisions keep their files; remove them with \`copyset hub prune\``);
}
