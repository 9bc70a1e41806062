import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type RunningHdfs, startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { concatBytes, utf8 } from '../../base/bytes.ts';
import { systemClock } from '../../base/clock.ts';
import { seededRandom, systemRandom } from '../../base/random.ts';
import { openWebHdfs } from './open-webhdfs.ts';
import type { HdfsRange, WebHdfs, WebHdfsOptions } from './webhdfs.ts';

const missing = await whyNoHdfs();

describe.skipIf(missing !== undefined)(
  `the HDFS client${missing === undefined ? '' : ` (${missing})`}`,
  { timeout: 400_000 },
  () => {
    let hdfs: RunningHdfs;
    let client: WebHdfs;

    beforeAll(async () => {
      hdfs = await startHdfs();
      client = newClient();
    }, 400_000);
    afterAll(async () => {
      client?.close();
      await hdfs?.stop();
    });

    function newClient(more: Partial<WebHdfsOptions> = {}): WebHdfs {
      return openWebHdfs({ nameNodes: hdfs.nameNodes, user: 'ann', clock: systemClock, random: systemRandom, ...more });
    }

    async function read(path: string, range?: HdfsRange): Promise<Uint8Array> {
      return concatBytes(...(await Array.fromAsync(client.read(path, range))));
    }

    test('writes, reads and lists files with any name', async () => {
      const path = '/files/a b;%+é#?x&=1';
      await client.write(path, [utf8('hello'), utf8(' world')], { replication: 2, blockBytes: 2 ** 20 });
      expect(await read(path)).toEqual(utf8('hello world'));
      expect(await read(path, { from: 2, to: 4 })).toEqual(utf8('ll'));
      await client.write('/files/empty', new Uint8Array(0));
      expect(await read('/files/empty')).toEqual(new Uint8Array(0));
      const [entries] = await Array.fromAsync(client.list('/files'));
      expect(entries).toMatchObject([
        { name: 'a b;%+é#?x&=1', isDirectory: false, bytes: 11, replication: 2, owner: 'ann' },
        { name: 'empty', bytes: 0 },
      ]);
      expect(await client.summarize('/files')).toEqual({ bytes: 11, files: 2, directories: 1 });
    });

    test('keeps apart names that differ only in their Unicode form', async () => {
      const names = ['caf\u00e9', 'cafe\u0301'];
      for (const [at, name] of names.entries()) {
        await client.write(`/forms/${at}`, utf8(`file ${at}`));
        await client.rename(`/forms/${at}`, `/forms/${name}`);
      }
      for (const [at, name] of names.entries()) expect(await read(`/forms/${name}`)).toEqual(utf8(`file ${at}`));
    });

    test('makes the data nodes sync a file, although they are not configured to', async () => {
      await client.write('/synced', utf8('durable'));
      const url = `http://${hdfs.nameNodes[0]}/webhdfs/v1/synced?op=OPEN&user.name=ann`;
      const { origin } = new URL((await fetch(url, { redirect: 'manual' })).headers.get('location') ?? '');
      const countSyncs = async () => {
        const response = await fetch(`${origin}/jmx?qry=Hadoop:service=DataNode,name=DataNodeActivity*`);
        return ((await response.json()) as { beans: { FsyncCount: number }[] }).beans[0]?.FsyncCount;
      };
      await expect.poll(countSyncs, { timeout: 30_000, interval: 1000 }).toBeGreaterThan(0); // updated every 10 seconds
    });

    test('replaces files only on request', async () => {
      await client.write('/replaced', utf8('old'));
      await expect(client.write('/replaced', utf8('new'))).rejects.toMatchObject({ code: 'already_exists' });
      expect(await read('/replaced')).toEqual(utf8('old'));
      await client.write('/replaced', utf8('new'), { replace: true });
      expect(await read('/replaced')).toEqual(utf8('new'));
      await client.rename('/replaced', '/moved');
      expect([await client.stat('/replaced'), (await client.stat('/moved'))?.bytes]).toEqual([undefined, 3]);
    });

    test('lists a large directory in pages', async () => {
      const names = Array.from({ length: 1001 }, (_, at) => `d${String(at).padStart(4, '0')}`);
      for (let at = 0; at < names.length; at += 50) {
        await Promise.all(names.slice(at, at + 50).map((name) => client.makeDirectory(`/large/${name}`)));
      }
      const pages = await Array.fromAsync(client.list('/large'));
      expect(pages.map((page) => page.length)).toEqual([1000, 1]);
      expect(pages.flat().map(({ name }) => name)).toEqual(names);
      await expect(client.delete('/large')).rejects.toMatchObject({ code: 'not_empty' });
      await client.delete('/large', { recursive: true });
      expect(await client.stat('/large')).toBeUndefined();
      await client.delete('/large');
    });

    test.each([
      ['not_found', () => read('/missing')],
      ['not_found', () => Array.fromAsync(client.list('/missing'))],
      ['not_found', () => client.rename('/missing', '/other')],
      ['request.invalid', () => client.write('/x', new Uint8Array(1), { blockBytes: 1000 })],
      ['request.invalid', () => client.stat('relative')],
      ['request.aborted', () => client.stat('/', { signal: AbortSignal.abort() })],
    ])('rejects with %s', async (code, call) => {
      await expect(call()).rejects.toMatchObject({ code });
    });

    test('explains what is wrong with the address', async () => {
      const limits = { maxAttempts: 2, firstPauseMs: 1 };
      const nobody = newClient({ nameNodes: ['127.0.0.1:9'], limits });
      await expect(nobody.stat('/')).rejects.toMatchObject({ code: 'not_serving' });
      const standby = newClient({ nameNodes: hdfs.nameNodes.slice(1), limits });
      await expect(standby.stat('/')).rejects.toThrow('StandbyException');
      for (const each of [nobody, standby]) each.close();
      await expect(nobody.stat('/')).rejects.toMatchObject({ code: 'closed' });
    });

    test('continues when a data node is killed, and the active name node', async () => {
      const data = seededRandom(1).bytes(30_000_000);
      const first = client.write('/before', data);
      await hdfs.killDataNode(0);
      await first;
      const reader = client.read('/before')[Symbol.asyncIterator]();
      const pieces = [(await reader.next()).value];
      const failover = hdfs.failOver();
      const writes = Array.from({ length: 10 }, (_, at) => client.write(`/during/${at}`, data.subarray(0, 1000 * at)));
      await Promise.all([failover, ...writes]);
      for (let next = await reader.next(); next.done !== true; next = await reader.next()) pieces.push(next.value);
      expect(Buffer.compare(concatBytes(...pieces), data)).toBe(0);
      for (let at = 0; at < 10; at++) expect(await read(`/during/${at}`)).toEqual(data.subarray(0, 1000 * at));
      expect(await client.summarize('/during')).toMatchObject({ files: 10 });
    });
  },
);
