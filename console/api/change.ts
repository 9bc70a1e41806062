import { type MutateOptions, type UseMutationResult, useMutation } from '@tanstack/react-query';
import { useRef } from 'react';

type Callbacks<Input> = Pick<MutateOptions<unknown, Error, Input>, 'onSuccess' | 'onError'>;

type Change<Input> = Pick<UseMutationResult, 'error' | 'isIdle' | 'isPending'> & {
  /** Does nothing while the change is running. */
  readonly start: (input: Input, callbacks?: Callbacks<Input>) => void;
};

/** A change that a button starts. Its input may be a secret, so the cache does not keep it. */
export function useChange<Input = void>(run: (input: Input) => Promise<unknown>): Change<Input> {
  const { mutate, error, isIdle, isPending } = useMutation({ mutationFn: run, gcTime: 0 });
  // The second click of a double click can arrive before `isPending` has disabled the button.
  const isRunning = useRef(false);
  const start = (input: Input, callbacks?: Callbacks<Input>) => {
    if (isRunning.current) return;
    isRunning.current = true;
    const onSettled = () => {
      isRunning.current = false;
    };
    mutate(input, { ...callbacks, onSettled });
  };
  return { start, error, isIdle, isPending };
}
