/** The cache of everything that the pages have loaded. */
import { QueryClient } from '@tanstack/react-query';
import { isLost } from './request.ts';

const maxRepeats = 3;

export const queryClient = new QueryClient({
  // The browser's idea of being offline says nothing about a server on the same machine or network.
  defaultOptions: {
    queries: {
      networkMode: 'always',
      // The pauses add up to less than two seconds, because a page must soon say that the server is gone.
      retry: (repeats, error) => repeats < maxRepeats && isLost(error),
      retryDelay: (repeats) => 200 * 2 ** repeats,
    },
    mutations: { networkMode: 'always' },
  },
});

/** Loads everything on the screen again. Call this after a change. */
export function refresh(): Promise<void> {
  return queryClient.invalidateQueries();
}
