/** What the tests of sites and of fleets with real training steps share. */
import { dirname } from 'node:path/posix';
import { describeClient } from '../../../api/s3/stock-clients/support/presence.ts';
import type { SlowLink } from '../../../support/slow-link.ts';
import { type SavedFile, type Training, train } from './steps.ts';

/** Defines tests that need the files of the training. */
export async function describeTraining(suite: (training: Training) => void): Promise<void> {
  const training = await train();
  describeClient({ name: 'real training steps', debianPackage: 'python3-venv' }, training, suite);
}

/** Prints and returns what crosses the link in both directions during `transfer`, as a fraction of the files' size. */
export async function shareSent(link: SlowLink, files: readonly SavedFile[], transfer: () => Promise<unknown>) {
  const traffic = () => link.arrived.near + link.arrived.far;
  const before = traffic();
  await transfer();
  const share = (traffic() - before) / files.reduce((sum, { body }) => sum + body.length, 0);
  console.log(`${dirname(files[0]?.key ?? '')}: ${(100 * share).toFixed(2)} % crossed the link`);
  return share;
}
