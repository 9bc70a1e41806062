/** The error for a revocation that some sites of a group have not confirmed. */
import { CopysetError } from '../../base/errors.ts';

/** Throws `site.unreachable` if there are `sites` that may not know that `what` has lost its access. */
export function throwIfUnconfirmed(sites: readonly string[], what: string, whereToRepeat = 'here'): void {
  if (sites.length === 0) return;
  const message = `The change is in force here, but ${nameSites(sites)} may still honor ${what} as before`;
  const hint = `the change arrives there at the first contact; to check, repeat the command ${whereToRepeat}`;
  throw new CopysetError('site.unreachable', message, { details: { unconfirmedSites: sites.join(' '), hint } });
}

export function nameSites(sites: readonly string[]): string {
  return `${sites.length === 1 ? 'site' : 'sites'} ${sites.join(', ')}`;
}
