import { mkdtemp, rm, stat, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { type AuditEntry, type AuditQueue, auditLine } from '../../base/observe/audit.ts';
import { MiB } from '../../base/units.ts';
import { LogOutput } from './log-output.ts';
import { tendLog } from './monitoring.ts';

const change = {
  who: 'ann',
  action: 's3:DeleteObject',
  resource: 'k'.repeat(1000),
  result: 'ok',
  source: '::1',
} as const;
const refusal = { ...change, result: 'refused', code: 'AccessDenied' } as const;

/** Nobody reads this log until `read` is called. Its waits end at once. */
function unreadLog() {
  const lines: AuditEntry[] = [];
  const stream = new Writable({
    write: (line, _, done) => {
      lines.push(JSON.parse(String(line)));
      done();
    },
  });
  stream.cork();
  const time = { ms: 0 };
  const timer = (_: number, act: () => void) => systemClock.timer(0, act);
  const output = new LogOutput(stream, { ...systemClock, monotonicMs: () => time.ms, timer });
  const read = async () => {
    stream.uncork();
    await output.flush();
    return lines;
  };
  return { output, time, read };
}

const total = (lines: readonly AuditEntry[]) => lines.reduce((sum, { count = 1 }) => sum + count, 0);

test('a flood fills only its own queue, and no change is dropped', async () => {
  const { output, time, read } = unreadLog();
  for (let at = 0; at < 1500; at++) {
    output.write(JSON.stringify({ message: change.resource }));
    output.note(refusal, `team ${at % 10}`);
  }
  expect(output.awaitCapacity('writes ann')).toBeUndefined();
  for (let at = 0; at < 1500; at++) output.change('writes ann', change);
  await expect(output.awaitCapacity('writes ann')).rejects.toMatchObject({ code: 'busy' });
  for (const queue of ['writes bob', 'settings ann', 'admin ann'] as const)
    expect(output.awaitCapacity(queue)).toBeUndefined();
  output.change('writes bob', { ...change, who: 'bob' });
  expect(output.trouble).toBeUndefined();
  time.ms += 10_000;
  expect(output.trouble).toMatch(/reader/);

  const lines = await read();
  expect(lines.slice(0, 4).map(({ who }) => who)).toContain('bob');
  const totals = ['ok', 'refused', undefined].map((wanted) => total(lines.filter(({ result }) => result === wanted)));
  expect(totals).toEqual([1501, 1500, 1500 - output.droppedLines]);
  expect(output.droppedLines).toBeGreaterThan(0);
  expect([output.trouble, output.awaitCapacity('writes ann')]).toEqual([undefined, undefined]);
});

test('invented keys and addresses hide neither a tenant nor the address of a flood', async () => {
  const { output, read } = unreadLog();
  for (let at = 0; at < 3000; at++) output.note({ ...refusal, who: `key ${at}`, source: '192.0.2.1' });
  for (let at = 0; at < 3000; at++) output.note({ ...refusal, source: `2001:db8::${at}` });
  for (let at = 0; at < 1000; at++) output.note({ ...refusal, action: `action ${at}` }, 'lab');
  output.note({ ...refusal, who: 'bob' }, 'lab');
  const lines = await read();
  expect(lines.length).toBeLessThan(2000);
  expect(total(lines)).toBe(7001);
  expect(total(lines.filter(({ source }) => source === '192.0.2.1'))).toBe(3000);
  expect(lines).toContainEqual(expect.objectContaining({ who: 'bob', team: 'lab', count: 1 }));
});

test('every field is bounded, and a long argument hides no other', () => {
  const long = 'x'.repeat(100_000);
  const texts = { request_id: long, who: long, action: long, source: long, via_site: long, code: long };
  const line = auditLine({ ...texts, input: { [long]: [{ long }], bucket: 'models' }, result: 'ok' }, 0);
  expect(line.length).toBeLessThan(2500);
  expect(JSON.parse(line)).toMatchObject({ input: { bucket: 'models' } });
});

test('no line has half of a surrogate pair, at which jq would stop', () => {
  const entry = { ...change, version_id: '😀'.repeat(100), input: { directory: '\ud800' } };
  expect(auditLine(entry, 0)).not.toContain('\\ud');
});

test('a coarse sum still names the edge that has forwarded the requests', async () => {
  const { output, read } = unreadLog();
  for (let at = 0; at < 500; at++)
    for (const team of ['lab', undefined]) output.note({ ...refusal, who: `key ${at}`, via_site: 'edge' }, team);
  expect(total((await read()).filter(({ via_site }) => via_site === 'edge'))).toBe(1000);
});

test('the overflow file spares a nearly full disk, has a limit, and cannot be used up by one team', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-overflow-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const path = join(directory, 'audit.log');
  const { output, time } = unreadLog();
  const size = async () => (await stat(path).catch(() => undefined))?.size;
  const moves = async (queue: AuditQueue, state: 'ok' | 'low' = 'ok') => {
    const before = await size();
    for (let at = 0; at < 500; at++) output.change(queue, change);
    time.ms += 10_000;
    await tendLog(output, { directory, systemDisk: async () => ({ path, state, freeBytes: MiB }) });
    return (await size()) !== before;
  };
  expect([await moves('settings ann', 'low'), await moves('settings ann')]).toEqual([false, true]);
  await truncate(path, 255 * MiB);
  expect([await moves('settings ann'), await moves('sessions bob')]).toEqual([false, true]);
  await truncate(path, 256 * MiB);
  expect(await moves('sessions carl')).toBe(false);
  await truncate(path, 255 * MiB);
  await moves('settings ann');
  expect(output.awaitCapacity('settings ann')).toBeUndefined();
});
