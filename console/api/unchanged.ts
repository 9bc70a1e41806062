import { useState } from 'react';
import { ApiError } from './request.ts';

/**
 * A form that replaces a whole document would undo what others have changed since the page loaded it. This returns a
 * check to run before saving, which rejects unless `load` still returns what was `shown` when the form opened. Neither
 * API has a conditional write for these, so a change between the check and the write is still overwritten.
 */
export function useUnchangedCheck<Value>(shown: Value, load: () => Promise<Value>): () => Promise<void> {
  const [before] = useState(() => JSON.stringify(shown));
  return async () => {
    if (JSON.stringify(await load()) === before) return;
    const hint = 'nothing was saved; close this dialog to see the change, and then try again';
    throw new ApiError(409, 'changed', 'This has been changed elsewhere in the meantime', hint);
  };
}
