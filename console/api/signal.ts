import { useCallback, useEffect, useRef } from 'react';

/**
 * Returns a function that creates a signal. The signal is aborted by the next call, or when the component disappears.
 */
export function useNewSignal(): () => AbortSignal {
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  return useCallback(() => {
    running.current?.abort();
    running.current = new AbortController();
    return running.current.signal;
  }, []);
}
