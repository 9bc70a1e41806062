/**
 * Finds a suitable Node and runs the program with it. This file and the scripts that use it must be parsable by Node 14,
 * so that users of an old Node get a clear message.
 */
import { fileURLToPath } from 'node:url';

/** An import would also load everything that the module itself loads only on demand. Call `checkMachine` first. */
export const builtin = (name) => process.getBuiltinModule(`node:${name}`);

export const root = fileURLToPath(new URL('..', import.meta.url));

/** Exit code for missing requirements, as in src/cli. */
export const missingRequirement = 3;

/** The first major version of Node that can run Copyset. */
const firstNode = 26;

const runningNode = Number.parseInt(process.versions.node, 10);

const packagedNode = `${root}node_modules/node/bin/node`;

/** File system calls block a thread each, even if they hang. See src/store/disk/os/thread-shares.ts. */
export const poolThreads = '128';

/**
 * Makes glibc return freed memory to the system earlier; by default it keeps up to 32 MiB per allocation. Other
 * allocators ignore these variables.
 */
const allocator = () => ({
  // Threads that share an arena wait for each other, but each arena keeps free memory of its own.
  MALLOC_ARENA_MAX: String(Math.max(2, Math.min(builtin('os').availableParallelism(), 16))),
  // Larger allocations get new pages every time. The ciphertext of a slice of 256 KiB must stay below this size.
  MALLOC_MMAP_THRESHOLD_: String(512 * 1024),
  MALLOC_TRIM_THRESHOLD_: String(4 * 1024 * 1024),
});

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
 * from a storage engine.
 */
const fewerCollections = '--external-memory-accounted-in-global-limit';

/**
 * V8 aborts the process if the caller of a fast API call is deoptimized during the call. In Node 26.15, that can happen
 * in `Buffer.compare`, which allocates memory for short arrays and may thereby start a garbage collection.
 */
const noFastCalls = '--no-turbo-fast-api-calls';

/** Later releases do not get these flags, because Node does not start with a flag that V8 has dropped. */
const flagsOfNode26 = [fewerCollections, noFastCalls];

/** The flags that this process can still set when it is running. */
export const switchableFlags = runningNode === 26 ? flagsOfNode26 : [];

/** The flags of V8 for every process that runs Copyset's code. The tests pass them too. */
export const v8Flags = [
  `--max-semi-space-size=${youngGenerationMiB}`,
  `--min-semi-space-size=${youngGenerationMiB}`,
  `--heap-growing-percent=${heapGrowthPercent}`,
  ...(runningNode > 26 && findNode() === packagedNode ? flagsOfNode26 : switchableFlags),
];

/** Lets later starts skip compilation. Node ignores it if the folder is not writable. */
export const compileCache = `${root}node_modules/.cache/copyset`;

export function print(line) {
  process.stderr.write(`copyset: ${line}\n`);
}

export function fail(line) {
  print(line);
  process.exit(missingRequirement);
}

/** Exits with a message on an unsupported system. */
export function checkMachine() {
  if (process.platform === 'win32') fail('Windows is not supported; use Linux or macOS (WSL 2 counts as Linux).');
  if (!['linux', 'darwin'].includes(process.platform))
    fail(`${process.platform} is not supported; use Linux or macOS.`);
  if (runningNode < firstNode) fail(`Node ${process.versions.node} is too old; install Node ${firstNode} or newer.`);
}

/** Returns the pinned Node of a clone or of the Debian package, and otherwise the current one. */
export function findNode() {
  return builtin('fs').existsSync(packagedNode) ? packagedNode : process.execPath;
}

/** Replaces this process by the script. */
export function runScript(script, args) {
  const node = findNode();
  const flags = ['--disable-warning=ExperimentalWarning', ...v8Flags];
  if (script.endsWith('.ts')) flags.push(`--import=${new URL('resolve-sources.mjs', import.meta.url).href}`);
  const argv = [...flags, root + script, ...args];
  const env = { ...allocator(), UV_THREADPOOL_SIZE: poolThreads, NODE_COMPILE_CACHE: compileCache, ...process.env };
  process.execve(node, [node, ...argv], env);
}
