/** Ways in which a command could destroy data or leave some out without saying so. */
import { chmod, mkdir, rename, rm, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CommandSandbox, keyKinds } from '../../../../test/support/command-sandbox.ts';
import { runWithText } from '../../../../test/support/run-command.ts';

describe.each(keyKinds)('with %s', (key) => {
  let box: CommandSandbox;

  beforeEach(async () => {
    box = await CommandSandbox.start(key);
  });

  afterEach(() => box[Symbol.asyncDispose]());

  test.each(['mv -r', 'cp -r', 'sync', 'sync --delete', 'import --overwrite', 'export --overwrite'])(
    '%s refuses a source and a target that overlap',
    async (command) => {
      const objects = { 'a/v1/weights': 'one', 'a/v1/v1/weights': 'two' };
      await box.putObjects(objects);
      const side = command.startsWith('import') ? 'from' : 'to';
      const otherAddress = `http://127.0.0.1:${box.api.server.address.port}`;
      const ends = [`--${side}-endpoint`, otherAddress, `--${side}-credentials`, await box.credentialsFile()];
      for (const prefixes of ['a/v1 a', 'a a/v1', 'a/v1/ a/v1']) {
        const urls = prefixes.split(' ').map((prefix) => box.url(prefix));
        const { code, err } = await box.run(...command.split(' '), ...urls, ...(command.includes('port') ? ends : []));
        expect([code, err]).toEqual([2, expect.stringContaining('source and target')]);
      }
      expect(await box.objects()).toEqual(objects);
    },
  );

  test('a link that leads nowhere is an error, after which sync deletes nothing', async () => {
    await box.writeFiles({ 'from/old': 'old', blob: 'weights' });
    await symlink('../blob', box.path('from/link'));
    const sync = (...more: string[]) => box.run('sync', box.path('from'), box.url('tree'), '--delete', ...more);
    await sync();
    for (const name of ['blob', 'from/old']) await rm(box.path(name));
    await box.writeFiles({ 'from/new': 'new' });
    expect(await sync('--dry-run')).toMatchObject({ code: 3, last: { failed: 1, deleted: 0 } });
    expect(await sync()).toMatchObject({ code: 3, err: expect.stringContaining('Nothing was deleted') as unknown });
    expect(await box.objects()).toEqual({ 'tree/link': 'weights', 'tree/new': 'new', 'tree/old': 'old' });
    expect(await sync('--exclude', 'link')).toMatchObject({ code: 0, last: { deleted: 1 } });
  });

  test('sync deletes no objects for what it skipped, and no markers of directories that exist', async () => {
    const unfinished = 'a.0123456789abcdef.part';
    await box.writeFiles({ 'elsewhere/a': 'a', [`from/${unfinished}`]: 'b', 'from/real/c': 'c' });
    await symlink('../elsewhere', box.path('from/linked'));
    const objects = { 'tree/': '', 'tree/linked/a': 'a', [`tree/${unfinished}`]: 'b', 'tree/real/': '' };
    await box.putObjects({ ...objects, 'tree/gone/': '' });
    expect((await box.run('sync', box.path('from'), box.url('tree'), '--delete')).code).toBe(0);
    expect(await box.objects()).toEqual({ ...objects, 'tree/real/c': 'c' });
  });

  test('sync --delete spares what a pattern with the full path excludes', async () => {
    await box.writeFiles({ 'from/a': 'a', 'to/keep/b': 'b' });
    await box.putObjects({ 'tree/keep/c': 'c' });
    const up = await box.run(
      'sync',
      box.path('from'),
      box.url('tree'),
      '--delete',
      '--exclude',
      box.path('from/keep/*'),
    );
    const down = await box.run('sync', box.url('tree'), box.path('to'), '--delete', '--exclude', box.path('to/keep/*'));
    expect([up.code, down.code, await box.objects()]).toEqual([0, 0, { 'tree/a': 'a', 'tree/keep/c': 'c' }]);
    expect(await box.files()).toEqual({ 'from/a': 'a', 'to/a': 'a', 'to/keep/b': 'b' });
  });

  test('sync --delete can be repeated if it excludes a folder with the name of its target', async () => {
    await box.putObjects({ 'tree/a': 'a', 'tree/data/big': 'big' });
    const sync = () => box.run('sync', box.url('tree'), box.path('data'), '--delete', '--exclude', 'data/*');
    expect([(await sync()).code, (await sync()).code, await box.files()]).toEqual([0, 0, { 'data/a': 'a' }]);
  });

  test('sync --delete spares all objects of an old empty directory, and deletes the others', async () => {
    await box.writeFiles({ 'from/a': 'a' });
    await box.putObjects({ 'tree/old': 'old', 'tree/out/1': '1', 'tree/outer': 'old' });
    await mkdir(box.path('from/out'));
    await utimes(box.path('from/out'), new Date(), new Date());
    // Only the second object is newer than the directory, even if the listing has whole seconds.
    await setTimeout(1100);
    await box.putObjects({ 'tree/out/2': '2' });
    const result = await box.run('sync', box.path('from'), box.url('tree'), '--delete');
    expect(result).toMatchObject({ code: 3, last: { failed: 1, deleted: 2 } });
    expect(await box.objects()).toEqual({ 'tree/a': 'a', 'tree/out/1': '1', 'tree/out/2': '2' });
  });

  test('sync --delete spares an empty mount point in the source, but not an emptied directory', async () => {
    await box.writeFiles({ 'mnt/disk1/a': 'a', 'mnt/more/disk2/deep/b': 'b', 'mnt/logs/c': 'c' });
    const sync = () => box.run('sync', box.path('mnt'), box.url('tree'), '--delete');
    await sync();
    const empty = async (directory: string, name: string, seconds: number) => {
      await rm(box.path(`${directory}/${name}`), { recursive: true });
      await utimes(box.path(directory), seconds, seconds);
    };
    await empty('mnt/logs', 'c', Date.now() / 1000 + 1);
    expect(await sync()).toMatchObject({ code: 0, last: { deleted: 1 } });
    // Without its disk, a mount point shows the time at which it was created.
    await empty('mnt/more/disk2', 'deep', 1000);
    const { code, lines } = await sync();
    expect([code, JSON.stringify(lines)]).toEqual([3, expect.stringContaining('Check that its disk is mounted')]);
    expect(await box.objects()).toHaveProperty(['tree/more/disk2/deep/b']);
    await rm(box.path('mnt/more/disk2'), { recursive: true });
    expect(await sync()).toMatchObject({ code: 0, last: { deleted: 1 } });
  });

  test('a variable that nothing has expanded does not become the target of a move', async () => {
    await box.putObjects({ 'tree/a': 'a' });
    for (const args of [
      ['-r', box.url('tree'), box.path('$HOME')],
      [box.url('tree/a'), box.path('$HOME/a')],
      [box.url('tree/a'), `${box.path('$HOME')}/`],
    ])
      expect((await box.run('mv', ...args)).err).toContain('does not expand variables');
    await box.writeFiles({ '$OWN/b': 'b' });
    expect((await box.run('mv', box.url('tree/a'), box.path('$OWN/~a'))).code).toBe(0);
  });

  test('sync --delete refuses a source without files', async () => {
    await mkdir(box.path('mount/lost+found'), { recursive: true });
    await box.writeFiles({ 'to/a': 'a' });
    await box.putObjects({ 'tree/a': 'a', 'marked/': '' });
    for (const from of [box.path('mount'), box.url('marked')]) {
      const { code, err } = await box.run('sync', '--delete', from, box.url('tree'));
      expect([code, err]).toEqual([2, expect.stringContaining('has no files')]);
    }
    expect((await box.run('sync', '--delete', box.url('marked'), box.path('to'))).code).toBe(2);
    expect({ ...(await box.files()), ...(await box.objects()) }).toMatchObject({ 'tree/a': 'a', 'to/a': 'a' });
    expect((await box.run('sync', '--delete', box.path('mount'), box.url('new'))).code).toBe(0);
    expect((await box.run('sync', '--delete', '--force', box.path('mount'), box.url('tree'))).code).toBe(0);
    expect(await box.objects()).not.toHaveProperty(['tree/a']);
  });

  test('a name that is not UTF-8 is reported, and the other files are copied', async () => {
    await box.writeFiles({ 'from/a': 'a', 'from/\uFFFD': 'a valid name', 'from/z': 'z' });
    const latin1 = (name: string) => Buffer.from(box.path(name), 'latin1');
    await writeFile(latin1('from/café'), 'file');
    await mkdir(latin1('from/thé'));
    const { code, last, lines } = await box.run('mv', '-r', box.path('from'), box.url('tree'));
    expect([code, last, JSON.stringify(lines)]).toMatchObject([3, { failed: 2 }, expect.stringContaining('UTF-8')]);
    expect(Object.keys(await box.objects())).toEqual(['tree/a', 'tree/z', 'tree/\uFFFD']);
  });

  test.each(['cp -r', 'sync --delete'])('%s continues after objects that it cannot read', async (command) => {
    await box.putObjects({ 'tree/a': 'a', 'tree/broken': 'broken', 'tree/secret': 'secret', 'tree/z': 'z' });
    await box.writeFiles({ 'to/extra': 'extra' });
    box.proxy.decide = ({ method, target }) =>
      target.endsWith('secret') ? 'deny' : method === 'GET' && target.endsWith('broken') ? 'fail' : undefined;
    const result = await box.run(...command.split(' '), box.url('tree'), box.path('to'), '--parallel', '1');
    expect(result).toMatchObject({ code: 3, last: { failed: 2 } });
    expect(await box.files()).toMatchObject({ 'to/a': 'a', 'to/extra': 'extra', 'to/z': 'z' });
  });

  test('mv copies the links to a file, although it moves that file first', async () => {
    await box.writeFiles({ 'cache/blobs/1': 'weights', 'cache/snapshot/config': '{}' });
    await symlink('../blobs/1', box.path('cache/snapshot/model'));
    await symlink('model', box.path('cache/snapshot/same'));
    const move = () => box.run('mv', '-r', box.path('cache'), box.url('tree'), '--parallel', '1');
    box.proxy.next(1, 'deny', ({ method, target }) => method === 'PUT' && target.endsWith('same'));
    expect((await move()).code).toBe(3);
    expect((await move()).code).toBe(0);
    expect(await box.objects()).toMatchObject({ 'tree/snapshot/model': 'weights', 'tree/snapshot/same': 'weights' });
    expect(await box.files()).toEqual({});
  });

  test.each(['path', 'url'] as const)('mv to a %s keeps an object that was replaced after its copy', async (kind) => {
    await box.putObjects({ a: 'old' });
    box.proxy.before = ({ method }) => (method === 'DELETE' ? box.putObjects({ a: 'new' }) : undefined);
    expect((await box.run('mv', box.url('a'), box[kind]('b'))).code).toBe(3);
    expect({ ...(await box.files()), ...(await box.objects()) }).toEqual({ a: 'new', b: 'old' });
  });

  test('mv to a folder without its slash needs --force, because the next one would replace the file', async () => {
    await box.putObjects({ 'logs/old': 'old', b: 'b' });
    await box.writeFiles({ a: 'a' });
    for (const from of [box.path('a'), box.url('b')])
      expect(await box.run('mv', from, box.url('logs'))).toMatchObject({
        code: 2,
        err: expect.stringContaining('Add the slash'),
      });
    expect((await box.run('mv', box.path('a'), box.url('logs/'))).code).toBe(0);
    expect((await box.run('mv', box.url('b'), box.url('logs'), '--force')).code).toBe(0);
    expect(await box.objects()).toEqual({ logs: 'b', 'logs/a': 'a', 'logs/old': 'old' });
  });

  test('mv onto itself loses nothing', async () => {
    await box.putObjects({ 'tree/a': 'only copy' });
    for (const to of ['tree/a', 'tree/']) expect((await box.run('mv', box.url('tree/a'), box.url(to))).code).toBe(2);
    expect(await box.objects()).toEqual({ 'tree/a': 'only copy' });
  });

  test('mv keeps a file that changed while it waited for the rest of its folder', async () => {
    await box.writeFiles({ 'from/a': 'old', 'from/_SUCCESS': '' });
    box.proxy.before = ({ target }) =>
      target.includes('_SUCCESS') ? box.writeFiles({ 'from/a': 'newer' }) : undefined;
    expect((await box.run('mv', '-r', box.path('from'), box.url('to'))).code).toBe(3);
    expect(await box.files()).toEqual({ 'from/a': 'newer' });
  });

  test.each(['COPYSET_DRY_RUN', 'COPYSET_EXCLUDE'])('sync --delete changes nothing while %s is set', async (name) => {
    await box.writeFiles({ 'from/a': 'a' });
    await box.putObjects({ 'to/true': 'extra' });
    const args = ['sync', '--delete', box.path('from'), box.url('to')];
    const { code, err } = await runWithText(args, { ...box.environment, [name]: 'true' });
    expect([code, err]).toEqual([2, expect.stringContaining(`does not read ${name}`)]);
    expect(await box.objects()).toEqual({ 'to/true': 'extra' });
  });

  test('mv keeps a file that was replaced during its upload', async () => {
    await box.writeFiles({ a: 'old', next: 'new' });
    box.proxy.before = ({ method }) => (method === 'PUT' ? rename(box.path('next'), box.path('a')) : undefined);
    expect((await box.run('mv', box.path('a'), box.url('b'))).code).toBe(3);
    expect([await box.files(), await box.objects()]).toEqual([{ a: 'new' }, { b: 'old' }]);
  });

  test.each([
    ['a large file that is changed during its upload does not replace the object', 300_000, 'intact'],
    ['a small one is reported too, and its object is the file as it was read', 100, 'x'.repeat(100)],
  ])('%s', async (_, bytes, stored) => {
    await box.putObjects({ b: 'intact' });
    await box.writeFiles({ a: 'x'.repeat(bytes) });
    box.proxy.next(1, 'throttle', ({ method }) => method === 'PUT'); // the second attempt reads the changed file
    box.proxy.before = ({ method }) => (method === 'PUT' ? writeFile(box.path('a'), 'y', { flag: 'r+' }) : undefined);
    const { code, err } = await box.run('cp', box.path('a'), box.url('b'));
    expect([code, err]).toEqual([3, expect.stringContaining('changed during the upload')]);
    expect((await box.objects()).b).toBe(stored);
  });

  test('links in the target do not make two objects share one file', async () => {
    await box.putObjects({ 'tree/alias/a': 'one', 'tree/real/a': 'two' });
    await mkdir(box.path('to/real'), { recursive: true });
    await symlink('real', box.path('to/alias'));
    expect((await box.run('mv', '-r', box.url('tree'), box.path('to'))).code).toBe(3);
    expect([await box.files(), await box.objects()]).toEqual([{ 'to/real/a': 'two' }, { 'tree/alias/a': 'one' }]);
  });

  test('sync does not rely on a link in the target whose file it deletes', async () => {
    await box.putObjects({ 'tree/model': 'weights' });
    await box.writeFiles({ 'to/blob': 'weights' });
    await symlink('blob', box.path('to/model'));
    expect((await box.run('sync', box.url('tree'), box.path('to'), '--delete')).code).toBe(0);
    expect(await box.files()).toEqual({ 'to/model': 'weights' });
  });

  test('neither mv nor sync deletes the files of a store', async () => {
    const store = { 'here/data/store.json': '{}', 'here/data/lock': '', 'here/data/volumes/v1/segment': 'blocks' };
    await box.writeFiles({ ...store, 'here/a': 'a' });
    expect((await box.run('mv', '-r', box.path('here'), box.url('tree'))).code).toBe(3);
    await box.writeFiles({ 'here/b': 'extra' });
    expect((await box.run('sync', box.url('tree'), box.path('here'), '--delete')).code).toBe(3);
    expect(await box.files()).toEqual({ ...store, 'here/a': 'a', 'here/b': 'extra' });
  });

  test.each([
    'sync --delete s3:tree volume/segments',
    'sync --delete s3:tree link',
    'cp s3:tree/a volume/segments/1',
    'mv -r volume/segments s3:moved',
    'mv link/1 s3:moved',
  ])('%s does not touch the files deep in a volume', async (line) => {
    const volume = { 'volume/identity.json': '{}', 'volume/lock': '', 'volume/segments/1': 'blocks' };
    await box.writeFiles(volume);
    await box.putObjects({ 'tree/a': 'a' });
    await symlink('volume/segments', box.path('link'));
    const words = line.split(' ');
    const ends = words.slice(-2).map((word) => (word.startsWith('s3:') ? box.url(word.slice(3)) : box.path(word)));
    const { code, err } = await box.run(...words.slice(0, -2), ...ends);
    expect([code, err]).toEqual([2, expect.stringContaining('holds the data of a Copyset store')]);
    expect(await box.files()).toEqual(volume);
  });

  test('mv keeps a file whose upload was aborted, although an older object looks the same', async () => {
    await box.writeFiles({ large: 'x'.repeat(6 * 2 ** 20) });
    const args = [box.path('large'), box.url('large'), '--part-bytes', '5MiB'];
    await box.run('cp', ...args);
    box.proxy.before = ({ method, target }) => {
      const uploadId = new URL(target, 'http://host').searchParams.get('uploadId');
      return method === 'POST' && uploadId ? box.client.abortUpload({ ...box.object('large'), uploadId }) : undefined;
    };
    expect((await box.run('mv', ...args)).code).toBe(3);
    expect(Object.keys(await box.files())).toEqual(['large']);
  });

  test.each([0o600, 0o750])('a download keeps the permissions of the file that it replaces (%d)', async (mode) => {
    await box.putObjects({ a: 'new' });
    await box.writeFiles({ a: 'old' });
    await chmod(box.path('a'), mode);
    await box.run('cp', box.url('a'), box.path('a'));
    expect([await box.files(), (await stat(box.path('a'))).mode & 0o777]).toEqual([{ a: 'new' }, mode]);
  });

  test('sync --delete replaces a file by a directory and back, unless what is in the way must stay', async () => {
    const before = { 'to/a': 'file', 'to/b/deep/c.tmp': 'in a directory', 'to/extra': 'extra' };
    await box.writeFiles(before);
    await box.putObjects({ 'tree/a/1': 'one', 'tree/a/2': 'two', 'tree/b': 'three' });
    const sync = (...more: string[]) => box.run('sync', box.url('tree'), box.path('to'), '--delete', ...more);
    expect(await sync('--exclude', '*.tmp')).toMatchObject({ code: 3, last: { deleted: 0 } });
    expect(await sync('--dry-run')).toMatchObject({ code: 0, last: { objects: 3, deleted: 3 } });
    expect(await box.files()).toEqual(before);
    expect((await sync()).code).toBe(0);
    expect(await box.files()).toEqual({ 'to/a/1': 'one', 'to/a/2': 'two', 'to/b': 'three' });
  });

  test('a download does not replace a device', async () => {
    await box.putObjects({ a: 'a' });
    await box.writeFiles({ other: '' });
    await symlink('/dev/null', box.path('null'));
    expect((await box.run('mv', box.url('a'), box.path('null'))).code).toBe(2);
    expect(await box.objects()).toEqual({ a: 'a' });
  });

  test('no command sends the control characters of a name to the terminal', async () => {
    const hostile = 'a\x1b]0;title\x07\x9b2J\u202e\nforged';
    await box.putObjects({ [`tree/${hostile}`]: 'x', [`tree/${hostile}/../b`]: 'x' });
    await box.writeFiles({ [`to/${hostile}.extra`]: 'x' });
    const [tree, to] = [box.url('tree/'), box.path('to')];
    const commands = [
      ['ls', tree],
      ['ls', '-r', tree, '--json'],
      ['du', tree + hostile],
      ['cp', '-r', tree, to, '--dry-run'],
      ['sync', tree, to, '--delete', '--exclude', '*/b'],
      ['cat', `${tree}${hostile}.missing`],
      ['rm', tree + hostile],
    ];
    for (const args of commands) {
      const { out, err } = await runWithText(args, box.environment);
      const shown = (out + err).replaceAll('\r\x1b[K', '');
      expect(shown, args[0]).toContain('\\u009b2J');
      expect(shown.replaceAll('\n', ''), args[0]).not.toMatch(/[\p{Cc}\u202e]/u);
      if (args[0] === 'ls') expect(shown).not.toMatch(/^forged/m);
    }
  });
});
