/** Real asynchronous work ends at a moment that no seed decides. Code that starts any therefore ends the simulation. */
import { createHook } from 'node:async_hooks';
import { isTimeHeld } from '../event-loop.ts';
import { replaceModule } from '../modules.ts';
import { tester } from '../scheduler.ts';

/** The types of Node's resources that wait for the operating system or for the thread pool. */
const realWork = /^(FSREQ|FSEVENT|GET(ADDR|NAME)INFO|QUERY|(TCP|PIPE)(CONNECT|SERVER)|UDP|PROCESS|WORKER$)/;

/** The program could catch an ordinary error, so the test's own process gets it too. */
export function refuse(what: string): never {
  const error = new Error(`${what} is not simulated. Turn it off with an option, or use real processes.`);
  tester.crash(error);
  throw error;
}

export function refuseCalls(specifier: string, names: readonly string[]): void {
  const refusing = (name: string) =>
    // Unlike an arrow function, this one can also stand for a class.
    function unsimulated() {
      refuse(`${name} of ${specifier}`);
    };
  replaceModule(specifier, Object.fromEntries(names.map((name) => [name, refusing(name)])));
}

export function refuseRealWork(): void {
  refuseCalls('node:child_process', ['exec', 'execFile', 'execFileSync', 'execSync', 'fork', 'spawn', 'spawnSync']);
  const hook = {
    trackPromises: false,
    init(_id: number, type: string) {
      if (realWork.test(type) && !isTimeHeld()) refuse(`Node's ${type}`);
    },
  };
  createHook(hook).enable();
}
