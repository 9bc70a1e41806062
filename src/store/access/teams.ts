/** Finds the team of a verified sender. Nothing that a tenant can create or choose leads to another team. */
import type { Requester } from '../../base/teams/fair-shares.ts';
import { anonymousTeam, type Membership } from '../../base/teams/team.ts';
import type { Identity } from './credentials.ts';
import { edgeOfKey } from './edge-keys.ts';

/** A key belongs to the team of its topmost parent. A session counts for its key, or for its first role by name. */
export function teamOf(identity: Identity): Membership {
  if (identity.kind === 'anonymous') return { team: anonymousTeam };
  if (identity.kind === 'root') return { team: 'root' };
  const { name, limits } =
    identity.kind === 'user'
      ? (identity.users.at(-1) ?? identity.users[0])
      : identity.roles.reduce((first, role) => (role.name < first.name ? role : first));
  // The user of an edge's key is called `edge-NAME`, which a tenant's key could be called too.
  if (identity.kind === 'user' && edgeOfKey(identity.users[0].accessKeyId) !== undefined)
    return { team: name.replace('edge-', 'edge:') };
  return { team: `${identity.kind}:${name}`, limits };
}

export function requesterOf(identity: Identity, address: string): Requester {
  const { team, limits } = teamOf(identity);
  return { key: identity.kind === 'anonymous' ? '' : identity.accessKeyId, address, team, limits };
}
