import { expect, test } from 'vitest';
import { engineCopiesOf, shareEngine } from './volume-location.ts';

test('the URL of a volume says how many copies its storage engine keeps', () => {
  expect(engineCopiesOf('/disks/a?copies=3'), 'a directory has no parameters').toBe(1);
  expect(engineCopiesOf('s3://bucket/v1?endpoint=http://ceph:7480')).toBe(1);
  expect(engineCopiesOf('s3://bucket/v1?endpoint=http://ceph:7480&copies=3')).toBe(3);
  expect(engineCopiesOf('hdfs://nn1:9870,nn2:9870/v1')).toBe(3);
  expect(engineCopiesOf('hdfs://nn1:9870,nn2:9870/v1?replication=2')).toBe(2);
  for (const wrong of ['0', '1.5', 'three', '', '11'])
    expect(() => engineCopiesOf(`s3://bucket/v1?copies=${wrong}`), wrong).toThrow('from 1 to 10');
});

test('volumes share an engine if they have a server in common', () => {
  expect(shareEngine('hdfs://nn1:9870/v1', 'hdfs://nn2:9870,nn1:9870/v2?user=ann')).toBe(true);
  expect(shareEngine('hdfs://nn1:9870/v1', 'hdfs://nn2:9870/v1')).toBe(false);
  expect(shareEngine('s3://a/v1?endpoint=http://ceph:7480', 's3://b/v2?copies=3&endpoint=http://ceph:7480')).toBe(true);
  expect(shareEngine('s3://a/v1?endpoint=http://ceph1:7480', 's3://a/v1?endpoint=http://ceph2:7480')).toBe(false);
  expect(shareEngine('s3://a/v1?endpoint=http://ceph', 's3://a/v2?endpoint=http://Ceph:80/')).toBe(true);
  expect(shareEngine('s3://a/v1', 's3://b/v1')).toBe(true);
  expect(shareEngine('/disks/a', '/disks/b')).toBe(false);
});
