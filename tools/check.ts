/** All static checks: `npm run check`. */
import { styleText } from 'node:util';
import { packaged, run } from './process.ts';

type Check = { readonly name: string; readonly command: string; readonly args: readonly string[] };

/** Each of these uses all cores, so they run one after another. */
const multiThreadChecks: readonly Check[] = [
  { name: 'types', command: packaged('tsc'), args: ['-p', '.'] },
  { name: 'types of the console', command: packaged('tsc'), args: ['-p', 'console'] },
  // Vue declares global types of the DOM, which would clash with the rest of the project.
  { name: 'types of the website', command: packaged('tsc'), args: ['-p', 'tools/docs/website'] },
  { name: 'format and lint', command: packaged('biome'), args: ['check', '--error-on-warnings'] },
  { name: 'lint with types', command: packaged('oxlint'), args: ['--type-aware', '--deny-warnings'] },
];

/** These run at the same time. */
const singleThreadChecks: readonly Check[] = [
  { name: 'tidy', command: process.execPath, args: ['tools/tidy/main.ts'] },
  { name: 'unused code', command: packaged('knip'), args: ['--no-progress', '--no-config-hints'] },
];

export type CheckCounts = { readonly passed: number; readonly failed: number };

/** Runs all checks, even after a failure. */
export async function runChecks(): Promise<CheckCounts> {
  const results: boolean[] = [];
  for (const check of multiThreadChecks) results.push(await passes(check));
  results.push(...(await Promise.all(singleThreadChecks.map(passes))));
  const passed = results.filter(Boolean).length;
  return { passed, failed: results.length - passed };
}

async function passes({ name, command, args }: Check): Promise<boolean> {
  const ok = (await run(command, args)) === 0;
  console.log(ok ? styleText('green', `✓ ${name}`) : styleText('red', `✗ ${name}`));
  return ok;
}

if (import.meta.main) {
  const { failed } = await runChecks();
  process.exitCode = failed === 0 ? 0 : 1;
}
