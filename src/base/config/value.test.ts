import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { catalogUrl, domain } from '../../contracts/options/values.ts';
import { KiB } from '../units.ts';
import {
  address,
  anyText,
  bytes,
  duration,
  integer,
  list,
  oneOf,
  path,
  readValue,
  switchValue,
  type ValueType,
} from './value.ts';

describe('values', () => {
  const rows: [string, ValueType<unknown>, string, unknown][] = [
    ['path', path, './x', './x'],
    ['path', path, '', undefined],
    ['switch', switchValue, 'true', true],
    ['switch', switchValue, '0', false],
    ['switch', switchValue, 'maybe', undefined],
    ['switch', switchValue, 'toString', undefined],
    ['address', address, 'localhost:9000', { host: 'localhost', port: 9000 }],
    ['address', address, '[::1]:0', { host: '::1', port: 0 }],
    ['address', address, '9000', undefined],
    ['address', address, 'x:65536', undefined],
    ['address', address, '::1:80', undefined],
    ['integer', integer(1, 5), '5', 5],
    ['integer', integer(1, 5), '6', undefined],
    ['integer', integer(1, 5), '1.5', undefined],
    ['integer', integer(1, 5), '', undefined],
    ['bytes', bytes(0, KiB ** 2), '1.5KiB', 1536],
    ['bytes', bytes(0, KiB ** 2), '1MiB', KiB ** 2],
    ['bytes', bytes(0, KiB ** 2), '2MiB', undefined],
    ['bytes', bytes(0, KiB ** 2), '100', undefined],
    ['bytes', bytes(0, KiB ** 2), '1MB', 1_000_000],
    ['duration', duration(0, 86_400_000), '10min', 600_000],
    ['duration', duration(0, 86_400_000), '1d', 86_400_000],
    ['duration', duration(0, 86_400_000), '1constructor', undefined],
    ['domain', domain, 'eu/a/r1/n1/sda', 'eu/a/r1/n1/sda'],
    ['domain', domain, 'eu/a/r1/n1', undefined],
    ['domain', domain, 'eu//r1/n1/sda', undefined],
    ['choice', oneOf('a', 'b'), 'b', 'b'],
    ['choice', oneOf('a', 'b'), 'c', undefined],
    ['text', anyText('METRIC'), 'x<=1', 'x<=1'],
    ['text', anyText('METRIC'), '', undefined],
    ...[
      'postgresql://localhost',
      'postgres://copyset:a%2Fb@db1:5432,[::1]:5432/copyset?sslmode=verify-full&sslrootcert=/a@b',
      'postgres://copyset:p@ss@db1/copyset',
      'etcd://copyset:a?b@host1:2379,host2/copyset?ca=/etc/ca.pem',
    ].map((url) => ['catalog', catalogUrl, url, url] as [string, ValueType<unknown>, string, unknown]),
    ['catalog', catalogUrl, 'postgres', undefined],
    ['catalog', catalogUrl, 'mysql://db1/copyset', undefined],
    ['list', list(oneOf('a', 'b')), 'b,a', ['b', 'a']],
    ['list', list(oneOf('a', 'b')), '', []],
    ['list', list(oneOf('a', 'b')), 'a,,b', undefined],
  ];
  test.each(rows)('%s: %o reads %j as %j', (_, type, text, expected) => {
    expect(type.read(text)).toEqual(expected);
  });

  test('printed sizes and durations can be read again', async () => {
    await fc.assert(
      fc.property(fc.nat({ max: 2 ** 40 }), (value) => {
        expect(bytes(0, 2 ** 40).read(bytes(0, 0).print(value))).toBe(value);
        expect(duration(0, 2 ** 40).read(duration(0, 0).print(value))).toBe(value);
      }),
    );
  });

  test('the error for an invalid value names its source and the expected form', () => {
    expect(() => readValue(address, 'x', '--listen')).toThrow('--listen is "x"; expected HOST:PORT');
    for (const password of ['se/cret', '12/secret', 'se?cret', 'se#cret']) {
      const url = `postgres://copyset:${password}@db1/copyset`;
      expect(() => readValue(catalogUrl, url, '--catalog'), password).toThrow(
        /^--catalog is "postgres:\/\/…@db1\/copyset"; .* write \/ as %2F/,
      );
    }
    expect(() => readValue(switchValue, 'x', 'copyset.yaml:3')).toThrow(
      'copyset.yaml:3 is "x"; expected true or false',
    );
  });
});
