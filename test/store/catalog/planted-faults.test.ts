/** Real leases over a catalog in memory, with faults that the checker must find in what clients saw. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { ProcessId } from '../../../src/contracts/storage/ids.ts';
import { lockCatalog } from '../../../src/store/catalog/catalog-lock.ts';
import { LeasedKv } from '../../../src/store/catalog/leased-kv.ts';
import type { Kv } from '../../../src/store/kv/kv.ts';
import { MemoryKv } from '../../../src/store/kv/memory/memory-kv.ts';
import { VirtualTime } from '../../simulation/journal/virtual-clock.ts';
import { findViolation, type Operation } from '../linearizability/checker.ts';

type Fault = 'none' | 'stale read' | 'lost write' | 'write with an old token';

const key = utf8('register');

/** What a process does wrong, compared with `LeasedKv`. */
function withFault(shared: Kv, leased: Kv, fault: Fault): Pick<Kv, 'get' | 'commit'> {
  const old = shared.get(key);
  return {
    get: fault === 'stale read' ? () => old : () => leased.get(key),
    commit: (commit) => {
      if (fault === 'lost write') return Promise.resolve({ committed: true, revision: 1 });
      return fault === 'write with an old token' ? shared.commit(commit) : leased.commit(commit);
    },
  };
}

class Clients {
  readonly history: Operation[] = [];
  #nowMs = 0;

  /** `onlyIf`: the process has checked this condition before its pause, with what it read while it held the lease. */
  async write(kv: Pick<Kv, 'commit'>, value: string, condition: Pick<Operation, 'onlyIf'> = {}): Promise<void> {
    const calledMs = this.#nowMs++;
    const { committed } = await kv.commit({ put: [{ key, value: utf8(value) }] }).catch(() => ({ committed: false }));
    this.history.push({
      kind: 'write',
      value,
      ...condition,
      calledMs,
      returnedMs: committed ? this.#nowMs++ : Infinity,
    });
  }

  async read(kv: Pick<Kv, 'get'>): Promise<void> {
    const calledMs = this.#nowMs++;
    const entry = await kv.get(key).catch(() => 'refused' as const);
    if (entry === 'refused') return;
    const value = entry === undefined ? undefined : Buffer.from(entry.value).toString();
    this.history.push({ kind: 'read', value, calledMs, returnedMs: this.#nowMs++ });
  }
}

/** The first process is paused for longer than its lease, and goes on after the second one has taken over. */
async function historyWith(fault: Fault): Promise<readonly Operation[]> {
  const time = new VirtualTime();
  const shared = new MemoryKv({ random: seededRandom(1) });
  const activate = async (name: string, clock: ReturnType<VirtualTime['clock']>) => {
    const process = name.repeat(16) as ProcessId;
    const lease = lockCatalog({ kv: shared, clock: clock.clock, process, endpoint: name, durationMs: 5_000 });
    return new LeasedKv(shared, await time.until(lease, 60_000));
  };
  const clients = new Clients();
  const paused = time.clock();
  const first = await activate('a', paused);
  await clients.write(first, '1');
  const faulty = withFault(shared, first, fault);
  paused.stop();
  const second = await activate('b', time.clock());
  await clients.write(second, '2');
  await clients.read(second);
  await clients.write(faulty, '3', fault === 'lost write' ? {} : { onlyIf: { value: '1' } });
  await clients.read(faulty);
  await clients.read(second);
  await clients.write(second, '4');
  await clients.read(second);
  return clients.history;
}

test('leases and tokens keep the history linearizable', async () => {
  expect(findViolation(await historyWith('none'))).toBeUndefined();
});

test.each([
  ['stale read', { kind: 'read', value: '1' }],
  ['lost write', { kind: 'read', value: '2' }],
  ['write with an old token', { kind: 'write', value: '3' }],
] as const)('a %s is found', async (fault, violation) => {
  expect(findViolation(await historyWith(fault))).toMatchObject(violation);
});
