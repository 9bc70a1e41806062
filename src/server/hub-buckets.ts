import { checkBucketName } from '../store/object/names.ts';
import type { ServerOptions } from './running-server.ts';

/** Returns the only buckets for which the Hub API is served, or undefined if it is served for all. */
export function hubBucketsOf({ hubApi, hubApiBuckets = [] }: Pick<ServerOptions, 'hubApi' | 'hubApiBuckets'>) {
  for (const bucket of hubApiBuckets) checkBucketName(bucket);
  if (hubApi === 'off') return [];
  return hubApiBuckets.length === 0 ? undefined : hubApiBuckets;
}
