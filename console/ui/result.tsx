/** Shows the result of an action, such as a secret. It outlives the dialog, and the row from which that was opened. */
import { Button, Group, Stack } from '@mantine/core';
import { createContext, type ReactNode, use, useEffect, useState } from 'react';
import { Dialog } from './action-dialog.tsx';
import { useParameter } from './actions.tsx';

type Result = { readonly title: string; readonly body: ReactNode; readonly isWide?: boolean };

const ResultContext = createContext<(result: Result) => void>(() => undefined);

/** Returns the function that opens a dialog with a result. The page must be inside `Results`. */
export function useShowResult(): (result: Result) => void {
  return use(ResultContext);
}

export function Results({ children }: { readonly children: ReactNode }) {
  const [result, show] = useState<Result>();
  const [action] = useParameter('action');
  // The result waits until the action's dialog has returned the focus, so that it can return it to the same place.
  const [isFree, setFree] = useState(true);
  useEffect(() => setFree(action === ''), [action]);
  const close = () => show(undefined);
  return (
    <ResultContext value={show}>
      {children}
      {result !== undefined && isFree && (
        <Dialog title={result.title} isWide={result.isWide} onClose={close}>
          <Stack>
            {result.body}
            <Group justify="flex-end">
              <Button onClick={close}>Done</Button>
            </Group>
          </Stack>
        </Dialog>
      )}
    </ResultContext>
  );
}
