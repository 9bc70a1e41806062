/**
 * Builds the npm package. Node refuses TypeScript below node_modules, so the package contains JavaScript and type
 * declarations. The compiler starts at the entry points in tsconfig.json, which leaves out files that only tests
 * import.
 *
 * The package brings its dependencies along, in the versions that were tested. An installation from git runs the same
 * build, through from-git.ts. See docs/design/project.md.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { cp, glob, mkdir, readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { packaged, root } from '../../tools/process.ts';
import { bundleCommands } from './bundle.ts';

const execute = promisify(execFile);

/** The files that the compiler does not write. */
const copied = [
  'src/store/kv/etcd/generated',
  'console/dist/*',
  '{README.md,CHANGELOG.md,LICENSE,docs}',
  'deploy/{compose,kubernetes,monitoring}/*.{yaml,json,cfg}',
];

/** The compiler changes `.ts` to `.js` only in imports. These files name a module in another way. */
const otherReferences = [
  { file: 'bin/copyset.mjs', module: 'src/cli/main' },
  { file: 'src/cli/server/dev-site/node-process.js', module: './node-main' },
  { file: 'src/store/replica/layout-planner.js', module: './layout-planner-main' },
  { file: 'src/server/threads/data-threads.js', module: './thread-main' },
];

/** The fields of package.json that the package takes over unchanged. */
const keptFields = ['name', 'version', 'description', 'license', 'type', 'bin', 'engines', 'os', 'bundleDependencies'];

type Fields = Readonly<Record<string, string>>;
type Manifest = Readonly<Record<string, unknown> & Record<'exports' | 'dependencies' | 'optionalDependencies', Fields>>;
/** The keys are paths, such as `node_modules/yaml`. */
type LockedPackages = Readonly<
  Record<string, { readonly version?: string; readonly dev?: true; readonly link?: true }>
>;

/** Writes the content of the package, with the dependencies of this machine, into a folder that must not exist. */
export async function buildPackage(folder: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  await Promise.all([compile(folder), execute(process.execPath, [join(root, 'console/build.ts')])]);
  for await (const path of glob(copied, { cwd: root })) {
    await cp(join(root, path), join(folder, path), { recursive: true });
  }
  const { packages } = await readJson<{ packages: LockedPackages }>(join(root, 'package-lock.json'));
  await copyDependencies(packages, folder);
  const manifest = packageManifest(await readJson<Manifest>(join(root, 'package.json')), packages);
  await writeFile(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
}

/** Writes the JavaScript of the package. `flags` are for the compiler. */
export async function compile(folder: string, ...flags: readonly string[]): Promise<void> {
  const project = fileURLToPath(new URL('tsconfig.json', import.meta.url));
  try {
    await execute(process.execPath, [packaged('tsc'), '--project', project, '--outDir', resolve(folder), ...flags]);
  } catch (cause) {
    throw new Error(`the package does not compile:\n${(cause as { stdout?: string }).stdout}`, { cause });
  }
  for (const name of ['copyset.mjs', 'bundle.mjs', 'runtime.mjs'])
    await cp(join(root, 'bin', name), join(folder, 'bin', name));
  for (const { file, module } of otherReferences) {
    const text = await readFile(join(folder, file), 'utf8');
    if (!text.includes(`'${module}.ts'`)) throw new Error(`${file} no longer names ${module}.ts; update this script`);
    await writeFile(join(folder, file), text.replace(`'${module}.ts'`, `'${module}.js'`));
  }
  await bundleCommands(folder, 'package', join(folder, 'bin/commands.bundle'));
}

/** Optional packages for other platforms are in the lock file, but not installed. */
async function copyDependencies(packages: LockedPackages, folder: string): Promise<void> {
  for (const [path, { dev, link }] of Object.entries(packages)) {
    const from = join(root, path);
    if (!path.startsWith('node_modules/') || dev || link || !existsSync(from)) continue;
    // The lock file does not mark the compiler as `dev`, because valibot names it as an optional peer.
    if (/^node_modules\/@?typescript(\/|$)/.test(path)) continue;
    const filter = (source: string) => !relative(from, source).startsWith('node_modules');
    await cp(from, join(folder, path), { recursive: true, filter });
  }
}

/** The dependencies that are not bundled are native code, which npm selects for the platform. */
function packageManifest(source: Manifest, packages: LockedPackages): object {
  const pinned = (ranges: Fields) =>
    Object.fromEntries(Object.keys(ranges).map((name) => [name, packages[`node_modules/${name}`]?.version]));
  const exports = Object.entries(source.exports).map(([name, path]) => [name, path.replace(/\.ts$/, '.js')]);
  return {
    ...Object.fromEntries(keptFields.map((name) => [name, source[name]])),
    exports: Object.fromEntries(exports),
    dependencies: pinned(source.dependencies),
    optionalDependencies: pinned(source.optionalDependencies),
  };
}

async function readJson<T>(path: string): Promise<T> {
  return JSON.parse(await readFile(path, 'utf8')) as T;
}

/** Builds the package and packs it. Returns the path of the tarball. */
export async function packPackage(folder: string): Promise<string> {
  const content = resolve(folder, 'package');
  await rm(content, { recursive: true, force: true });
  await buildPackage(content);
  return packContent(folder, content);
}

/** Packs a folder that `buildPackage` has written. Returns the path of the tarball. */
export async function packContent(folder: string, content: string): Promise<string> {
  // npm silently leaves out the bundled dependencies if the path leads through a symbolic link.
  const { stdout } = await execute('npm', ['pack', '--silent', '--pack-destination', folder, await realpath(content)]);
  return join(folder, stdout.trim());
}

if (import.meta.main) console.log(await packPackage(process.argv[2] ?? join(root, 'dist')));
