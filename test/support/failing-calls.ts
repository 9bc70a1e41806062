/** Makes single calls of a catalog fail, as an election does. */
import { CopysetError, type ErrorCode } from '../../src/base/errors.ts';
import { type Kv, withCommit } from '../../src/store/kv/kv.ts';

type Method = 'range' | 'changes' | 'commit' | 'confirmReads';

/** `fails` gets the number of the call among those of its method, from 1 on. `calls` has the numbers so far. */
export function withFailingCalls(
  inner: Kv,
  fails: (method: Method, number: number) => boolean,
  code: ErrorCode = 'kv.unreachable',
) {
  const calls = { range: 0, changes: 0, commit: 0, confirmReads: 0 };
  const call = <T>(method: Method, work: () => Promise<T>) =>
    fails(method, ++calls[method]) ? Promise.reject(new CopysetError(code, 'injected fault')) : work();
  const kv: Kv = {
    ...withCommit(inner, (...given) => call('commit', () => inner.commit(...given))),
    range: (...given) => call('range', () => inner.range(...given)),
    changes: (...given) => call('changes', () => inner.changes(...given)),
    confirmReads: (...given) => call('confirmReads', () => inner.confirmReads(...given)),
  };
  return { kv, calls };
}
