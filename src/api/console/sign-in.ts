/** Checks the access key or the link with which a visitor signs in. */
import { hash, timingSafeEqual } from 'node:crypto';
import type { CallOptions } from '../../base/async/abort.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError } from '../../base/errors.ts';
import type { SignIn } from '../../contracts/admin/console-contract.ts';
import { CredentialFinder } from '../../store/access/temporary-credentials.ts';
import { hideInternals } from '../admin/key-gate.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import { readLink } from './links.ts';
import type { Visit } from './visit.ts';

const attempts = { perAddress: 10, windowMs: 60_000, addresses: 10_000 };

export class SignIns {
  readonly #deps: ConsoleDependencies;
  readonly #finder: CredentialFinder;
  readonly #attempts = new BoundedMap<string, { readonly sinceMs: number; count: number }>(attempts.addresses);

  constructor(deps: ConsoleDependencies) {
    this.#deps = deps;
    this.#finder = new CredentialFinder(deps);
  }

  /** Resolves with the id of the visitor's key. Rejects with `access.denied`, or with `busy` after many failures. */
  async verify({ client: { address } }: Visit, given: SignIn, options: CallOptions): Promise<string> {
    // An attempt counts before it is checked, so that parallel attempts cannot exceed the limit.
    const window = this.#windowOf(address);
    if (window.count >= attempts.perAddress) {
      const details = { what: 'sign_in', hint: 'wait for a minute' };
      throw new CopysetError('busy', 'Too many failed attempts to sign in. Try again in a minute', { details });
    }
    window.count += 1;
    try {
      const accessKeyId = await ('link' in given ? this.#useLink(given.link, options) : this.#checkKey(given, options));
      window.count -= 1;
      return accessKeyId;
    } catch (error) {
      // The id is left out, because people paste their secret into the wrong field.
      const reason = (error as Error).message;
      this.#deps.audit.note({
        who: 'anonymous',
        action: 'console:signIn',
        result: 'refused',
        reason,
        source: address,
      });
      throw error;
    }
  }

  #windowOf(address: string) {
    const nowMs = this.#deps.clock.monotonicMs();
    const known = this.#attempts.get(address);
    if (known !== undefined && nowMs < known.sinceMs + attempts.windowMs) return known;
    const fresh = { sinceMs: nowMs, count: 0 };
    this.#attempts.set(address, fresh);
    return fresh;
  }

  async #useLink(token: string, options: CallOptions): Promise<string> {
    const link = readLink(this.#deps, token);
    const isNew = link !== undefined && (await this.#deps.endedTokens.end({ ...link, scope: 'links' }, options));
    if (isNew === undefined) {
      const details = { hint: 'sign in with the root key and its secret, which work without the catalog' };
      throw new CopysetError('kv.unreachable', 'The catalog cannot record the use of this link now', { details });
    }
    if (link !== undefined && isNew) return link.accessKeyId;
    throw refused('This link has expired or was used before', '`copyset console` prints a new one');
  }

  async #checkKey({ accessKeyId, secretAccessKey }: Exclude<SignIn, { link: string }>, options: CallOptions) {
    const found = await this.#finder.find({ accessKeyId }, options).catch(hideInternals);
    const digest = (secret: string) => hash('sha256', secret, 'buffer');
    const isSame = timingSafeEqual(digest(secretAccessKey), digest(found?.secretAccessKey ?? ''));
    if (found !== undefined && isSame) return accessKeyId;
    throw refused('The access key or its secret is wrong, or the key is disabled', '`copyset key ls` shows the keys');
  }
}

function refused(message: string, hint: string): CopysetError {
  return new CopysetError('access.denied', message, { details: { what: 'session', hint } });
}
