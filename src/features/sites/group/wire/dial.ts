/** Opens an authenticated connection to whichever address of a site answers first. */
import { connect as connectTcp, type Socket } from 'node:net';
import { connect as connectTls, type SecureContext } from 'node:tls';
import { type CallOptions, LinkedAbort } from '../../../../base/async/abort.ts';
import { type Clock, settlesWithin } from '../../../../base/clock.ts';
import { CopysetError, isCopysetError } from '../../../../base/errors.ts';
import { unlessStalled } from './stall.ts';

export type Route = {
  /** Each address has the form `host:port`. Any of them may be down. */
  readonly addresses: readonly string[];
  /**
   * The addresses that belong to other sites, which may take over an edge. Until then they are expected to refuse the
   * key.
   */
  readonly fallbacks?: readonly string[] | undefined;
  /** The address to use whenever it works. Without one, the caller stays with the address that has answered last. */
  readonly favorite?: string | undefined;
  readonly identity: string;
  readonly key: Uint8Array;
};

type Dialing = CallOptions & {
  readonly clock: Clock;
  readonly secureContext: SecureContext;
  readonly timeoutMs: number;
};

type Dialed = { readonly address: string; readonly socket: Socket };

/** The next address is tried as well if the previous one has not answered within this time. */
export const headStartMs = 1000;

/**
 * Tries the addresses in their order. Rejects with `site.refused` if an address refuses the key and none accepts it.
 */
export async function dial(site: string, route: Route, dialing: Dialing): Promise<Dialed> {
  const { clock } = dialing;
  using losers = new LinkedAbort(dialing.signal);
  const attempts: Promise<Dialed>[] = [];
  let winner: Dialed | undefined;
  const keepFirst = (dialed: Dialed) => {
    if (winner !== undefined) dialed.socket.destroy();
    winner ??= dialed;
    losers.abort(undefined);
    return winner;
  };
  for (const address of route.addresses) {
    if (losers.signal.aborted) break;
    const attempt = open(address, route, { ...dialing, signal: losers.signal }).then(keepFirst);
    attempts.push(attempt);
    await settlesWithin(attempt, headStartMs, { clock });
  }
  return await Promise.any(attempts).catch(({ errors }: AggregateError) => {
    throw dialError(site, route, errors as Error[]);
  });
}

/** Combines the errors of the addresses, which have the same order, into `site.refused` or `site.unreachable`. */
export function dialError(site: string, { addresses, fallbacks = [] }: Route, all: readonly Error[]): CopysetError {
  const notYet = new CopysetError('site.unreachable', 'this other site has not taken over');
  const errors = all.map((error, at) =>
    fallbacks.includes(addresses[at] ?? '') && isCopysetError(error, 'site.refused') ? notYet : error,
  );
  const reasons = errors.map(({ message }, at) => `${addresses[at]}: ${message}`).join('; ') || 'it has no address';
  const details = { site };
  return errors.some((error) => isCopysetError(error, 'site.refused'))
    ? new CopysetError('site.refused', `Cannot connect to site ${site} (${reasons})`, { details })
    : new CopysetError('site.unreachable', `Cannot reach site ${site} (${reasons})`, { details });
}

export function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const [, host = '', port] = /^\[?(.*?)\]?:(\d+)$/.exec(address) ?? [];
  return { host, port: Number(port) };
}

async function open(address: string, { identity, key }: Route, dialing: Dialing): Promise<Dialed> {
  const { clock, secureContext, timeoutMs, signal } = dialing;
  const tcp = connectTcp({ ...splitAddress(address), noDelay: true });
  const pskCallback = () => ({ psk: key, identity });
  const socket = connectTls({ socket: tcp, secureContext, rejectUnauthorized: false, pskCallback });
  const secure = new Promise<void>((resolve, reject) => {
    socket.on('error', (error: NodeJS.ErrnoException) => reject(explain(error)));
    // A server without the key can complete the handshake with a certificate. Only `isSessionReused` reveals that.
    socket.once('secureConnect', () => (socket.isSessionReused() ? resolve() : reject(notASite())));
  });
  try {
    await unlessStalled(secure, { clock, ms: timeoutMs, signal });
    return { address, socket };
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

function explain({ code = '', message }: NodeJS.ErrnoException): Error {
  if (code === 'ECONNREFUSED') return new CopysetError('site.unreachable', 'nothing listens there');
  if (!code.startsWith('ERR_SSL_')) return new CopysetError('site.unreachable', message || code);
  return code.includes('ALERT') ? keyRefused() : notASite();
}

export function keyRefused(): CopysetError {
  const causes =
    'the root key has been replaced at only one of the two sites, this site was removed from the group, ' +
    'or the invitation is wrong, used or expired';
  return new CopysetError('site.refused', `it does not accept the key; ${causes}`);
}

function notASite(): CopysetError {
  return new CopysetError('site.refused', 'another program listens there; check --site-listen and --site-address');
}
