/**
 * The list that says which namespaces of a hub are local. A mirror never asks its upstream for the names of a local
 * namespace, because a stranger may control that namespace there. The list is a setting of the bucket, so it reaches
 * all sites and backups, and no S3 request or lifecycle rule can change it. These functions have no side effects.
 */
import { CopysetError } from '../../base/errors.ts';
import type { RepositoryName } from './layout.ts';

/**
 * A `mixed` namespace has both uploaded and mirrored repositories. It is treated like `upstream`, but `status` warns.
 */
export type NamespaceState = 'local' | 'upstream' | 'mixed';

export type NamespaceEntry = {
  /** In lower case, because huggingface.co ignores case. A declared name may have one `*`. */
  readonly name: string;
  readonly state: NamespaceState;
  /** The access key or role whose repository has caused the entry, or `foundByServer`. A declaration has none. */
  readonly by?: string | undefined;
};

export type HubNamespaces = {
  readonly entries: readonly NamespaceEntry[];
  /** If set, repositories can be created only in namespaces that are local already. */
  readonly isRestricted?: boolean | undefined;
};

/** A change by an administrator. Each list has names or patterns. */
export type Declaration = {
  readonly local?: readonly string[] | undefined;
  readonly upstream?: readonly string[] | undefined;
  /** Removes these entries, so that the repositories decide again. */
  readonly forget?: readonly string[] | undefined;
  readonly isRestricted?: boolean | undefined;
  /** Allows a change after which a namespace is no longer local. */
  readonly force?: boolean | undefined;
};

export type NamespacesChange =
  { readonly declare: Declaration } | { readonly note: NamespaceEntry & { readonly by: string } };

export const noNamespaces: HubNamespaces = { entries: [] };
/** No access key has this name. */
export const foundByServer = '(server)';

/** Every write to the bucket compares its record, so the list must stay small. */
const maxEntries = { declared: 1000, noted: 1000, notedPerKey: 100 };

export const namespacePattern = /^(?!.*\*.*\*)[\w.*-]{1,96}$/;

/** A name without a slash is treated as a namespace, because the upstream would see the same word. */
export function namespaceOf({ id }: Pick<RepositoryName, 'id'>): string {
  return (id.split('/')[0] ?? '').toLowerCase();
}

/** Both arguments must be in lower case. The pattern may have one `*`. */
export function matches(pattern: string, namespace: string): boolean {
  const [start = '', end] = pattern.split('*');
  return end === undefined
    ? namespace === start
    : namespace.startsWith(start) && namespace.slice(start.length).endsWith(end);
}

/** The entry with the namespace's name applies, or else a pattern. A local pattern wins over others. */
export function stateOf({ entries }: HubNamespaces, namespace: string): NamespaceState | undefined {
  const found = entries.filter(({ name }) => matches(name, namespace));
  return (found.find(({ name }) => name === namespace) ?? found.find(({ state }) => state === 'local') ?? found[0])
    ?.state;
}

/**
 * Throws `request.too_large` with the reason `namespaces` if the list is full, and `precondition_failed` if a
 * declaration needs `force`.
 */
export function changedNamespaces(namespaces: HubNamespaces, change: NamespacesChange): HubNamespaces {
  return 'declare' in change ? declared(namespaces, change.declare) : noted(namespaces, change.note);
}

function noted(namespaces: HubNamespaces, entry: NamespaceEntry): HubNamespaces {
  if (stateOf(namespaces, entry.name) !== undefined) return namespaces;
  const others = namespaces.entries.filter(({ by }) => by !== undefined);
  if (others.length >= maxEntries.noted) throw listIsFull(`Users have added ${maxEntries.noted} namespaces`);
  if (entry.by !== foundByServer && others.filter(({ by }) => by === entry.by).length >= maxEntries.notedPerKey)
    throw listIsFull(`${entry.by} has added ${maxEntries.notedPerKey} namespaces`);
  return { ...namespaces, entries: [...namespaces.entries, entry] };
}

function declared(before: HubNamespaces, declaration: Declaration): HubNamespaces {
  const namesOf = (list: readonly string[] = []) => [...new Set(list.map((name) => name.toLowerCase()))];
  const [local, upstream, forget] = [
    namesOf(declaration.local),
    namesOf(declaration.upstream),
    namesOf(declaration.forget),
  ];
  const named = [...local, ...upstream, ...forget];
  if (new Set(named).size < named.length)
    throw new CopysetError('request.invalid', 'A namespace is named in two lists');
  // A pattern also replaces the entries that repositories have caused, but not other declarations.
  const isReplaced = ({ name, by }: NamespaceEntry) => named.some((each) => (by ? matches(each, name) : each === name));
  const entries: NamespaceEntry[] = [
    ...before.entries.filter((entry) => !isReplaced(entry)),
    ...local.map((name) => ({ name, state: 'local' as const })),
    ...upstream.map((name) => ({ name, state: 'upstream' as const })),
  ];
  if (entries.filter(({ by }) => by === undefined).length > maxEntries.declared)
    throw listIsFull(`At most ${maxEntries.declared} namespaces can be declared`);
  const after = { ...before, entries, isRestricted: (declaration.isRestricted ?? before.isRestricted) || undefined };
  const isExposed = (name: string) => stateOf(before, name) === 'local' && stateOf(after, name) !== 'local';
  const exposed = [...new Set([...named, ...before.entries.map(({ name }) => name)])].filter(isExposed);
  if (exposed.length === 0 || declaration.force === true) return after;
  const risk =
    'Jobs that ask for a missing name would then get the files of whoever has that namespace in the upstream hub';
  throw new CopysetError('precondition_failed', `${exposed.join(', ')} would no longer be local. ${risk}`, {
    details: { hint: 'add --force if you trust that namespace' },
  });
}

function listIsFull(problem: string): CopysetError {
  const advice = "One pattern replaces many entries, as in `copyset hub namespaces --local 'team-*'`";
  return new CopysetError('request.too_large', `${problem}, which is the limit. ${advice}`, {
    details: { reason: 'namespaces' },
  });
}
