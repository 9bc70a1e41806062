import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { allCodes, codeFits, printCode, spaceFactor } from '../src/contracts/storage/erasure-code.ts';
import { rawBytesOf, serversOf } from './capacity.ts';
import { jsonOf } from './details.ts';
import { range } from './model/math.ts';
import { planFor } from './plan.ts';
import { questionFrom, type RawInputs } from './question.ts';

function answerTo(raw: RawInputs) {
  const question = questionFrom([[raw, 'given']]);
  return jsonOf(planFor(question), question, {});
}

test('a site planned for a code has the space, survives the failure, and is accepted by the store', async () => {
  const hardware = fc.record({
    data: fc.integer({ min: 1, max: 500 }).map((size) => `${size}TB`),
    'disks-per-server': fc.integer({ min: 1, max: 24 }),
    survive: fc.constantFrom('disk', 'server', 'rack'),
  });
  const property = fc.property(hardware, fc.constantFrom(...allCodes), (raw, code) => {
    const { design, failures } = planFor(questionFrom([[{ ...raw, erasure: printCode(code) }, 'given']]));
    const [site] = design.sites;
    const disksPerServer = range(serversOf(site)).map(() => raw['disks-per-server']);
    expect(codeFits(code, disksPerServer)).toBe(true);
    expect(1.299 * site.values.data * spaceFactor(code)).toBeLessThan(0.85 * rawBytesOf(site));
    expect(failures.find(({ level }) => level === raw.survive)?.reads).toBe('continue');
  });
  await fc.assert(property, { numRuns: 50 });
});

/** docs/planner/README.md calculates this case. */
test('three petabytes need 27 servers with 8+3 instead of 64', () => {
  const { servers, recommended } = answerTo({ data: '3PB', growth: '2TB/day', 'disks-per-server': 12 });
  expect([servers, recommended]).toMatchObject([64, { erasure: '8+3', servers: 27, space: 11 / 8 }]);
  expect((recommended?.risks.hardware ?? 0) / (1024 * 330 * 0.005 ** 4 * 0.2)).toBeCloseTo(1, 1);
  expect((recommended?.indexBytes ?? 0) / (((3.73e15 / 64e6) * 8 * 11 * 80) / 27)).toBeCloseTo(1, 2);
});

test.each<[string, RawInputs, object]>([
  ['small objects, which a code does not shrink', { data: '1PB', 'object-size': '100kB' }, { copies: 3 }],
  ['hardware that has space for copies', { data: '10TB', servers: 12 }, { copies: 3 }],
  ['a storage engine', { data: '1PB', 'engine-copies': 3 }, { copies: 3 }],
  ['six disks that are too small for copies', { data: '50TB', servers: 1, 'disks-per-server': 6 }, { erasure: '4+2' }],
])('the recommendation for %s', (_, raw, expected) => {
  expect(answerTo(raw).recommended).toMatchObject(expected);
});

test('three servers can have 5+4, but not 4+2', () => {
  const lacking = (erasure: string) => answerTo({ data: '100TB', servers: 3, erasure }).shortcomings;
  expect(lacking('5+4')).toEqual([]);
  expect(lacking('4+2')).toEqual(['3 servers in 1 rack cannot keep 4+2 fragments apart']);
});

test('the repair of a server reads k times what it has lost', () => {
  const slowNetwork = { network: '100MB/s', read: '1MB/s', write: '1MB/s' };
  const { failures } = answerTo({ data: '1PB', servers: 12, racks: 1, erasure: '8+3', ...slowNetwork });
  const { bytes = 0, seconds = 0 } = failures.find(({ level }) => level === 'server')?.repair ?? {};
  expect(seconds).toBeCloseTo(600 + (8 * bytes) / (11 * 50e6), 0);
});

test.each([
  ['its own server', { servers: 4, racks: 1 }, 1],
  ['its own rack', { servers: 12, racks: 4 }, 3],
  ['the whole site', { servers: 9, racks: 1 }, 9],
])('the fragments of a lost disk are restored by %s', (_, hardware, servers) => {
  const { failures } = answerTo({ data: '20TB', erasure: '5+3', 'disk-latency': '0ms', detection: '0s', ...hardware });
  const { bytes = 0, seconds = 0 } = failures.find(({ level }) => level === 'disk')?.repair ?? {};
  expect(seconds).toBeCloseTo(bytes / (servers * 100e6), 0);
});
