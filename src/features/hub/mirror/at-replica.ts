/**
 * Serves a mirrored repository at a replica. Only the bucket's home fetches, so that a file is fetched once for all
 * sites. The replica forwards what it lacks, and serves what it has also while the home cannot be reached.
 *
 * The home refreshes a branch only when someone reads it. So the replica asks the home about the branch from time to
 * time, with the token of the client that is reading it.
 */

import type { SideCall } from '../../../api/s3/hub-api.ts';
import type { Reply } from '../../../api/s3/operation.ts';
import { HeaderFields } from '../../../api/s3/request.ts';
import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { deadline } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { isCopysetError, throwIfBug } from '../../../base/errors.ts';
import { byteSourceOf } from '../../../base/streams/byte-source.ts';
import { isCommitId } from '../../../contracts/hub/layout.ts';
import { isHubError } from '../errors.ts';
import { bodyOf } from '../hub-bucket.ts';
import type { HubCall, Route } from '../route.ts';
import type { MirrorSettings, RevisionName } from './contract.ts';

/** Sends a GET for a path below the endpoint to the home. Returns undefined if the request must not be forwarded. */
export type AskHome = (path: string, options: CallOptions) => Promise<Reply> | undefined;

/** `commit` is what the revision means in this site, if that commit is stored. */
type Wanted = RevisionName & { readonly commit: string | undefined; readonly askHome: AskHome };

/** `commit` is the home's commit, or undefined if the home has not named one. */
type Check = { readonly atMs: number; readonly commit: Promise<string | undefined> };

/** The home itself waits up to two seconds for the upstream. */
const homeTimeoutMs = 3000;
const maxChecks = 10_000;
const senderHeaders = ['host', 'authorization', 'referer', 'user-agent'];

export class AtReplica {
  readonly #settings: MirrorSettings;
  readonly #checks = new BoundedMap<string, Check>(maxChecks);

  constructor(settings: MirrorSettings) {
    this.#settings = settings;
  }

  async serve(call: HubCall, route: Route, wanted: Wanted): Promise<Reply> {
    if (wanted.commit === undefined) return await (call.forwardToHome() ?? route.handle(call));
    const newer = (await this.#isBehind(call, wanted)) ? await tryHome(call) : undefined;
    try {
      return newer ?? (await route.handle(call));
    } catch (error) {
      return await ((isHubError(error, 'FileDamaged') ? call.forwardToHome() : undefined) ?? Promise.reject(error));
    }
  }

  async #isBehind(call: HubCall, wanted: Wanted): Promise<boolean> {
    const { name, revision, commit } = wanted;
    // An answer is not used after the replica has got another commit, because it may be older than that commit.
    const key = `${name.type}/${name.id} ${revision} ${commit}`;
    const atMs = call.clock.monotonicMs();
    let check = this.#checks.get(key);
    if (check === undefined || atMs - check.atMs >= this.#settings.refreshMs) {
      check = { atMs, commit: askForCommit(call, wanted) };
      check.commit.catch(() => undefined); // requests for a commit id do not wait for the answer
      this.#checks.set(key, check);
    }
    // A commit never changes. The question only makes the home check whether the repository has become gated.
    if (isCommitId(revision)) return false;
    call.stopCountingAsLoad();
    return ((await raceAbort(check.commit, call.signal)) ?? commit) !== commit;
  }
}

/** Returns a GET of `target` from the sender of `request`. It does not change how that request is logged. */
export function questionOf(request: SideCall, target: string, signal: AbortSignal): SideCall {
  const { head } = request;
  const kept = senderHeaders.flatMap((name) => head.headers.all(name).flatMap((value) => [name, value]));
  const question = { ...head, method: 'GET', target, headers: new HeaderFields(kept) };
  const apart = { outcome: { ...request.outcome }, stopCountingAsLoad: () => undefined };
  return { ...request, ...apart, head: question, signal, source: byteSourceOf(bodyOf(emptyBytes).buffers) };
}

async function askForCommit({ clock }: HubCall, { name, revision, askHome }: Wanted): Promise<string | undefined> {
  using limit = deadline(clock, homeTimeoutMs, 'the request to the home');
  try {
    const reply = await askHome(`/api/${name.type}/${name.id}/revision/${encodeURIComponent(revision)}`, limit);
    if (reply?.body.kind === 'stream') for await (const buffer of reply.body.buffers) buffer.release();
    return reply?.status === 200 ? reply.headers['x-repo-commit'] : undefined;
  } catch (error) {
    throwIfBug(error);
    return undefined;
  }
}

/** Resolves with undefined if the home cannot be reached, unless the body of the request may have been used up. */
async function tryHome(call: HubCall): Promise<Reply | undefined> {
  try {
    return await call.forwardToHome();
  } catch (error) {
    if (call.method === 'POST' || !isCopysetError(error, 'site.unreachable', 'not_serving')) throw error;
    return undefined;
  }
}
