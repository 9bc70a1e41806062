/** Remembers which members of etcd have served a client, to decide whether its reads can be believed. */
import { CopysetError } from '../../../base/errors.ts';
import type { Revision } from '../kv.ts';
import type { Verification } from '../verification.ts';

export class Sources {
  /** The highest revision of any answer. It serves as the time, because a diverged member's own revision can lag. */
  #newest: Revision = 0;
  readonly #lastServed = new Map<string, Revision>();
  /** The last time at which a member served that was marked afterwards. It may agree again by now. */
  #distrustedTo: Revision = -1;

  add(id: string, revision: Revision): void {
    this.#newest = Math.max(this.#newest, revision);
    this.#lastServed.set(id, this.#newest);
  }

  distrust(ids: Iterable<string>): void {
    for (const id of ids) this.#distrustedTo = Math.max(this.#distrustedTo, this.#lastServed.get(id) ?? -1);
  }

  /** Returns the ids of the members that have served since the revision. */
  since(revision: Revision): string[] {
    return [...this.#lastServed].filter(([, last]) => last >= revision).map(([id]) => id);
  }

  /** Throws unless the verification confirms what the members with these ids have served since the revision. */
  confirm(since: Revision, ids: readonly string[], { members, problems: [problem] }: Verification): void {
    if (problem !== undefined)
      throw new CopysetError(members.some(({ state }) => state === 'disputed') ? 'catalog.damaged' : 'busy', problem);
    if (this.#distrustedTo >= since)
      throw new CopysetError(
        'catalog.damaged',
        'the catalog was read from a member of etcd that had damaged records; restart this node if that happens again',
      );
    for (const id of ids) {
      const member = members.find((each) => each.id === id);
      if (member === undefined)
        throw new CopysetError('busy', 'the catalog was read from a member of etcd that has been removed since');
      if (member.state !== 'agrees')
        throw new CopysetError('kv.unreachable', `the catalog was read from etcd's member ${member.name}, now down`);
    }
  }
}
