/**
 * Bundles the everyday commands and their dependencies into one file, because Node needs several times longer to load
 * hundreds of modules than to run such a command. The package contains the bundle, and a clone builds it on demand.
 * See docs/design/project.md.
 */
import { hash } from 'node:crypto';
import { mkdirSync, realpathSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, type Plugin } from 'rolldown';
import { replaceFile, stampOf } from '../../bin/bundle.mjs';

const clone = fileURLToPath(new URL('../..', import.meta.url));

/** These have native code, or are large and rarely needed. They are loaded from node_modules. */
const unbundledPackages = /^(?:koffi$|@(?:napi-rs|node-rs|aws-sdk|smithy)\/)/;
/** The program loads these only for other commands, which never run from the bundle. */
const otherCommands = /\/(?:all-commands|planner\/commands)\.[jt]s$/;

/** Some file systems count time in steps of two seconds, so a second change within one step would go unnoticed. */
const settlingMs = 2000;

/**
 * Bundles the sources of a clone or the compiled files of a package, and replaces the file `target` in one step. A
 * command loads only some of its chunks. The first line is JSON with their positions behind that line, a digest of
 * them, and for a clone the stamps of all files that were read.
 */
export async function bundleCommands(folder: string, kind: 'clone' | 'package', target: string): Promise<void> {
  const root = realpathSync(folder);
  const stamps = new Map<string, string>();
  // A file is stamped before it is read, so that a change during the build outdates the bundle.
  const stamp = (path: string) => {
    const { text, changedAtMs } = stampOf(path);
    stamps.set(relative(root, path), Math.abs(Date.now() - changedAtMs) < settlingMs ? 'unsettled' : text);
  };
  stamp(import.meta.filename);
  const { output } = await build({
    input: join(root, `src/cli/bundled.${kind === 'clone' ? 'ts' : 'js'}`),
    cwd: root,
    platform: 'node',
    tsconfig: false,
    external: [unbundledPackages, otherCommands],
    resolve: { mainFields: ['module', 'main'], modules: ['node_modules', join(clone, 'node_modules')] },
    plugins: [
      { name: 'stamps', load: { filter: { id: /^\// }, handler: stamp } },
      loadingHttp2Late,
      keepingLocations(root),
    ],
    output: {
      format: 'cjs',
      entryFileNames: 'entry',
      chunkFileNames: '[name]-[hash]',
      polyfillRequire: false,
      dynamicImportInCjs: false,
      comments: false,
      strict: true,
    },
    write: false,
  });
  let body = '';
  const chunks: Record<string, [from: number, to: number]> = {};
  for (const chunk of output.filter((each) => each.type === 'chunk')) {
    const from = body.length;
    body += inAscii(`(function (exports, require, __root) {${compilingLate(chunk.code)}\n})\n`);
    chunks[`./${chunk.fileName}`] = [from, body.length];
  }
  const head = {
    id: hash('sha1', body),
    entry: `./${output[0].fileName}`,
    chunks,
    stamps: kind === 'clone' ? [...stamps] : [],
  };
  mkdirSync(dirname(target), { recursive: true });
  replaceFile(target, `${inAscii(JSON.stringify(head))}\n${body}`);
}

/**
 * V8 compiles a function in parentheses at once, so the cached code would contain all CommonJS modules that never run.
 * rolldown 1.6 writes these parentheses even without `pifeForModuleWrappers`.
 */
function compilingLate(code: string): string {
  return code.replaceAll('__commonJSMin(((', '__commonJSMin((0, (');
}

/** Node reads ASCII several times faster than other text. */
function inAscii(code: string): string {
  return code.replace(/[\u0080-\uffff]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** undici would load Node's HTTP/2 and TLS for every command, although only some proxies need them. */
const loadingHttp2Late: Plugin = {
  name: 'late-http2',
  transform: {
    filter: { id: /\/undici\/lib\/dispatcher\/client\.js$/ },
    handler: (code) => code.replace("require('./client-h2.js')", '(...args) => $&(...args)'),
  },
};

/**
 * Lets `import.meta` name a module's own file as before, so that it finds workers and other files beside it. A
 * `require` of its own becomes that of the bundle, so that what it loads is bundled too.
 */
function keepingLocations(root: string): Plugin {
  const pathOf = (path: string) => `(__root + ${JSON.stringify(relative(root, path))})`;
  const handler = (code: string, id: string) =>
    code
      .replace(/^const require = createRequire\(import\.meta\.url\);$/m, '')
      .replaceAll('import.meta.url', () => `require('node:url').pathToFileURL(${pathOf(id)}).href`)
      .replaceAll('import.meta.filename', () => pathOf(id))
      .replaceAll('import.meta.dirname', () => pathOf(dirname(id)));
  const id = new RegExp(`^${RegExp.escape(root)}/(?:src|planner)/`);
  return { name: 'locations', transform: { filter: { id, code: 'import.meta' }, handler } };
}

if (import.meta.main) await bundleCommands(clone, 'clone', process.argv[2] as string);
