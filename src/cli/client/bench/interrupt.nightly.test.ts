import { expect, test } from 'vitest';
import { CommandSandbox } from '../../../../test/support/command-sandbox.ts';
import { CopysetProgram } from '../../../../test/support/dev-process.ts';

test('Ctrl-C during an upload leaves nothing', async () => {
  await using box = await CommandSandbox.start();
  const under = ['env', ...Object.entries(box.environment).map(([name, value]) => `${name}=${value}`)];
  const program = new CopysetProgram(['bench', box.url(), '--checkpoint-bytes', '1MiB', '--parallel', '2'], { under });
  let interrupting: Promise<void> | undefined;
  const interrupt = async () => {
    program.signal('SIGINT');
    await Promise.race([program.ended, expect.poll(() => program.err, { timeout: 60_000 }).toContain('cleaning up')]);
  };
  box.proxy.before = ({ target }) => {
    if (target.includes('partNumber=')) interrupting ??= interrupt();
    return interrupting;
  };
  expect(await program.ended, program.err).toBe(3);
  expect(program.out).toBe('');
  expect(await box.objects()).toEqual({});
  expect((await Array.fromAsync(box.client.listUploads('bucket'))).flat()).toEqual([]);
});
