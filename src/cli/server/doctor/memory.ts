/** Checks that the machine has enough memory. A server that lacks it may be unable to start, so files suffice. */
import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import { describeMemory, memoryRemedy, printGiB } from '../../../contracts/admin/describe-memory.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { isOutgrowingMemory, neededBytes, type ServerMemory } from '../../../contracts/storage/memory-needs.ts';
import { availableMemory } from '../../../server/memory-shares.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { threadsFor } from '../../../server/serve-s3.ts';
import { estimateMemory } from '../../../store/offline/check-store.ts';

type Options = Pick<ServerOptions, 'memoryBytes' | 'threads' | 'directory' | 'catalog'>;
type Estimate = Omit<ServerMemory, 'budgetBytes'> & { readonly caveat?: string };

/** The largest safe fraction of available memory for `memory-bytes`. The program and the page cache need the rest. */
const maxBudgetFraction = 0.75;

export async function checkMemory(options: Options, status: StoreStatus | undefined): Promise<readonly Diagnosis[]> {
  const running = status?.memory?.find(({ node }) => node === status.node);
  const budgetBytes = Math.max(options.memoryBytes, running?.budgetBytes ?? 0);
  const { caveat = '', ...known }: Estimate = running ?? {
    ...(await estimateMemory(options)),
    availableBytes: availableMemory(),
  };
  const memory = { threads: threadsFor(options), ...known, budgetBytes };
  const found = { check: 'memory', message: describeMemory(memory) + caveat };
  if (budgetBytes > memory.availableBytes * maxBudgetFraction) {
    const fix = `Set memory-bytes to ${printGiB(memory.availableBytes / 2).replace(' ', '')} or less.`;
    return [{ ...found, state: 'problem', fix }];
  }
  if (!isOutgrowingMemory(memory)) return [{ ...found, state: 'ok' }];
  const state = neededBytes(memory) > memory.availableBytes ? 'problem' : 'warning';
  return [{ ...found, state, fix: memoryRemedy(memory, (line) => `\`${line}\``) }];
}
