/**
 * Gives tests the files of a release. `npm run test:release` sets COPYSET_RELEASE to the folder that `npm run release`
 * has written. In other runs, each test builds the file that it needs from the sources.
 */
import { cp, mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { buildDebianPackage } from '../../../deploy/debian/build.ts';
import { packPackage } from '../../../deploy/npm/build.ts';
import { buildChart, buildImage, buildWebsite } from '../../../deploy/release/artifacts.ts';
import { files } from '../../../deploy/release/files.ts';
import { buildWheel } from '../../clients/python/wheel.ts';

export const releaseFolder = process.env.COPYSET_RELEASE;

const builders = {
  npm: packPackage,
  debian: buildDebianPackage,
  image: (folder: string) => buildDebianPackage(folder).then(() => buildImage(folder)),
  chart: buildChart,
  wheel: buildWheel,
  docs: buildWebsite,
};

/** Puts the file into `folder`, and returns its path. */
export async function releaseFile(kind: keyof typeof builders, folder: string): Promise<string> {
  const path = join(folder, files[kind]);
  await mkdir(folder, { recursive: true });
  if (releaseFolder === undefined) await builders[kind](folder);
  else await cp(join(releaseFolder, files[kind]), path);
  return path;
}
