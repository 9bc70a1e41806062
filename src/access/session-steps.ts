/**
 * Limits the time that one request can spend on its session policy. The sender writes both that policy and the headers
 * that it tests, and matching a pattern takes up to the product of the two lengths.
 */
import { CopysetError } from '../base/errors.ts';
import type { ContextKey, RequestContext } from './action.ts';
import type { Session } from './credentials.ts';

/** A step handles one character. This is enough to match 1,000 keys of 400 characters against 40 resources. */
const maxSteps = 20_000_000;

/** Each request has a `Session` object of its own. */
const spent = new WeakMap<Session, { steps: number }>();

/** Returns a context in which the evaluation of a policy throws `access.denied` once the request has no steps left. */
export function withStepLimit(context: RequestContext, session: Session): RequestContext {
  const used = spent.get(session) ?? { steps: 0 };
  spent.set(session, used);
  const spend = (steps: number) => {
    used.steps += steps;
    if (used.steps <= maxSteps) return;
    const message = 'The session policy takes too long to evaluate. Simplify it, or name fewer objects in one request';
    throw new CopysetError('access.denied', message, { details: { s3: 'AccessDenied' } });
  };
  return Object.assign((key: ContextKey) => context(key), { spend });
}
