import { expect, test } from 'vitest';
import { systemClock } from '../clock.ts';
import { CopysetError } from '../errors.ts';
import { createLog, type Log, type LogLevel, silentLog } from './log.ts';

function recording(level: LogLevel): { log: Log; lines: () => unknown[] } {
  const written: string[] = [];
  const clock = { ...systemClock, wallMs: () => 0 };
  const log = createLog({ level, clock, write: (line) => written.push(line) });
  return { log, lines: () => written.map((line) => JSON.parse(line) as unknown) };
}

test('an event is a line of JSON with its time, level, message and fields', () => {
  const { log, lines } = recording('info');
  log.info('volume added', { volume: 'a', bytes: 5 });
  const time = '1970-01-01T00:00:00.000Z';
  expect(lines()).toEqual([{ time, level: 'info', message: 'volume added', volume: 'a', bytes: 5 }]);
});

test('lower levels are not logged', () => {
  const { log, lines } = recording('warn');
  log.debug('a');
  log.info('b');
  log.warn('c');
  log.error('d');
  expect(lines()).toMatchObject([{ level: 'warn' }, { level: 'error' }]);
});

test('a log created with fields adds them to each line', () => {
  const { log, lines } = recording('debug');
  log.with({ volume: 'a' }).with({ job: 'scrub' }).debug('x', { job: 'repair' });
  expect(lines()).toMatchObject([{ volume: 'a', job: 'repair' }]);
});

test('errors are logged with code, details and cause, bugs with a stack trace', () => {
  const { log, lines } = recording('debug');
  const cause = new TypeError('inner');
  log.warn('read failed', { error: new CopysetError('disk.io', 'cannot read', { cause, details: { path: '/x' } }) });
  log.error('broken', { error: new CopysetError('bug', 'assertion failed') });
  expect(lines()).toMatchObject([
    { error: { code: 'disk.io', message: 'cannot read', path: '/x', cause: { name: 'TypeError', message: 'inner' } } },
    { error: { message: 'assertion failed', stack: expect.stringContaining('log.test.ts') as unknown } },
  ]);
});

test('bigints are logged as text', () => {
  const { log, lines } = recording('debug');
  log.debug('x', { inode: 2n ** 63n });
  expect(lines()).toMatchObject([{ inode: '9223372036854775808' }]);
});

test('the silent log accepts all calls', () => {
  expect(() => silentLog.with({ a: 1 }).error('x')).not.toThrow();
});

test('the password in a URL is left out, also in the cause of an error', () => {
  const { log, lines } = recording('info');
  const cause = new Error('cannot parse postgres://ann:hunter2@db/copyset');
  log.warn('failed', { path: 'hdfs://ann:hunter2@host/a', error: new CopysetError('timeout', 'no answer', { cause }) });
  expect(lines()).toMatchObject([{ path: 'hdfs://host/a' }]);
  expect(JSON.stringify(lines())).not.toContain('hunter2');
});
