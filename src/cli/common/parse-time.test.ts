import { afterEach, expect, test, vi } from 'vitest';
import { printTime } from '../../clients/terminal/describe-links.ts';
import { parseTime } from './parse-time.ts';

const atMs = Date.UTC(2026, 11, 24, 18, 0, 7);

afterEach(() => void vi.unstubAllEnvs());

test.each(['UTC', 'Europe/London', 'America/Chicago', 'America/Anchorage', 'Asia/Kolkata'])(
  'in %s, a printed time means the same when it is pasted',
  (zone) => {
    vi.stubEnv('TZ', zone);
    for (const text of [printTime(atMs, 0), new Date(atMs).toISOString(), '2026-12-24T19:00:07+0100'])
      expect(parseTime(text, 0), text).toBe(atMs);
  },
);

test('a time without a zone is refused where it has two meanings', () => {
  vi.stubEnv('TZ', 'UTC');
  expect(parseTime('2026-12-24 18:00:07', 0)).toBe(atMs);
  vi.stubEnv('TZ', 'Asia/Tokyo');
  expect(() => parseTime('2026-12-24T18:00:07', 0)).toThrow('write 2026-12-24T18:00:07Z for UTC');
});

test.each(['2026-02-30T12:00Z', '2026-12-24', '2026-12-24 18:00 CST', '2026-12-24T25:00Z'])('%s is no time', (text) => {
  expect(parseTime(text, 0)).toBeUndefined();
});
