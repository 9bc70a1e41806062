/** The cookies of the console. Scripts cannot read them. */
import type { ServerResponse } from 'node:http';
import type { Visit } from './visit.ts';

export type Cookie = { readonly name: string; readonly sameSite: 'Strict' | 'Lax' };

/**
 * Marks a browser whose user has signed out or was refused. The OpenID provider has a session of its own, and would
 * otherwise send the same person back at the next click, with no way to choose another account.
 */
export const askAgainCookie = {
  name: 'copyset-ask-again',
  sameSite: 'Lax',
  value: '1',
  durationMs: 30 * 86_400_000,
} as const;

export function readCookie(visit: Visit, cookie: Cookie): string | undefined {
  const start = `${fullName(visit, cookie)}=`;
  const [found, ...others] = (visit.request.headers.cookie ?? '').split(/; */).filter((it) => it.startsWith(start));
  // A page on another port can add a cookie of the same name with a longer path, and nothing says which one is ours.
  return others.length > 0 ? undefined : found?.slice(start.length);
}

/** A duration of 0 deletes the cookie. */
export function setCookie(
  visit: Visit,
  response: ServerResponse,
  cookie: Cookie & { readonly value: string; readonly durationMs: number },
): void {
  const attributes = `Path=/; Max-Age=${Math.floor(cookie.durationMs / 1000)}; HttpOnly; SameSite=${cookie.sameSite}`;
  const secure = visit.client.isSecure ? '; Secure' : '';
  response.appendHeader('set-cookie', `${fullName(visit, cookie)}=${cookie.value}; ${attributes}${secure}`);
}

/**
 * The name has the port, because two servers on one host would otherwise replace each other's cookies. The prefix
 * `__Host-` keeps other subdomains and pages without TLS from setting the cookie (RFC 6265bis, section 4.1.3).
 */
function fullName({ client, url }: Visit, { name }: Cookie): string {
  return `${client.isSecure ? '__Host-' : ''}${name}${url.port === '' ? '' : `-${url.port}`}`;
}
