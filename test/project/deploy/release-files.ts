/**
 * Gives tests the files of a release. `npm run test:release` sets COPYSET_RELEASE to the folder that `npm run release`
 * has written. In other runs, the first test that needs a file builds it, and it is kept until its sources change.
 */
import { createHash, hash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { cp, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { buildDebianPackage } from '../../../deploy/debian/build.ts';
import { buildPackage, packContent } from '../../../deploy/npm/build.ts';
import { buildChart, buildImage, buildWebsite } from '../../../deploy/release/artifacts.ts';
import { files } from '../../../deploy/release/files.ts';
import { shell } from '../../../deploy/release/programs.ts';
import { shownPaths } from '../../../tools/docs/website/pages.ts';
import { root } from '../../../tools/process.ts';
import { installOnce } from '../../api/s3/stock-clients/support/install.ts';
import { buildWheel } from '../../clients/python/wheel.ts';

export const releaseFolder = process.env.COPYSET_RELEASE;

/** The inputs of each build, as pathspecs of Git. */
const commonInputs = [
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tools/process.ts',
  'deploy/release',
  'test/project/deploy/release-files.ts',
];
const contentInputs = [
  ...['bin', 'src', 'planner', 'console', 'docs', 'README.md', 'CHANGELOG.md', 'LICENSE'],
  ...['npm', 'compose', 'kubernetes', 'monitoring'].map((name) => `deploy/${name}`),
];
const debianInputs = [...contentInputs, 'deploy/debian', 'deploy/etcd', 'deploy/pins.*'];
const imageInputs = [...debianInputs, 'deploy/docker', 'test/project/deploy/docker.ts'];

/** Hashes the inputs as they are in the work tree, without tests, and the `others`. A folder counts by its names. */
async function recipeOf(inputs: readonly string[], others: readonly string[] = []): Promise<string> {
  const list = 'git ls-files -z --cached --others --exclude-standard -- "$@" ":!*.test.ts"';
  const listed = (await shell(root, list, ...commonInputs, ...inputs)).split('\0').filter(Boolean);
  const recipe = createHash('sha256');
  for (const name of [...listed, ...others].toSorted()) {
    const path = resolve(root, name);
    const stats = statSync(path, { throwIfNoEntry: false });
    if (stats === undefined) continue;
    const content = stats.isDirectory() ? readdirSync(path).join('\n') : readFileSync(path);
    recipe.update(`${name} ${stats.mode} ${hash('sha256', content)}\n`);
  }
  return recipe.digest('hex');
}

/** Returns the folder that `build` has filled. Rejects if the build fails. */
async function buildOnce(name: string, recipe: string, build: (folder: string) => Promise<unknown>): Promise<string> {
  const built = await installOnce(`release-${name}`, recipe, async (folder) => {
    await build(folder);
  });
  if ('missing' in built) throw new Error(built.missing);
  return built.folder;
}

async function compiledContent(): Promise<string> {
  process.umask(0o022); // The user of the service must be able to read the files.
  const build = (folder: string) => buildPackage(join(folder, 'package'));
  return join(await buildOnce('content', await recipeOf(contentInputs), build), 'package');
}

/** The builder runs in a temporary folder, because the paths of its sockets must be short. */
async function buildTestImage(folder: string): Promise<void> {
  const scratch = await mkdtemp(join(tmpdir(), 'copyset-image-'));
  try {
    await releaseFile('debian', scratch);
    await buildImage(scratch, 1);
    await cp(join(scratch, files.image), join(folder, files.image));
  } finally {
    await rm(scratch, { recursive: true });
  }
}

const builders = {
  npm: {
    recipe: () => recipeOf(contentInputs),
    build: async (folder: string) => packContent(folder, await compiledContent()),
  },
  debian: {
    recipe: () => recipeOf(debianInputs),
    build: async (folder: string) => buildDebianPackage(folder, await compiledContent(), 'none'),
  },
  image: { recipe: () => recipeOf(imageInputs), build: buildTestImage },
  chart: { recipe: () => recipeOf(['deploy/helm', 'test/project/deploy/conda.ts']), build: buildChart },
  wheel: { recipe: () => recipeOf(['python', 'test/clients/python/wheel.ts']), build: buildWheel },
  docs: { recipe: () => recipeOf(['tools/docs'], shownPaths()), build: buildWebsite },
};

/** Puts the file into `folder`, and returns its path. */
export async function releaseFile(kind: keyof typeof builders, folder: string): Promise<string> {
  const path = join(folder, files[kind]);
  await mkdir(folder, { recursive: true });
  const { recipe, build } = builders[kind];
  await cp(join(releaseFolder ?? (await buildOnce(kind, await recipe(), build)), files[kind]), path);
  return path;
}
