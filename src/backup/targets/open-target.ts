/** Selects the driver for the URL of a repository. */
import { resolve } from 'node:path';
import { CopysetError } from '../../base/errors.ts';
import { openOsDisk } from '../../disk/os/os-disk.ts';
import type { Target } from '../target.ts';
import { directoryTarget } from './directory.ts';

/** Opens a path. The call changes nothing in the target, and does not check that it can be reached. */
export async function openTarget(url: string): Promise<Target> {
  if (!/^[a-z][a-z0-9+]*:\/\//.test(url)) return directoryTarget(openOsDisk(resolve(url)));
  throw new CopysetError('request.invalid', 'A backup target must be a directory');
}
