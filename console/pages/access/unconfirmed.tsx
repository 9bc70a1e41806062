/** Tells the user that other sites may still honor a revoked key, role, site or edge. */
import { ApiError } from '../../api/request.ts';
import { describeError, Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';

/**
 * Returns the handler for a failed revocation, which throws all other errors again. The action's own dialog cannot show
 * this one, because the change is in force here, and so the dialog disappears with its row or its action.
 */
export function useUnconfirmed(): (error: unknown) => void {
  const showResult = useShowResult();
  return (error) => {
    if (!(error instanceof ApiError) || error.code !== 'site.unreachable') throw error;
    showResult({
      title: 'Not all sites have confirmed this',
      body: <Notice tone="warn">{describeError(error)}</Notice>,
    });
  };
}
