import { expect, onTestFinished, test } from 'vitest';
import { systemClock } from '../../../base/clock.ts';
import { MiB } from '../../../base/units.ts';
import { defaultS3Limits } from '../limits.ts';
import { SignsOfLife } from './signs-of-life.ts';

test('a piece that is sent at once is no wait, so that a fast client cannot keep the thread', () => {
  const send = () => undefined;
  const signs = new SignsOfLife(
    { hasBegun: true, signal: new AbortController().signal, send, sendFile: ({ bytes }) => bytes },
    { send, sendContinue: send },
    { silentIntervals: 2, acceptsInterim: false },
    { clock: systemClock, limits: defaultS3Limits },
  );
  onTestFinished(() => signs.stop());
  signs.expect({ 'content-length': String(2 * MiB) });
  expect(signs.send(new Uint8Array(MiB))).toBeUndefined();
  expect(signs.sendFile?.({ fd: -1, position: 0, bytes: MiB })).toBe(MiB);
});
