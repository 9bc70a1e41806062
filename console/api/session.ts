/** Loads the current session, and checks the permissions of its user. */
import { queryOptions, useQueries, useQuery } from '@tanstack/react-query';
import { createContext, use } from 'react';
import {
  consolePaths,
  type Permission,
  type Session,
  type SignedOut,
  type SignIn,
} from '../../src/contracts/admin/console-contract.ts';
import { forgetJobs } from './kept-jobs.ts';
import { queryClient } from './query-client.ts';
import { errorOf, post, send } from './request.ts';
import { forgetSelections } from './selections.ts';

export const SessionContext = createContext<Session | undefined>(undefined);

/** Pages are shown only to a user who is signed in. */
export function useSession(): Session {
  return use(SessionContext) as Session;
}

const timeoutMs = 15_000;

export const sessionQuery = queryOptions({
  queryKey: ['session'],
  queryFn: async ({ signal }) => {
    const response = await send(consolePaths.session, {
      signal: AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]),
    });
    if (!response.ok) throw await errorOf(response);
    return (await response.json()) as Session | SignedOut;
  },
});

export async function signIn(credentials: SignIn): Promise<void> {
  await post(consolePaths.session, credentials);
  await queryClient.resetQueries();
}

/** The page is loaded anew, so that nothing of this user stays in its memory. */
export async function signOut(user: string): Promise<void> {
  const forget = () => {
    forgetJobs(user);
    forgetSelections(user);
  };
  const response = await send(consolePaths.session, { method: 'DELETE' });
  forget();
  if (!response.ok && response.status !== 401) throw await errorOf(response);
  // The queue of uploads saves its selections once more when the page closes.
  window.addEventListener('pagehide', forget);
  location.assign('/');
}

const maxPermissionsPerRequest = 200;

/** Collects the permissions that one rendering asks for, and checks them with one request. */
function createPermissionBatcher(): (permission: Permission) => Promise<boolean> {
  let open: { readonly asked: Permission[]; readonly answers: Promise<boolean[]> } | undefined;
  const ask = async (asked: readonly Permission[]) => {
    await new Promise((resolve) => setTimeout(resolve));
    if (open?.asked === asked) open = undefined;
    return (await (await post(consolePaths.permissions, asked, AbortSignal.timeout(timeoutMs))).json()) as boolean[];
  };
  return async (permission) => {
    if (open === undefined || open.asked.length === maxPermissionsPerRequest) {
      const asked: Permission[] = [];
      open = { asked, answers: ask(asked) };
    }
    const at = open.asked.push(permission) - 1;
    return (await open.answers)[at] === true;
  };
}

const checkPermission = createPermissionBatcher();

const permissionQuery = (permission: Permission) =>
  queryOptions({
    queryKey: ['can', permission],
    queryFn: () => checkPermission(permission),
    staleTime: 30_000,
    // Without the answer, menu entries and buttons would be missing, and nothing would say so.
    refetchInterval: ({ state }) => state.error !== null && 1000,
    // A query that waits for a permission is repeated itself, and the attempts would multiply.
    retry: false,
  });

export function can(permission: Permission): Promise<boolean> {
  return queryClient.fetchQuery(permissionQuery(permission));
}

/**
 * Returns undefined until the answer is known. The server still checks every request; this only hides what would fail.
 */
export function useCan(action: string, resource: Omit<Permission, 'action'> = {}): boolean | undefined {
  return useQuery(permissionQuery({ action, ...resource })).data;
}

/** Like `useCan`, for several permissions. */
export function useCanAll(permissions: readonly Permission[]): (boolean | undefined)[] {
  return useQueries({ queries: permissions.map(permissionQuery) }).map(({ data }) => data);
}
