/** The tokens of sign-in links. A token names an access key, but contains nothing that could sign a request. */
import { hex } from '../../base/bytes.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import { seal, unseal } from './seal.ts';

export type Link = { readonly id: string; readonly accessKeyId: string; readonly expiresAtMs: number };

export function linkToken(deps: Pick<ConsoleDependencies, 'secret' | 'random'>, link: Omit<Link, 'id'>): string {
  return seal(deps, [hex(deps.random.bytes(8)), link.expiresAtMs, link.accessKeyId].join(' '), 'link');
}

/** Returns undefined if the token is forged or has expired. */
export function readLink(deps: Pick<ConsoleDependencies, 'secret' | 'clock'>, token: string): Link | undefined {
  const [id = '', expiry, ...words] = unseal(deps, token, 'link')?.split(' ') ?? [];
  const expiresAtMs = Number(expiry);
  return deps.clock.wallMs() < expiresAtMs ? { id, accessKeyId: words.join(' '), expiresAtMs } : undefined;
}
