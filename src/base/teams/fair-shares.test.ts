import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { FairShares, type Requester, type ShareRequest } from './fair-shares.ts';

const options = { capacityBytes: 100, smallBytes: 5, reservedForSmallBytes: 20, reservedForLargeBytes: 40 };
const request = (shares: FairShares, bytes: number, requester?: Requester) => {
  const share: ShareRequest = { bytes, requester };
  return { share, isGranted: shares.takeOrQueue(share) };
};

test('small requests do not wait behind large ones', () => {
  const shares = new FairShares(options);
  expect(request(shares, 80).isGranted).toBe(true);
  expect(request(shares, 80).isGranted).toBe(false);
  expect(request(shares, 5).isGranted).toBe(true);
});

test('many small requests do not keep a large one waiting', () => {
  const shares = new FairShares(options);
  const small = Array.from({ length: 20 }, () => request(shares, 5));
  expect(small.filter(({ isGranted }) => isGranted)).toHaveLength(12);
  expect(request(shares, 40).isGranted).toBe(true);
});

test('requests of one kind keep their order; a cancelled one lets the next proceed', () => {
  const shares = new FairShares(options);
  const first = request(shares, 60);
  const second = request(shares, 50);
  const third = request(shares, 10);
  expect([first.isGranted, second.isGranted, third.isGranted]).toEqual([true, false, false]);
  expect(shares.queueOf({ bytes: 10 })).toMatchObject({ waitingBytes: 60, queue: [second.share, third.share] });
  expect(shares.cancel(second.share)).toEqual([third.share]);
});

/** Asks for 10 bytes until a request has to wait, and returns the requests that were granted. */
function takeAll(shares: FairShares, key: string, address: string): ShareRequest[] {
  const held: ShareRequest[] = [];
  for (;;) {
    const { share, isGranted } = request(shares, 10, { key, team: key, address });
    if (!isGranted) return held;
    held.push(share);
  }
}

const ample = { capacityBytes: 800, smallBytes: 0, reservedForSmallBytes: 0, reservedForLargeBytes: 0 };

test('one machine gets half, and one key three quarters however many machines use it', () => {
  const shares = new FairShares(ample);
  expect(takeAll(shares, 'greedy', 'first')).toHaveLength(40);
  for (let machine = 0; machine < 100; machine++) takeAll(shares, 'greedy', `machine${machine}`);
  expect(shares.usedBytes).toBe(600);
  expect(takeAll(shares, 'other', 'first')).toHaveLength(10);
});

test('the shares of two busy requesters become equal', () => {
  const shares = new FairShares(ample);
  const held = [...takeAll(shares, 'early', 'a'), ...takeAll(shares, 'late', 'a')];
  for (const key of ['early', 'late'])
    for (let at = 0; at < 500; at++) request(shares, 10, { key, team: key, address: 'a' });
  for (let step = 0; step < 500; step++) held.push(...shares.release(held.shift() as ShareRequest));
  const early = held.filter(({ requester }) => requester?.key === 'early').length;
  expect(Math.abs(early - held.length / 2)).toBeLessThanOrEqual(2);
});

test('any order of calls keeps the limits, and every request is granted in the end', async () => {
  const step = fc.record({
    bytes: fc.integer({ min: 1, max: 80 }),
    next: fc.constantFrom('keep', 'release', 'cancel'),
    requester: fc.option(
      fc
        .record({ key: fc.constantFrom('', 'a'), address: fc.constantFrom('1', '2') })
        .map((each) => ({ ...each, team: each.key || 'anonymous' })),
      {
        nil: undefined,
      },
    ),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const shares = new FairShares(options);
      const held: ShareRequest[] = [];
      const waiting = new Set<ShareRequest>();
      const grant = (granted: readonly ShareRequest[]) => {
        for (const each of granted) {
          waiting.delete(each);
          held.push(each);
        }
      };
      for (const { bytes, next, requester } of steps) {
        const { share, isGranted } = request(shares, bytes, requester);
        if (isGranted) held.push(share);
        else waiting.add(share);
        const back = next === 'release' ? held.shift() : undefined;
        const [cancelled] = next === 'cancel' ? waiting : [];
        if (cancelled !== undefined) waiting.delete(cancelled);
        if (back !== undefined) grant(shares.release(back));
        if (cancelled !== undefined) grant(shares.cancel(cancelled));
        const sum = (of: readonly ShareRequest[]) => of.reduce((total, each) => total + each.bytes, 0);
        expect(shares.usedBytes).toBe(sum(held));
        expect(sum(held)).toBeLessThanOrEqual(100);
        expect(sum(held.filter((each) => each.bytes > 5))).toBeLessThanOrEqual(80);
        expect(sum(held.filter((each) => each.bytes <= 5))).toBeLessThanOrEqual(60);
      }
      while (held.length > 0) grant(shares.release(held.shift() as ShareRequest));
      expect([waiting.size, shares.waiting, shares.usedBytes]).toEqual([0, 0, 0]);
    }),
  );
});

test('a team gains no memory from more keys', () => {
  const shares = new FairShares(ample);
  for (let key = 0; key < 100; key++) request(shares, 10, { key: `child${key}`, team: 'greedy', address: 'a' });
  expect(shares.usedBytes).toBe(400);
});

test('teams are served in rotation, however many machines they have', () => {
  const shares = new FairShares(ample);
  const all = request(shares, 800);
  for (const address of ['1', '2', '3']) request(shares, 10, { key: 'a', team: 'a', address });
  for (const address of ['1', '1']) request(shares, 10, { key: 'b', team: 'b', address });
  expect(shares.release(all.share).map(({ requester }) => requester?.team)).toEqual(['a', 'b', 'a', 'b', 'a']);
});
