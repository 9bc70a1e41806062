#!/usr/bin/env node
/** The `copyset` command. */
import { runBundled } from './bundle.mjs';
import { checkMachine, runScript } from './runtime.mjs';

checkMachine();
const args = process.argv.slice(2);
if (!(await runBundled(args))) runScript('src/cli/main.ts', args);
