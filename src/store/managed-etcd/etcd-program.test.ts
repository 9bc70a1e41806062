import { expect, test } from 'vitest';
import { checkEtcdVersion, isSafe, isSupported } from './etcd-program.ts';

test('releases that can lose acknowledged writes are refused', () => {
  const versions = ['3.3.27', '3.4.21', '3.4.22', '3.5.5', '3.5.6', '3.6.0'];
  expect(versions.filter(isSafe)).toEqual(['3.4.22', '3.5.6', '3.6.0']);
});

test('old releases, and those with stale reads, are not supported', () => {
  expect(['3.4.23', '3.5.16', '3.6.8', '3.6.9', '3.7.0'].filter(isSupported)).toEqual(['3.6.9', '3.7.0']);
});

test.each([
  ['3.4.22', '3.4.30'],
  ['3.5.16', '3.4.23'],
  ['3.6.1', '3.5.26'],
])('etcd %s can follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).not.toThrow());

test.each([
  ['3.4.23', '3.5.16'],
  ['3.6.1', '3.4.30'],
  ['3.6.1', '3.5.25'],
])('etcd %s cannot follow %s', (own, used) => expect(() => checkEtcdVersion(own, used)).toThrow(/Install etcd/));
