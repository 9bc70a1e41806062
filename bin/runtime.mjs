/**
 * Finds a suitable Node and runs the program with it. This file and the scripts that use it must be parsable by Node 14,
 * so that users of an old Node get a clear message.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import os from 'node:os';
import { fileURLToPath } from 'node:url';

export const root = fileURLToPath(new URL('..', import.meta.url));

/** Exit code for missing requirements, as in src/cli. */
export const missingRequirement = 3;

/**
 * The first version that can run Copyset; the SQLite in earlier ones can damage the catalog. A clone installs a suitable
 * version with npm, for which an older Node is enough.
 */
const firstNode = '24.15';
const isClone = existsSync(`${root}package-lock.json`);

const packagedNode = `${root}node_modules/node/bin/node`;

/** File system calls block a thread each, even if they hang. See src/store/disk/os/thread-shares.ts. */
const poolThreads = '128';

/**
 * Makes glibc return freed memory to the system earlier; by default it keeps up to 32 MiB per allocation. Other
 * allocators ignore these variables.
 */
const allocator = {
  // Threads that share an arena wait for each other, but each arena keeps free memory of its own.
  MALLOC_ARENA_MAX: String(Math.max(2, Math.min(os.availableParallelism?.() ?? 2, 16))),
  // Larger allocations get new pages every time. The ciphertext of a slice of 256 KiB must stay below this size.
  MALLOC_MMAP_THRESHOLD_: String(512 * 1024),
  MALLOC_TRIM_THRESHOLD_: String(4 * 1024 * 1024),
};

/**
 * Size of V8's young generation. With the default, 64 parallel requests fill it in a few milliseconds, and copying their
 * live objects at each collection takes a quarter of the CPU time.
 */
const youngGenerationMiB = 32;
/**
 * A full collection starts when the garbage has reached this share of the live memory. That includes all buffers and
 * the ballast of block memory, so with 100, a server needed its memory budget a second time for garbage.
 */
const heapGrowthPercent = 40;

/**
 * Without it, every 64 MiB of new buffers start a full collection, which takes a quarter of the CPU time of a download
 * from a storage engine. Only Node 24 gets it, because Node does not start with a flag that V8 has dropped.
 */
const fewerCollections = '--external-memory-accounted-in-global-limit';

/** Lets later starts skip compilation. Node ignores it if the folder is not writable. */
const compileCache = `${root}node_modules/.cache/copyset`;

export function print(line) {
  process.stderr.write(`copyset: ${line}\n`);
}

export function fail(line) {
  print(line);
  process.exit(missingRequirement);
}

function isAtLeast(version) {
  const [wantedMajor, wantedMinor = 0] = version.split('.').map(Number);
  const [major, minor] = process.versions.node.split('.').map(Number);
  return major > wantedMajor || (major === wantedMajor && minor >= wantedMinor);
}

/** Exits with a message on an unsupported system. */
export function checkMachine() {
  if (process.platform === 'win32') fail('Windows is not supported; use Linux or macOS (WSL 2 counts as Linux).');
  if (!['linux', 'darwin'].includes(process.platform))
    fail(`${process.platform} is not supported; use Linux or macOS.`);
  const needed = isClone ? '20' : firstNode;
  if (!isAtLeast(needed)) fail(`Node ${process.versions.node} is too old; install Node ${needed} or newer.`);
}

/** The Node that was installed as a package, or the current one if it is new enough. */
export function findNode() {
  if (existsSync(packagedNode)) return packagedNode;
  if (isAtLeast(firstNode)) return process.execPath;
  return fail(`Copyset needs a newer Node than ${process.versions.node}. \`npm ci\` in ${root} installs one.`);
}

/** Replaces this process by the script if Node supports that; otherwise runs it as a child process. */
export function runScript(script, args) {
  const node = findNode();
  const flags = [
    '--disable-warning=ExperimentalWarning',
    `--max-semi-space-size=${youngGenerationMiB}`,
    `--min-semi-space-size=${youngGenerationMiB}`,
    `--heap-growing-percent=${heapGrowthPercent}`,
  ];
  if (node === packagedNode || process.versions.node.startsWith('24.')) flags.push(fewerCollections);
  if (script.endsWith('.ts')) flags.push(`--import=${new URL('resolve-sources.mjs', import.meta.url).href}`);
  const argv = [...flags, root + script, ...args];
  const env = { ...allocator, UV_THREADPOOL_SIZE: poolThreads, NODE_COMPILE_CACHE: compileCache, ...process.env };
  if (process.execve) process.execve(node, [node, ...argv], env);
  followChild(spawn(node, argv, { stdio: 'inherit', env }));
}

/** Forwards signals to the child and ends like it. A terminal sends Ctrl-C to both processes itself. */
function followChild(child) {
  const signals = ['SIGTERM', 'SIGHUP', 'SIGINT'];
  for (const signal of signals) {
    process.on(signal, () => {
      if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal);
    });
  }
  const watchdog = startWatchdog(child);
  child.on('error', (error) => fail(`cannot start ${child.spawnfile}: ${error.message}`));
  child.on('exit', (code, signal) => {
    watchdog.kill('SIGKILL');
    for (const each of signals) process.removeAllListeners(each);
    if (signal === null) process.exit(code);
    process.kill(process.pid, signal);
  });
}

/** SIGKILL cannot be forwarded. The watchdog's input ends when this process dies, and it then kills the child. */
function startWatchdog(child) {
  const script = `read line; kill -KILL ${child.pid}`;
  const watchdog = spawn('/bin/sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
  // The command also runs in a container without a shell.
  return watchdog.on('error', () => undefined);
}
