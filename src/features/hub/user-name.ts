/** The name under which Hub clients know the sender. */
import type { Identity } from '../../store/access/credentials.ts';

/** The name is the namespace of the sender's repositories, so characters that a namespace cannot have become `-`. */
export function userName(identity: Identity): string {
  if (identity.kind === 'anonymous') return 'anonymous';
  const name = identity.session?.name ?? (identity.kind === 'user' ? identity.users[0].name : 'root');
  const words = name.slice(0, 96).replace(/\W{2,}|[^\w.-]/g, '-');
  return words.replace(/^\W|\W$/g, '') || 'user';
}
