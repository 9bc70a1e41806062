import { expect, test } from 'vitest';
import { systemClock } from '../../base/clock.ts';
import { CopysetError } from '../../base/errors.ts';
import { MiB } from '../../base/units.ts';
import { createOutput } from '../../clients/terminal/print.ts';
import type { Terminal } from '../../clients/terminal/terminal.ts';
import type { Transfer } from '../../clients/transfer/transfer.ts';
import { TransferProgress } from './transfer-progress.ts';

const transfer = (bytes: number): Transfer => ({
  from: 'a',
  to: 's3://b/a',
  bytes,
  run: () => Promise.reject(new CopysetError('bug', 'it is not run here')),
});

function start(isTerminal: boolean) {
  const written = { out: '', err: '' };
  let nowMs = 0;
  const terminal: Terminal = {
    out: (text) => {
      written.out += text;
    },
    outBytes: async () => undefined,
    err: (text) => {
      written.err += text;
    },
    outIsTerminal: isTerminal,
    errIsTerminal: isTerminal,
    environment: {},
  };
  const clock = { ...systemClock, monotonicMs: () => nowMs };
  const progress = new TransferProgress({ output: createOutput(terminal, false) }, clock);
  const pass = (ms: number) => {
    nowMs += ms;
  };
  return { progress, written, pass };
}

test('a terminal shows the progress, the rate and the remaining time', () => {
  const { progress, written, pass } = start(true);
  progress.expect(transfer(30 * MiB));
  const line = () => written.err.split('\r\x1b[K').at(-1);
  const current = { ...transfer(30 * MiB), from: `models/${'long-'.repeat(10)}name` };
  progress.begin(current);
  pass(1000);
  progress.advance(5 * MiB);
  const name = `${'long-'.repeat(10).slice(0, 39)}…`;
  expect(line()).toBe(`[###-----------------]  16 %  5.0 MiB of 30 MiB, 5.0 MiB/s (0 of 1 object)  ${name}`);
  progress.ended(current);
  pass(2000);
  progress.advance(10 * MiB);
  expect(line()).toBe('[##########----------]  50 %  15 MiB of 30 MiB, 5.0 MiB/s, 3 s left (0 of 1 object)');
  progress.advance(15 * MiB);
  progress.finish(transfer(30 * MiB), { bytes: 30 * MiB, resumedBytes: 0, etag: 'e' });
  progress.end();
  expect(written.out).toBe('1 object, 30 MiB in 3 s (10 MiB/s)\n');
});

test('the total is shown when all objects are found', () => {
  const { progress, written, pass } = start(true);
  const finish = progress.startCounting();
  progress.expect(transfer(30 * MiB));
  pass(5000);
  progress.advance(10 * MiB);
  expect(written.err.split('\r\x1b[K').at(-1)).toBe('10 MiB, 2.0 MiB/s (0 objects)');
  finish();
  pass(1000);
  progress.advance(2 * MiB);
  expect(written.err).toContain('12 MiB of 30 MiB, 2.0 MiB/s, 9 s left');
});

test('bytes from an earlier run do not count for the rate', () => {
  const { progress, written, pass } = start(true);
  progress.expect(transfer(30 * MiB));
  progress.advance(20 * MiB);
  pass(1000);
  progress.advance(10 * MiB);
  progress.finish(transfer(30 * MiB), { bytes: 30 * MiB, resumedBytes: 20 * MiB, etag: 'e' });
  progress.end();
  expect(written.out).toContain('(10 MiB/s)');
});

test('a pipe gets a line for each object, one every second, and a summary', () => {
  const { progress, written, pass } = start(false);
  progress.expect(transfer(4 * MiB));
  progress.expect(transfer(1));
  for (let step = 0; step < 4; step++) {
    pass(1000);
    progress.advance(MiB);
  }
  progress.finish(transfer(4 * MiB), { bytes: 4 * MiB, resumedBytes: 0, etag: 'e' });
  progress.fail(transfer(1), new CopysetError('conflict', 'it was changed'));
  progress.end();
  const lines = written.out.trimEnd().split('\n');
  expect(lines.map((line) => JSON.parse(line) as unknown)).toMatchObject([
    { state: 'running', bytes: MiB },
    { state: 'running', bytes: 2 * MiB },
    { state: 'running', bytes: 3 * MiB, totalBytes: 4 * MiB + 1, objects: 0, total: 2, etaMs: 1000 },
    { state: 'running', bytes: 4 * MiB },
    { state: 'copied', bytes: 4 * MiB, etag: 'e' },
    { state: 'failed', error: { code: 'conflict', message: 'it was changed' } },
    { state: 'failed', objects: 1, failed: 1, bytes: 4 * MiB, ms: 4000 },
  ]);
  expect([written.err, progress.failed]).toEqual(['', 1]);
});
