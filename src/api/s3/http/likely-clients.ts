/**
 * An edge cannot verify the keys of applications, so it guesses from the site's earlier answers who has sent a request.
 * The guess decides only the order in which requests are sent for verification. Nothing is charged or refused by it.
 */

import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { shareOf } from '../../../base/teams/fair-shares.ts';
import { anonymousTeam } from '../../../base/teams/team.ts';

/** `accessKeyId` is not verified. */
type Sender = { readonly connection: object; readonly address: string; readonly accessKeyId: string | undefined };

const maxKeys = 10_000;
/** Unknown keys share this many names, so a new key rarely waits behind another, and invented keys gain little. */
const namesOfUnknownKeys = 4;
const maxUnknownKeys = 256;

export class LikelyClients {
  readonly #teamByKey = new BoundedMap<string, string>(maxKeys);
  readonly #nameByUnknownKey = new BoundedMap<string, string>(maxUnknownKeys);
  /** A request can name one key and be signed with another, so a connection relies only on its own answers. */
  readonly #byConnection = new WeakMap<object, { readonly accessKeyId: string; readonly team: string }>();
  #unknownKeys = 0;

  /**
   * All keys of a team get one name. A connection on which a key was verified is kept apart from those that only claim
   * this key, because anybody can do that.
   */
  guess({ connection, address, accessKeyId = '' }: Sender): string {
    const verified = this.#byConnection.get(connection);
    if (verified?.accessKeyId === accessKeyId) return verified.team;
    const nextName = () => `unknown ${this.#unknownKeys++ % namesOfUnknownKeys}`;
    const name = this.#teamByKey.get(accessKeyId) ?? this.#nameByUnknownKey.getOrInsertComputed(accessKeyId, nextName);
    return `${name} ${shareOf({ team: undefined, address })}`;
  }

  /** Notes the team that the site has found. That is `anonymous` if the signature was wrong. */
  learn({ connection, accessKeyId }: Sender, team: string): void {
    if (team === anonymousTeam || accessKeyId === undefined) return void this.#byConnection.delete(connection);
    this.#teamByKey.set(accessKeyId, team);
    this.#byConnection.set(connection, { accessKeyId, team });
  }
}
