/** `npm run release` builds all files of a release into dist/. It publishes nothing. See docs/releasing.md. */
import { cp, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { uv } from '../../test/clients/python/wheel.ts';
import { whyNoDaemon } from '../../test/project/deploy/docker.ts';
import { root } from '../../tools/process.ts';
import { buildDebianPackage } from '../debian/build.ts';
import { packPackage } from '../npm/build.ts';
import { buildChart, buildImage, buildWebsite } from './artifacts.ts';
import { describeDependencies } from './dependencies.ts';
import { files, version } from './files.ts';
import { shell } from './programs.ts';

const steps: Readonly<Record<string, (folder: string) => Promise<unknown>>> = {
  'the Helm chart': buildChart,
  'the Python package': (folder) => uv('build', '--out-dir', folder),
  'the npm package': packPackage,
  'the Debian package': (folder) => buildDebianPackage(folder, join(folder, 'package')),
  'the image': buildImage,
  'the website': buildWebsite,
  'the bill of materials and the licenses': describeDependencies,
};

async function release(dist: string): Promise<void> {
  const changed = await shell(root, 'git status --short');
  if (changed !== '') throw new Error(`A release is built from a commit. Commit or remove these files:\n${changed}`);
  const reason = whyNoDaemon();
  if (reason !== undefined) throw new Error(`The image cannot be built: ${reason}. See docs/releasing.md.`);
  process.umask(0o022); // everybody must be able to read what the archives contain
  await rm(dist, { recursive: true, force: true });
  const folder = await mkdtemp(join(tmpdir(), 'copyset-release-'));
  try {
    for (const [at, [name, build]] of Object.entries(steps).entries()) {
      console.error(`[${at + 1}/${Object.keys(steps).length}] Building ${name} ...`);
      await build(folder);
    }
    await mkdir(dist);
    for (const name of Object.values(files)) await cp(join(folder, name), join(dist, name));
    console.log(await shell(dist, 'sha256sum "$@" | tee SHA256SUMS', ...Object.values(files).sort()));
  } finally {
    await rm(folder, { recursive: true });
  }
}

try {
  await release(join(root, 'dist'));
  console.log(`Copyset ${version} is in dist/. To test these files, run: npm run test:release`);
} catch (error) {
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 1;
}
