/** Runs `copyset` in simulated processes. Import this file only after `installPlatform`. */
import { threadTime, threadTimeOf } from '../../src/base/teams/thread-time.ts';
import { runProgram } from '../../src/cli/program.ts';
import type { Terminal } from '../../src/clients/terminal/terminal.ts';
import { ThreadShares } from '../../src/store/disk/os/thread-shares.ts';
import type { VirtualMachine } from './machine.ts';
import { VirtualProcess } from './process.ts';
import { random } from './random.ts';
import { after, perProcess } from './scheduler.ts';

type Options = {
  readonly out: (text: string) => void;
  /** By default, errors go to `out`. */
  readonly err?: (text: string) => void;
  readonly environment?: Terminal['environment'];
  readonly workingDirectory?: string;
  /** Node takes between this time and twice as long to load the program. */
  readonly loadMs?: number;
};

/** Redirects all calls of the methods of `shared` to an object that belongs to the calling process. */
function separate<T extends object>(shared: T, create: () => T): void {
  const own = perProcess(create);
  const methods = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(own()));
  for (const [name, { value }] of Object.entries(methods)) {
    if (name !== 'constructor' && typeof value === 'function')
      Reflect.set(shared, name, (...args: unknown[]) => value.apply(own(), args));
  }
}

/**
 * Computing takes no virtual time, so a long loop would never pause, and nothing could change its data meanwhile. The
 * stopwatch that decides on these pauses therefore jumps now and then, as during a garbage collection.
 */
function jumpingStopwatch(): { monotonicMs: () => number } {
  let aheadMs = 0;
  const monotonicMs = () => {
    if (random() < 0.02) aheadMs += 10;
    return performance.now() + aheadMs;
  };
  return { monotonicMs };
}

// These two queues do not use `perThread`, because they are on the path of every request.
separate(threadTime, () => threadTimeOf(jumpingStopwatch()));
separate(ThreadShares.prototype, () => new ThreadShares());

/** `args` are the words after `copyset`. */
export function startProgram(machine: VirtualMachine, args: readonly string[], options: Options): VirtualProcess {
  const { out, err = out, environment = {}, workingDirectory = '/', loadMs = 200 } = options;
  const program = new VirtualProcess(machine, err);
  program.workingDirectory = workingDirectory;
  const terminal: Terminal = {
    out,
    err,
    outBytes: async (bytes) => out(Buffer.from(bytes).toString()),
    outIsTerminal: false,
    errIsTerminal: false,
    environment,
  };
  const run = async () => program.exit(await runProgram(args, terminal));
  after(loadMs * (1 + random()), () => void run().catch((error: unknown) => program.crash(error)), program);
  return program;
}
