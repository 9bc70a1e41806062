/** Builds the console into `dist`, unless that is current. `npm start`, the packages and the browser tests run this. */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { glob, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { brotliCompressSync, constants, gzipSync } from 'node:zlib';

const root = import.meta.dirname;
const dist = join(root, 'dist');
const stampName = '.sources';

/** Everything that can end up in the bundle. The console shares types and texts with the command line. */
const sources = [
  'index.html',
  'build.ts',
  '{api,app,pages,ui}/**/*.*',
  '../src/{base,contracts,clients/terminal}/**/*.ts',
  '../package-lock.json',
];

export async function buildConsole(): Promise<void> {
  const stamp = await hashSources();
  const isCurrent = async () => (await readFile(join(dist, stampName), 'utf8').catch(() => '')) === stamp;
  if (await isCurrent()) return;
  // Several processes may build at once, so each one uses its own directory.
  const outDir = await mkdtemp(`${dist}-`);
  try {
    await bundle(outDir);
    await compress(outDir);
    await writeFile(join(outDir, stampName), stamp);
    // If there is no old build, a removal could only hit the one that another process has just finished.
    if (existsSync(dist) && !(await isCurrent())) await rm(dist, { recursive: true, force: true });
    await rename(outDir, dist).catch(async (error: unknown) => {
      if (!(await isCurrent())) throw error;
    });
  } finally {
    await rm(outDir, { recursive: true, force: true });
  }
}

async function hashSources(): Promise<string> {
  const hash = createHash('sha256');
  for (const path of (await Array.fromAsync(glob(sources, { cwd: root }))).toSorted())
    hash.update(path).update(await readFile(join(root, path)));
  return hash.digest('hex');
}

async function bundle(outDir: string): Promise<void> {
  // Vite would bundle React's development version if a test runner had set another value.
  process.env.NODE_ENV = 'production';
  const { build } = await import('vite');
  await build({
    root,
    configFile: false,
    logLevel: 'error',
    build: {
      outDir,
      // These versions have `light-dark()`. For older ones, Vite rewrites it in a way that loses our colors.
      cssTarget: ['chrome123', 'firefox120', 'safari17.5'],
      license: { fileName: 'licenses.md' },
      assetsInlineLimit: 0,
      reportCompressedSize: false,
    },
  });
}

async function compress(outDir: string): Promise<void> {
  for await (const path of glob(join(outDir, '{index.html,assets/*.{js,css,svg}}'))) {
    const bytes = await readFile(path);
    await writeFile(`${path}.gz`, gzipSync(bytes, { level: 9 }));
    await writeFile(`${path}.br`, brotliCompressSync(bytes, { params: { [constants.BROTLI_PARAM_QUALITY]: 9 } }));
  }
}

if (import.meta.main) await buildConsole();
