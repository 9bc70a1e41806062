/**
 * Replaces the content of npm's temporary clone by the built package. npm then packs and installs that folder. Only
 * bin/prepare.mjs may start this program, because it deletes the sources.
 */
import { mkdir, readdir, realpath, rename, rm, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { root } from '../../tools/process.ts';
import { buildPackage } from './build.ts';

async function replaceSources(): Promise<void> {
  const built = join(root, 'dist');
  await buildPackage(built);
  for (const name of await readdir(root)) if (name !== 'dist') await rm(join(root, name), { recursive: true });
  for (const name of await readdir(built)) await rename(join(built, name), join(root, name));
}

/**
 * To prepare a clone, npm runs `npm install` in it, and that command inherits `--global`. So it puts a link to the
 * clone where the package belongs. npm would unpack the package through this link, and then delete it with the clone.
 */
async function removeGlobalLink(): Promise<void> {
  const target = join(process.env.npm_config_global_prefix ?? '', 'lib/node_modules/copyset');
  if ((await realpath(target).catch(() => undefined)) !== (await realpath(root))) return;
  await unlink(target);
  await mkdir(target);
}

await replaceSources();
await removeGlobalLink();
