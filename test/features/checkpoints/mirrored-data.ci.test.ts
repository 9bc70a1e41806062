/** A checkpoint names a revision that the hub has fetched from its upstream. */
import { expect, test } from 'vitest';
import { runCommand } from '../../support/run-command.ts';
import { startUpstream } from '../hub/mirror-setup.ts';
import { startMirror } from '../hub/mirror-site.ts';
import { lines } from '../hub/uploader.ts';

test('a mirrored commit needs no tag, and a pull brings it back after a prune', async () => {
  await using upstream = await startUpstream();
  await using site = await startMirror(upstream, { hubRefreshMs: 0 });
  const { uploader } = upstream;
  const attempt = (line: string) => runCommand([...line.split(' '), '--json', '--dir', site.directory]);
  const succeed = async (line: string) => {
    const { code, err, last } = await attempt(line);
    expect(code, `${line}: ${err}`).toBe(0);
    return last;
  };
  await uploader.create();
  const first = (await uploader.commit([lines.file('a', '1')])).body.commitOid;
  await succeed('hub pull team/model');
  await site.client().createBucket({ Bucket: 'runs' });
  await site.client().putObject({ Bucket: 'runs', Key: 'llama/1.pt', Body: 'weights' });
  const commit = 'checkpoint commit s3://runs/llama/1.pt --step 1 --data hf://team/model';
  const err = expect.stringContaining(`The branch is now at hf://team/model@${first}`);
  expect(await attempt(`${commit}@main`)).toMatchObject({ code: 2, err });
  expect(await succeed(`${commit}@${first}`)).toMatchObject({ data: [{ state: 'present' }] });

  await uploader.commit([lines.file('a', '2')]);
  await succeed('hub pull team/model');
  await succeed('hub prune team/model --keep 0 --yes');
  expect(await succeed('checkpoint latest s3://runs/llama/')).toMatchObject({ data: [{ state: 'missing' }] });
  await succeed(`hub pull team/model@${first}`);
  expect(await succeed('wait s3://runs/llama/1.pt')).toMatchObject({ data: [{ state: 'present' }] });
}, 60_000);
