import { expect, test } from 'vitest';
import { Machine } from '../../../test/simulation/journal/machine.ts';
import { type JobControl, Jobs } from '../../base/jobs/jobs.ts';
import { createLog } from '../../base/observe/log.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import type { Finding } from '../../contracts/admin/contract.ts';
import { JournalScrubber } from './journal-scrubber.ts';

const hourMs = 3_600_000;
const periodMs = 2 * hourMs;
const limits = { rotateBytes: 500, maintainIntervalMs: 2000, syncTimeoutMs: 500 };

/** Three journals with some log files each, and a scrubber for them. */
async function scrubber(machine = new Machine(3, limits)) {
  const kv = await machine.open();
  for (let at = 0; at < 9; at++) await machine.put(kv, `key ${at}`);
  const lines: { readonly level: string; readonly message: string }[] = [];
  const { clock } = machine;
  const log = createLog({ level: 'info', clock, write: (line) => lines.push(JSON.parse(line)) });
  const metrics = new MetricRegistry();
  const paces: number[] = [];
  const chosen: unknown[] = [];
  const catalog: ConstructorParameters<typeof JournalScrubber>[0]['catalog'] = {
    kv,
    journals: () => kv.journalStatus().places,
    scrubJournals: (options) => {
      paces.push(options.bytesPerSecond);
      chosen.push(options.only);
      return kv.scrubJournals(options);
    },
  };
  const start = (own = new MetricRegistry()) =>
    new JournalScrubber({ catalog, jobs: new Jobs(clock), clock, log, metrics: own, periodMs });
  const scrubbing = start(metrics);
  const pass = async (ms: number, running = scrubbing) => {
    await machine.time.until(clock.sleep(ms), ms + 1);
    await machine.until(running.round(new AbortController().signal));
  };
  return { machine, kv, scrubbing, start, pass, lines, metrics, paces, chosen };
}

test('the journals are read soon after a start, and then once per period', async () => {
  const { pass, paces, lines } = await scrubber();
  await pass(600_000 - 1000);
  expect(paces).toHaveLength(0);
  await pass(2000);
  expect(paces).toEqual([8 * 2 ** 20]);
  await pass(periodMs - 2000);
  expect(paces).toHaveLength(1);
  await pass(4000);
  expect(paces).toHaveLength(2);
  expect(lines).toEqual([]);
});

test('a server that restarts often scrubs once per period', async () => {
  const { start, pass, paces } = await scrubber();
  for (const scrubs of [1, 1, 1, 2, 2]) {
    await pass(0.9 * hourMs, start());
    expect(paces).toHaveLength(scrubs);
  }
});

test('journals that a start has read only in part are scrubbed within seconds, and only once', async () => {
  const machine = new Machine(3, { ...limits, startReadBytes: 500 });
  const before = await machine.open();
  for (let at = 0; at < 30; at++) await machine.put(before, `key ${at}`);
  machine.crash();
  const { pass, chosen } = await scrubber(machine);
  await pass(10_000);
  await pass(10_000);
  expect(chosen).toEqual([machine.ids]);
});

test('damage is logged, counted and repaired, and only that journal is read again soon', async () => {
  const { machine, kv, pass, lines, metrics, paces, chosen } = await scrubber();
  machine.disk(1).memory.corrupt('log-000000000000002', 300, new Uint8Array(20));
  await pass(hourMs);
  expect(lines).toMatchObject([{ level: 'warn', volume: machine.ids[1], path: '/disk1' }]);
  expect(metrics.print()).toContain(`copyset_journal_damage_found_total{volume="${machine.ids[1]}"} 1`);
  await pass(0);
  await machine.untilTrue(() => kv.journalStatus().places[1]?.damage === undefined);
  await pass(1000);
  expect(lines.at(-1)).toMatchObject({ level: 'info', message: 'Damaged journal is repaired.' });
  await pass(600_000);
  expect(chosen).toEqual([undefined, [machine.ids[1]]]);
  await pass(600_000);
  expect(paces).toHaveLength(2);
});

test('damage that cannot be repaired is logged once', async () => {
  const { machine, kv, pass, lines } = await scrubber();
  machine.disk(1).memory.corrupt('log-000000000000002', 300, new Uint8Array(20));
  await machine.disk(1).fill(300);
  await pass(hourMs);
  await machine.untilTrue(() => kv.journalStatus().places[1]?.damage?.obstacle !== undefined);
  await pass(1000);
  await pass(10_000);
  const errors = lines.filter(({ level }) => level === 'error');
  expect(errors).toMatchObject([{ volume: machine.ids[1], obstacle: expect.stringContaining('space') as unknown }]);
});

test('a hanging journal is read again soon, and a requested scrub reports the problem', async () => {
  const { machine, scrubbing, pass, lines, paces } = await scrubber();
  machine.disk(2).schedule.force('read', 'hang');
  await pass(hourMs);
  expect(lines).toMatchObject([{ level: 'info', volume: machine.ids[2] }]);
  machine.disk(2).schedule.release();
  machine.disk(0).memory.corrupt('log-000000000000002', 300, new Uint8Array(20));
  const found: Finding[] = [];
  const told: Pick<JobControl, 'expect' | 'advance'> = { expect: () => undefined, advance: () => undefined };
  const { signal } = new AbortController();
  await machine.until(
    scrubbing.scrub({ ...told, signal, waitFor: () => undefined, find: (finding) => found.push(finding) }),
  );
  expect(found[0]).toEqual({ where: '/disk0/log-000000000000002', problem: expect.any(String) as unknown });
  await pass(600_000);
  expect(paces).toHaveLength(3);
});
