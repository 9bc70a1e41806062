/** The npm scripts: each installs missing dependencies, then runs a program with a suitable Node. */
import { buildConsole } from './build-console.mjs';
import { checkPort } from './check-port.mjs';
import { installMissing } from './install.mjs';
import { checkMachine, fail, runScript } from './runtime.mjs';

const [task = '', ...args] = process.argv.slice(2);
const programs = {
  start: ['src/cli/main.ts', 'dev'],
  test: ['tools/test/main.ts', 'quick'],
  'test:ci': ['tools/test/main.ts', 'ci'],
  'test:all': ['tools/test/main.ts', 'all'],
  'test:long': ['tools/test/main.ts', 'long'],
  'test:release': ['tools/test/main.ts', 'release'],
  'test:chaos': ['test/chaos/main.ts'],
  check: ['tools/check.ts'],
  bench: ['tools/bench.ts'],
  'docs:build': ['tools/docs/website/main.ts'],
  'docs:view': ['tools/docs/website/main.ts', '--view'],
  fuzz: ['test/fuzz/main.ts'],
  engines: ['tools/engines/main.ts'],
  package: ['deploy/npm/build.ts'],
  'package:debian': ['deploy/debian/build.ts'],
  baseline: ['test/server/upgrade/baseline/main.ts'],
  release: ['deploy/release/main.ts'],
};

checkMachine();
if (programs[task] === undefined) fail(`unknown task "${task}"; known tasks: ${Object.keys(programs).join(', ')}`);
const [script, ...first] = programs[task];
if (task === 'start') await checkPort(args, process.env);
installMissing();
if (task === 'start') buildConsole();
runScript(script, [...first, ...args]);
