/**
 * Refuses paths and secrets that a shell has not expanded.
 *
 * People write shorthands that a shell or another program would expand. We expand none, so we refuse them where they
 * would silently become the name of a new directory or a new secret.
 */
import { existsSync } from 'node:fs';
import { basename, dirname } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import { isPlaceholder } from '../s3/access-key-syntax.ts';

const shorthands: readonly (readonly [RegExp, string])[] = [
  [/^~/, 'Copyset does not expand ~; write the whole path'],
  [/\$\{|^\$[A-Z_]+$/, 'Copyset does not expand variables; write their values'],
  [/\*|\{\w{1,20}(?:\.\.|,)|\[\w-\w\]/, 'Copyset does not expand patterns; list each path'],
  [/[\s,;]$/, 'Separate the paths of a list with commas alone'],
  [/:$/, 'Copyset knows no such URL, and separates the paths of a list with commas'],
];

/** Throws `request.invalid` if a part of the path that does not exist yet looks like a shorthand. */
export function refuseUnexpandedPath(path: string): void {
  for (let rest = path; rest !== dirname(rest); rest = dirname(rest)) {
    const name = basename(rest);
    const [, advice] = shorthands.find(([pattern]) => pattern.test(name)) ?? [];
    if (advice === undefined || existsSync(rest)) continue;
    const problem = `this would create a directory with the name "${name}" in ${dirname(rest)}`;
    throw new CopysetError('request.invalid', `${problem}. ${advice}. If you do want that name, create it first`);
  }
}

/** Throws `request.invalid` if a secret that is about to protect a store is only the name of a variable. */
export function refuseUnexpandedSecret(secret: string | undefined): void {
  if (secret === undefined || !isPlaceholder(secret)) return;
  throw new CopysetError(
    'request.invalid',
    'the secret of the root key is the name of a variable, which Copyset does not expand. Put the secret itself ' +
      'into COPYSET_ROOT_SECRET_KEY, or into the file that root-secret-key-file names',
  );
}

/** Throws `request.invalid` if a key that is about to protect a site is only the name of a variable. */
export function refuseUnexpandedSiteKey(siteKey: string): void {
  if (!isPlaceholder(siteKey)) return;
  const problem = 'the site key is the name of a variable, which Copyset does not expand';
  throw new CopysetError('request.invalid', `${problem}. Give the key itself`);
}
