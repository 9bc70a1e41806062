import { expect, test } from 'vitest';
import { hasPassword, withoutPasswords } from './without-passwords.ts';

test.each([
  'postgres://ann:hunter2@db:5432/copyset',
  'hdfs://ann:hunter2/a@b@host:9870/volume',
  's3://bucket/a?endpoint=https://ann:hunter2@host&copies=2',
  'hdfs://host:9870/volume?user=ann&delegation=hunter2',
])('the password in %s is found and removed', (url) => {
  expect(hasPassword(url)).toBe(true);
  expect(withoutPasswords(`cannot open ${url}: refused`)).toMatch(/^cannot open \w+:\/\/(?!.*hunter2).* refused$/);
});

test.each([
  '/mnt/a:b@c',
  'hdfs://one:9870,two:9870/user/ann@example.com?user=ann@EXAMPLE.COM&token-file=/etc/token',
  's3://bucket/ann@example.com?endpoint=http://[::1]:9000&credentials=/etc/secret',
])('%s has no password', (url) => expect(hasPassword(url)).toBe(false));
