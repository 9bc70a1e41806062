/** The cache of everything that the pages have loaded. */
import { QueryClient } from '@tanstack/react-query';

export const queryClient = new QueryClient({
  // The browser's idea of being offline says nothing about a server on the same machine or network.
  defaultOptions: { queries: { retry: false, networkMode: 'always' }, mutations: { networkMode: 'always' } },
});

/** Loads everything on the screen again. Call this after a change. */
export function refresh(): Promise<void> {
  return queryClient.invalidateQueries();
}
