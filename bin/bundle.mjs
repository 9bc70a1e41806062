/**
 * Runs an everyday command from a bundle in this process, which takes a fraction of the time of starting Node again and
 * loading the modules. See docs/design/project.md. Like runtime.mjs, this file must be parsable by Node 14.
 */
import { builtin, compileCache, findNode, poolThreads, root, switchableFlags } from './runtime.mjs';

/** These run for a long time, so they get the settings of a server, which only a new start of Node can apply. */
const longRunning = ['dev', 'serve', 'balancer', 'extender', 'bench'];

const packagedBundle = `${root}bin/commands.bundle`;
const bundleOfClone = `${compileCache}/commands.bundle`;
const builder = `${root}deploy/npm/bundle.ts`;
const buildLimitMs = 60_000;

/** Once a flag is changed, V8 refuses the compiled code of Node's own modules. So the usual ones are loaded first. */
const usualModules = ['assert', 'crypto', 'http', 'module', 'os', 'perf_hooks', 'stream/promises', 'tty', 'v8', 'vm'];

/** By default, V8 optimizes undici's parser after two responses, and the process cannot end before that is done. */
const patientWasm = '--wasm-tiering-budget=500000000';

/** Many modules import these, which take milliseconds to load. So that waits until one of their functions is called. */
const rarelyCalled = ['node:child_process', 'node:fs/promises'];

const digestBytes = 20;

/** Resolves with false if the command must run from the modules instead. */
export async function runBundled(args) {
  const [word = ''] = args;
  if (!/^[a-z]{1,32}$/.test(word) || longRunning.includes(word)) return false;
  const bundle = readIfCurrent(packagedBundle) ?? readIfCurrent(bundleOfClone) ?? rebuild();
  if (bundle === undefined) return false;
  process.env.UV_THREADPOOL_SIZE = process.env.UV_THREADPOOL_SIZE || poolThreads;
  for (const name of usualModules) builtin(name);
  for (const flag of [...switchableFlags, patientWasm]) builtin('v8').setFlagsFromString(flag);
  return load(bundle, word).runIfEveryday(args);
}

/**
 * Evaluates the chunks that the command needs, with the code that V8 has compiled in an earlier run of it. Node's own
 * compile cache cannot do that, because it is written before any function has run.
 */
function load({ id, entry, chunks, body }, word) {
  const folder = isWritable(compileCache) ? compileCache : cacheOfUser();
  const path = folder && `${folder}/${word}.code`;
  const code = (path && attempt(() => readCode(path, id))) || new Map();
  const requireOutside = builtin('module').createRequire(import.meta.url);
  const loaded = new Map();
  const require = (name) => {
    if (rarelyCalled.includes(name)) return new Proxy({}, { get: (_, key) => requireOutside(name)[key] });
    if (!Object.hasOwn(chunks, name)) return requireOutside(name);
    if (!loaded.has(name)) {
      const options = { filename: `copyset-bundle${name.slice(1)}`, cachedData: code.get(name) };
      const script = new (builtin('vm').Script)(body.toString('latin1', ...chunks[name]), options);
      loaded.set(name, { script, exports: {} });
      script.runInThisContext()(loaded.get(name).exports, require, root);
    }
    return loaded.get(name).exports;
  };
  process.once('exit', () => {
    if (!path || [...loaded.values()].every(({ script }) => script.cachedDataRejected === false)) return;
    for (const [name, { script }] of loaded) code.set(name, script.createCachedData());
    attempt(() => writeCode(path, id, code));
  });
  return require(entry);
}

/** The file has a digest, a line with the names and positions of the chunks, and their code. */
function writeCode(path, id, code) {
  const spans = [];
  for (const [name, { length }] of code) {
    const from = spans.at(-1)?.[2] ?? 0;
    spans.push([name, from, from + length]);
  }
  const content = Buffer.concat([Buffer.from(`${JSON.stringify(spans)}\n`), ...code.values()]);
  replaceFile(path, Buffer.concat([digestOf(id, content), content]));
}

/** V8 notices neither damage nor the code of another source of the same length, so the digest covers both. */
function readCode(path, id) {
  const file = builtin('fs').readFileSync(path);
  const content = file.subarray(digestBytes);
  if (!digestOf(id, content).equals(file.subarray(0, digestBytes))) return undefined;
  const [spans, rest] = splitFirstLine(content);
  return new Map(spans.map(([name, from, to]) => [name, rest.subarray(from, to)]));
}

/** Machines of different kinds may share a home folder. Node's own cache keeps their code apart in the same way. */
function digestOf(id, content) {
  const origin = `${id} ${process.version} ${process.arch}`;
  return builtin('crypto').createHash('sha1').update(origin).update(content).digest();
}

function splitFirstLine(bytes) {
  const end = bytes.indexOf('\n');
  return [JSON.parse(bytes.toString('latin1', 0, end)), bytes.subarray(end + 1)];
}

/** The variables may name another user's folder, as with `sudo`, or one such as /tmp. Others' code must not run. */
function cacheOfUser() {
  const { XDG_CACHE_HOME, HOME } = process.env;
  const { lstatSync, mkdirSync, statSync } = builtin('fs');
  const folder = `${XDG_CACHE_HOME || `${HOME}/.cache`}/copyset`;
  const isPrivate = ({ uid, mode }) => uid === process.geteuid() && (mode & 0o022) === 0;
  return attempt(() => {
    if (statSync(XDG_CACHE_HOME || HOME).uid !== process.geteuid()) return undefined;
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    return isPrivate(lstatSync(folder)) && isWritable(folder) ? folder : undefined;
  });
}

/** The text changes with every write to the file, because no program can set its time of change. */
export function stampOf(path) {
  const { ino, size, ctimeMs } = builtin('fs').statSync(path);
  return { text: `${ino} ${size} ${ctimeMs}`, changedAtMs: ctimeMs };
}

/** Returns the bundle, unless it is missing or cut off, or one of the files from which it was built has changed. */
function readIfCurrent(path) {
  if (!builtin('fs').existsSync(path)) return undefined;
  return attempt(() => {
    const [{ stamps, ...head }, body] = splitFirstLine(builtin('fs').readFileSync(path));
    const isWhole = Object.values(head.chunks).at(-1)[1] === body.length;
    return isWhole && stamps.every(([file, text]) => stampOf(root + file).text === text)
      ? { ...head, body }
      : undefined;
  });
}

/** A failure is not reported, because the modules then run, and show any mistake in them more clearly. */
function rebuild() {
  const { existsSync } = builtin('fs');
  if (!existsSync(builder) || !existsSync(`${root}node_modules/rolldown`) || !isWritable(compileCache))
    return undefined;
  builtin('child_process').spawnSync(findNode(), [builder, bundleOfClone], { stdio: 'ignore', timeout: buildLimitMs });
  return readIfCurrent(bundleOfClone);
}

function isWritable(folder) {
  const { accessSync, constants, mkdirSync } = builtin('fs');
  return attempt(() => {
    mkdirSync(folder, { recursive: true });
    accessSync(folder, constants.W_OK);
    return true;
  });
}

/** Other commands may read the file at any moment, and a crash must not leave half of it. */
export function replaceFile(path, content) {
  const { renameSync, rmSync, writeFileSync } = builtin('fs');
  const draft = `${path}.${builtin('crypto').randomUUID()}`;
  try {
    writeFileSync(draft, content, { flag: 'wx', flush: true });
    renameSync(draft, path);
  } finally {
    rmSync(draft, { force: true });
  }
}

/** Returns undefined if the work fails. Everything here only saves time, so a command must run without it. */
function attempt(work) {
  try {
    return work();
  } catch {
    return undefined;
  }
}
