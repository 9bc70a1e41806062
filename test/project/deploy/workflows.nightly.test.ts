/** The workflows cannot run outside GitHub, so actionlint checks them, and ShellCheck checks their scripts. */
import { test } from 'vitest';
import { shell } from '../../../deploy/release/programs.ts';
import { root } from '../../../tools/process.ts';
import { describeClient } from '../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from './conda.ts';

const programs = await programsOf('actionlint', ['actionlint=1.7', 'shellcheck=0.11']);

describeClient('actionlint', programs, ({ bin }) => {
  test('accepts the workflows', async () => {
    await shell(root, 'PATH="$1:$PATH" actionlint .github/workflows/*.yaml', bin);
  });
});
