/** The environment variables with which `copyset lock` passes its fencing token to the command that it runs. */

import type { Grant } from '../../clients/s3/locks.ts';
import type { Terminal } from '../../clients/terminal/terminal.ts';

type Environment = Terminal['environment'];

/** COPYSET_LOCKS lists `BUCKET/NAME:TOKEN` for this lock and the ones around it, separated by spaces. */
export function withLock(environment: Environment, bucket: string, { fence, token }: Grant): Environment {
  const locks = `${environment.COPYSET_LOCKS ?? ''} ${bucket}/${fence}`.trim();
  return { ...environment, COPYSET_LOCK: fence, COPYSET_LOCK_TOKEN: String(token), COPYSET_LOCKS: locks };
}

/** Returns the fence for each bucket. A write can carry only one, so the innermost lock of a bucket is used. */
export function fencesOf({ COPYSET_LOCKS: locks = '' }: Environment): ReadonlyMap<string, string> {
  const held = locks.matchAll(/(?:^| )([^ /]+)\/(\S+)/g);
  return new Map(Array.from(held, ([, bucket = '', fence = '']) => [bucket, fence]));
}

/** The variables that `copyset lock` sets for its command are no options, and no misspellings of options. */
export function withoutLockVariables(environment: Environment): Environment {
  const { COPYSET_LOCK: _lock, COPYSET_LOCKS: _locks, COPYSET_LOCK_TOKEN: _token, ...others } = environment;
  return others;
}
