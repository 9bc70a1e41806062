/** A store that another process on this machine serves with serve-kv.ts. Implements kv.ts. */
import type { CallOptions } from '../../../base/async/abort.ts';
import { InFlight } from '../../../base/async/promises.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { connectRpc } from '../../rpc/connect.ts';
import { commonLimits, type Kv } from '../kv.ts';
import { decodeValue, encodeValue, type KvMethod, kvPeer, operationOf } from './operations.ts';

/**
 * Rejects with `kv.unreachable` if nothing serves the socket. A connection that is lost later is opened again by the
 * next call. Meanwhile commits reject with `kv.unknown_outcome`, and other calls with `kv.unreachable`.
 */
export async function openSocketKv(path: string, options: CallOptions = {}): Promise<Kv> {
  const connection = connectRpc({
    ...kvPeer,
    address: { path },
    caller: 'node',
    name: 'the catalog',
  });
  const inFlight = new InFlight();
  let closing: Promise<void> | undefined;
  const call = async <T>(method: KvMethod, args: readonly unknown[], { signal }: CallOptions = {}): Promise<T> => {
    if (closing !== undefined) throw new CopysetError('closed', 'the catalog is closed');
    try {
      const response = connection.call(operationOf(method), [encodeValue(args)], { signal });
      return decodeValue(await inFlight.track(response)) as T;
    } catch (error) {
      if (!isCopysetError(error, 'node.unreachable', 'node.failed')) throw error;
      throw new CopysetError(method === 'commit' ? 'kv.unknown_outcome' : 'kv.unreachable', error.message, {
        cause: error,
      });
    }
  };
  const kv: Kv = {
    limits: commonLimits,
    get: (key, more) => call('get', [key], more),
    range: (query, more) => call('range', [query], more),
    commit: (commit, more) => call('commit', [commit], more),
    changes: (after, limit, more) => call('changes', [after, limit], more),
    trim: (upTo, more) => call('trim', [upTo], more),
    status: (more) => call('status', [], more),
    verify: (more) => call('verify', [], more),
    confirmReads: (since, more) => call('confirmReads', [since], more),
    close: () => {
      closing ??= inFlight.settled().then(() => connection.close());
      return closing;
    },
  };
  try {
    await kv.status(options);
    return kv;
  } catch (error) {
    await kv.close();
    throw error;
  }
}
