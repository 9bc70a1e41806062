/**
 * Raft relies on every member's disk. A member that restarts without its last entries can elect a leader that lacks
 * acknowledged commits, and the ids of the cluster stay the same. So a client counts a possible restart in these cases:
 *
 * 1. There was an election, and the client has not stayed connected to all voters. Elections among running members do
 *    not count, because an overloaded cluster has many of them.
 * 2. The client has lost its connection soon after an election. A crash may then have lost that election too, so the
 *    next one has the same term.
 * 3. An answer has a lower revision than one that arrived before its call was sent. Either commits are lost, or one of
 *    the members is damaged and counts differently. A snapshot can repair that member before anybody has compared it.
 */
import type { Revision } from '../kv.ts';
import type { Endpoint } from './endpoint.ts';
import type { Survey } from './survey.ts';

/** The monotonic time at which a call was sent, and the highest revision that the client knew then. */
type Call = { readonly sentMs: number; readonly knownRevision: Revision };
type Sighting = Call & { readonly term: number; readonly revision: Revision };

/** Case 2 applies for this long after an election. The marks on the volumes reveal a longer loss (old-catalogs.md). */
const youngTermMs = 10_000;

export class Restarts {
  readonly #survey: Survey;
  #count = 0;
  #last: Sighting | undefined;
  /** When the current term was first seen. */
  #termSinceMs = 0;
  #knownRevision: Revision = 0;

  constructor(survey: Survey) {
    this.#survey = survey;
  }

  get count(): number {
    return this.#count;
  }

  /** The highest revision of any answer since the revisions last went back. */
  get knownRevision(): Revision {
    return this.#knownRevision;
  }

  noteAnswer(endpoint: Endpoint, sighting: Sighting): void {
    const last = this.#last;
    const hasGoneBack = sighting.revision < sighting.knownRevision;
    if (hasGoneBack || (last !== undefined && this.#mayHaveRestarted(endpoint, last, sighting))) this.#count += 1;
    if (hasGoneBack || sighting.revision > this.#knownRevision) this.#knownRevision = sighting.revision;
    if (last?.term !== sighting.term) this.#termSinceMs = sighting.sentMs;
    this.#last = sighting;
  }

  #mayHaveRestarted(endpoint: Endpoint, last: Sighting, { term }: Sighting): boolean {
    // Only this connection is known to be alive. An idle one stays open when its machine loses power.
    const hasReconnected = !endpoint.isConnectedSince(last.sentMs);
    if (term !== last.term) return hasReconnected || !this.#survey.areVotersConnectedSince(last.sentMs);
    return hasReconnected && last.sentMs - this.#termSinceMs < youngTermMs;
  }
}
