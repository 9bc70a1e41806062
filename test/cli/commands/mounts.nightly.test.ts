/** The commands with real FUSE file systems: s3fs as another client, and a target that ignores case. */
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { describeClient, findProgram, output } from '../../api/s3/stock-clients/support/presence.ts';
import { findS3fs, waitUntilMounted } from '../../api/s3/stock-clients/support/s3fs.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';
import { testKey } from '../../support/s3-api.ts';

const environment = { PATH: process.env.PATH, HOME: '/nonexistent' };
const s3fs = findS3fs();

async function mount(program: string, args: readonly string[], folder: string): Promise<AsyncDisposable> {
  await mkdir(folder, { recursive: true });
  await output(program, args, environment);
  await waitUntilMounted(folder);
  return { [Symbol.asyncDispose]: async () => void (await output('fusermount', ['-uz', folder], environment)) };
}

describeClient('s3fs', s3fs, ({ path }) => {
  async function mountBucket(box: CommandSandbox): Promise<AsyncDisposable> {
    await mkdir(box.path(), { recursive: true });
    await writeFile(box.path('key'), `${testKey.accessKeyId}:${testKey.secretAccessKey}`, { mode: 0o600 });
    const options = `passwd_file=${box.path('key')},url=${box.proxy.endpoint},use_path_request_style`;
    return mount(path, ['bucket', box.path('mount'), '-o', options], box.path('mount'));
  }

  test('no command takes a bucket and its mount for two places', async () => {
    await using box = await CommandSandbox.start();
    const objects = { 'a/v1/weights': 'one', 'a/v1/v1/weights': 'two' };
    await box.putObjects(objects);
    await using _ = await mountBucket(box);
    const cases = [
      ...['mv -r', 'cp -r', 'sync --delete'].flatMap((verb) =>
        ['a a', 'a/v1 a', 'a a/v1'].map((names) => ({ verb, names })),
      ),
      { verb: 'mv', names: 'a/v1/weights a/v1/weights' },
    ];
    for (const { verb, names } of cases) {
      const [file = '', key = ''] = names.split(' ');
      const ends = [box.path(`mount/home/${file}`), box.url(key)];
      for (const args of [ends, ends.toReversed()]) {
        const { code, err } = await box.run(...verb.split(' '), ...args);
        expect([code, err], `${verb} ${args.join(' ')}`).toEqual([2, expect.stringContaining('source and target')]);
      }
    }
    expect(await box.objects()).toMatchObject(objects);
    expect((await box.run('mv', '-r', box.path('mount/home/a/v1'), box.url('b'))).code).toBe(0);
    // FUSE deletes a file that was open a moment later, so a listing can still have it.
    await expect.poll(() => box.objects()).toMatchObject({ 'b/weights': 'one', 'b/v1/weights': 'two' });
  });

  test('sync and cp notice an edit through s3fs that keeps the size', async () => {
    await using box = await CommandSandbox.start();
    await box.writeFiles({ 'from/a': 'old' });
    await box.run('sync', box.path('from'), box.url());
    await using _ = await mountBucket(box);
    await writeFile(box.path('mount/home/a'), 'new', { flag: 'r+' });
    expect((await box.run('cp', box.url('a'), box.path('single'))).code).toBe(0);
    expect(await box.run('sync', box.url(), box.path('from'))).toMatchObject({ code: 0, last: { objects: 1 } });
    expect(await readFile(box.path('from/a'), 'utf8')).toBe('new');
  });
});

describeClient('rclone', 'missing' in s3fs ? s3fs : findProgram('rclone'), ({ path }) => {
  test('mv loses nothing through a mount of the bucket that delays its writes', async () => {
    await using box = await CommandSandbox.start();
    const objects = { 'q/a': 'the only copy' };
    await box.putObjects(objects);
    const key = `access_key_id=${testKey.accessKeyId},secret_access_key='${testKey.secretAccessKey}'`;
    const remote = `:s3,provider=Other,endpoint='${box.proxy.endpoint}',${key}:bucket/home`;
    const cache = ['--vfs-cache-mode', 'writes', '--vfs-write-back', '1h', '--cache-dir', box.path('cache')];
    await using _ = await mount(path, ['mount', '--daemon', ...cache, remote, box.path('mount')], box.path('mount'));
    const ends = [box.path('mount/q'), box.url('q')];
    for (const args of [ends, ends.toReversed()]) expect((await box.run('mv', '-r', ...args)).code).toBe(3);
    expect(await box.objects()).toEqual(objects);
  });

  test('a download keeps the old file if the mount reports a failure only when the new one is closed', async () => {
    await using box = await CommandSandbox.start();
    await box.writeFiles({ 'below/file': 'old' });
    await box.putObjects({ file: 'new'.repeat(20_000) });
    const args = ['--fsize=50000', path, 'mount', '--daemon', box.path('below'), box.path('mount')];
    await using _ = await mount('prlimit', args, box.path('mount'));
    expect((await box.run('cp', box.url('file'), box.path('mount/file'))).code).not.toBe(0);
    expect(await readFile(box.path('mount/file'), 'utf8')).toBe('old');
    expect(await readdir(box.path('mount'))).toEqual(['file']);
  });

  test('a file system that ignores case, like that of macOS, loses no object and no file', async () => {
    await using box = await CommandSandbox.start();
    await box.writeFiles({ 'below/synced/README': 'same' });
    await box.putObjects({ 'one/readme': 'same', 'two/A': 'upper', 'two/a': 'lower' });
    const cache = ['--vfs-cache-mode', 'writes', '--cache-dir', box.path('cache')];
    const args = ['mount', '--daemon', '--vfs-case-insensitive', ...cache, box.path('below'), box.path('mount')];
    await using _ = await mount(path, args, box.path('mount'));
    expect((await box.run('sync', box.url('one'), box.path('mount/synced'), '--delete')).code).toBe(0);
    expect(await readdir(box.path('mount/synced'))).toHaveLength(1);
    expect((await box.run('mv', '-r', box.url('two'), box.path('mount/moved'), '--parallel', '1')).code).toBe(3);
    expect(await readFile(box.path('mount/moved/A'), 'utf8')).toBe('upper');
    expect(await box.objects()).toMatchObject({ 'two/a': 'lower' });
  });
});
