/** MinIO's `mc` is not in any package repository, so this test builds it. The first build takes minutes. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type DevProcess, startDev } from '../../../support/dev-process.ts';
import { findGo } from './support/minio-go.ts';
import { output } from './support/presence.ts';

const version = 'v0.0.0-20250313080218-cf909e1063a9';
const go = findGo();
const reason = 'missing' in go && go.missing;

describe.skipIf(reason !== false)(reason === false ? 'mc' : `mc, skipped: ${reason}`, () => {
  let folder: string;
  let dev: DevProcess;
  let mc: (...args: readonly string[]) => Promise<string>;

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-mc-'));
    const build = { ...process.env, GOBIN: folder, GOFLAGS: '-mod=mod' };
    await output('path' in go ? go.path : '', ['install', `github.com/minio/mc@${version}`], build);
    dev = await startDev(join(folder, 'store'));
    const { accessKeyId, secretAccessKey, endpoint } = dev.ready;
    const environment = {
      PATH: process.env.PATH,
      HOME: folder,
      MC_HOST_c: endpoint.replace('://', `://${accessKeyId}:${secretAccessKey}@`),
    };
    mc = (...args) => output(join(folder, 'mc'), ['--config-dir', join(folder, 'config'), ...args], environment);
    await mc('mb', 'c/bucket');
  }, 1_200_000);

  afterAll(async () => {
    await dev?.end();
    await rm(folder, { recursive: true, force: true });
  });

  test('cp --checksum uploads and stores each kind of checksum', async () => {
    const file = join(folder, 'file');
    await writeFile(file, Buffer.alloc(20_000_000, 'content'));
    for (const checksum of ['CRC64NVME', 'CRC32', 'CRC32C', 'SHA1', 'SHA256']) {
      await mc('cp', '--checksum', checksum, file, `c/bucket/${checksum}`);
      expect(await mc('stat', `c/bucket/${checksum}`)).toContain(checksum);
    }
  });

  test('mirror copies a folder there and back', async () => {
    const source = join(folder, 'source');
    await mkdir(source);
    const files = { 'a b': 'one', 'ü+%.txt': 'two', empty: '' };
    for (const [name, content] of Object.entries(files)) await writeFile(join(source, name), content);
    await mc('mirror', source, 'c/bucket/mirrored');
    await mc('mirror', 'c/bucket/mirrored', join(folder, 'back'));
    for (const [name, content] of Object.entries(files)) {
      expect(await readFile(join(folder, 'back', name), 'utf8')).toBe(content);
    }
    expect(await mc('diff', source, join(folder, 'back'))).toBe('');
  });

  test.each([
    ['admin info c', '`copyset status`'],
    ['watch c/bucket', 'webhook'],
    ['event add c/bucket arn:minio:sqs::hook:webhook', '--event put,delete'],
  ])('%s says what to use instead', async (line, replacement) => {
    expect(await mc('--json', ...line.split(' ')).catch(String)).toContain(replacement);
  });

  test('tags, versions, public access and removal', async () => {
    await mc('tag', 'set', 'c/bucket/CRC32', 'stage=final');
    expect(await mc('tag', 'list', 'c/bucket/CRC32')).toContain('final');
    await mc('version', 'enable', 'c/bucket');
    await mc('anonymous', 'set', 'download', 'c/bucket');
    expect((await fetch(`${dev.ready.endpoint}/bucket/CRC32`)).status).toBe(200);
    await mc('rb', '--force', 'c/bucket');
    expect(await mc('ls', 'c')).toBe('');
  });
});
