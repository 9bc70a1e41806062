import { withoutCommands } from '../../../src/contracts/admin/advice.ts';
import { ApiError, NeedsForce } from '../../api/request.ts';

/** For `catch`: throws the error again, without the commands for what this page can do itself. */
export function inWords(error: unknown): never {
  if (!(error instanceof ApiError)) throw error;
  const { status, code, hint } = error;
  const message = withoutCommands(error.message);
  if (error instanceof NeedsForce)
    throw new NeedsForce(status, { code, message, details: {} }, error.losses.map(withoutCommands));
  throw new ApiError(status, code, message, hint && withoutCommands(hint));
}
