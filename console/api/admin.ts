/** Calls the admin API with the types of its contract. */
import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import type { AdminService } from '../../src/contracts/admin/contract.ts';
import type { InputOf, OperationName } from '../../src/contracts/admin/operations.ts';
import type { Line } from '../../src/contracts/admin/wire.ts';
import { ApiError, fromWire, post } from './request.ts';
import { can } from './session.ts';

type Reply<Name extends OperationName> = ReturnType<AdminService[Name]>;
type ItemOf<Name extends OperationName> = Reply<Name> extends AsyncIterable<infer Item> ? Item : never;

/** The result of an operation. The items of a stream are collected in an array. */
export type ResultOf<Name extends OperationName> =
  Reply<Name> extends Promise<infer Value> ? Value : readonly ItemOf<Name>[];

/** A page cannot show more items than this, so the rest of a stream is not read. */
export const maxItems = 1000;

export async function callAdmin<Name extends OperationName>(
  name: Name,
  input: InputOf<Name>,
  signal?: AbortSignal,
): Promise<ResultOf<Name>> {
  const response = await post(`/v1/${name}`, input, signal);
  if (!response.headers.get('content-type')?.includes('ndjson')) return (await response.json()) as ResultOf<Name>;
  const items: unknown[] = [];
  for await (const item of itemsOf(response)) if (items.push(item) === maxItems) break;
  return items as ResultOf<Name>;
}

export async function* streamAdmin<Name extends OperationName>(
  name: Name,
  input: InputOf<Name>,
  signal?: AbortSignal,
): AsyncGenerator<ItemOf<Name>> {
  yield* itemsOf(await post(`/v1/${name}`, input, signal)) as AsyncGenerator<ItemOf<Name>>;
}

async function* itemsOf(response: Response): AsyncGenerator<unknown> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  try {
    for (let chunk = await reader?.read(); chunk?.done === false; chunk = await reader?.read()) {
      const texts = (rest + chunk.value).split('\n');
      rest = texts.pop() ?? '';
      for (const line of texts.map((text) => JSON.parse(text) as Line)) {
        if ('end' in line) return;
        if ('error' in line) throw fromWire(line.error.code === 'access.denied' ? 403 : 500, line.error);
        yield line.value;
      }
    }
  } finally {
    void reader?.cancel().catch(() => undefined);
  }
  throw new ApiError(0, 'closed', 'The server stopped before it had finished');
}

type QueryOptions = {
  /** How often the data is loaded again while the page is visible. */
  readonly everyMs?: number;
  readonly timeoutMs?: number;
  readonly enabled?: boolean;
};

/**
 * Loads the result of an operation that changes nothing. If the user lacks the permission, the query fails with status
 * 403 without a call, so that polling does not fill the audit log.
 */
export function useAdmin<Name extends OperationName>(
  name: Name,
  input: InputOf<Name>,
  { everyMs, timeoutMs = 60_000, enabled = true }: QueryOptions = {},
): UseQueryResult<ResultOf<Name>> {
  const { bucket, key } = input as { readonly bucket?: string; readonly key?: string };
  const action = `admin:${name}`;
  return useQuery({
    queryKey: ['admin', name, input],
    queryFn: async ({ signal }) => {
      if (!(await can({ action, bucket, key })))
        throw new ApiError(403, 'access.denied', `Your permissions do not include \`${action}\``);
      return callAdmin(name, input, AbortSignal.any([signal, AbortSignal.timeout(timeoutMs)]));
    },
    refetchInterval: ({ state }) => everyMs !== undefined && everyMs * pagesIn(state.data),
    enabled,
  });
}

/** A long list is loaded less often, so that an open page costs the server the same. */
function pagesIn(result: unknown): number {
  return Array.isArray(result) ? Math.max(1, result.length / 500) : 1;
}

/** The live status of the store. All callers share one request. */
export function useStatus(): UseQueryResult<ResultOf<'status'>> {
  return useAdmin('status', {}, { everyMs: 1500, timeoutMs: 7000 });
}
