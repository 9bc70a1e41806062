/**
 * Follows docs/tutorial.md as a reader would, on a machine with its own ports and process ids. The test obeys the bold
 * words of the page, types each `sh` block, and compares the output with the `text` block that follows.
 */
import { readFile, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../../tools/process.ts';
import type { Machine } from '../../store/cluster/machines/machine.ts';
import { Network, whyNoNetwork } from '../../store/cluster/machines/network.ts';
import { Terminal } from './terminal.ts';

const page = await readFile(join(root, 'docs/tutorial.md'), 'utf8');
const steps = [
  ...page.matchAll(
    /\*\*(?<instruction>.+?)\*\*|^```sh\n(?<commands>[^`]+)\n```(?:\n\n```text\n(?<shown>[^`]+)\n```)?/gm,
  ),
].map(({ groups = {} }) => groups);

/** The shown lines must appear in their order. `...` matches any text within a line, and columns may have any width. */
function patternOf(shown: string): RegExp {
  const lines = shown.split('\n').map((line) => {
    const parts = line.split('...').map((part) => part.replaceAll(/[^\w ]/g, '\\$&').replaceAll(/ +/g, ' +'));
    return `^${parts.join('.*')}$`;
  });
  return new RegExp(lines.join('[^]*'), 'm');
}

class Reader {
  readonly #machine: Machine;
  readonly #terminals = new Map<string, Terminal>();
  #terminalName = '';
  #repeatsNextBlock = false;
  #transcript = '';

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  async obey(instruction: string): Promise<void> {
    if (instruction.startsWith('terminal ')) this.#terminalName = instruction;
    else if (instruction === 'Ctrl-C') await (await this.#terminal()).pressCtrlC();
    else if (instruction === 'paste') await this.#type(this.#copy(/export AWS_.*\n.*/));
    else if (instruction === 'repeat') this.#repeatsNextBlock = true;
    else throw new Error(`the test does not know the bold instruction "${instruction}"`);
  }

  async runBlock(commands: string, shown = '...'): Promise<void> {
    const completed = commands
      .replace('PID', () => this.#copy(/(?<=node3 +http\S+ +)\d+/))
      .replace('INVITATION', () => this.#copy(/copyset-invitation-\S+/));
    if (this.#repeatsNextBlock)
      await expect.poll(() => this.#type(completed), { timeout: 120_000, interval: 2000 }).toMatch(patternOf(shown));
    else expect.soft(await this.#type(completed), commands).toMatch(patternOf(shown));
    this.#repeatsNextBlock = false;
  }

  async #type(commands: string): Promise<string> {
    const terminal = await this.#terminal();
    let output = '';
    for (const command of commands.split('\n')) output += await terminal.run(command);
    this.#transcript += output;
    return output;
  }

  /** Finds text that the page tells the reader to copy from an earlier output. */
  #copy(pattern: RegExp): string {
    expect(this.#transcript).toMatch(pattern);
    return pattern.exec(this.#transcript)?.[0] ?? '';
  }

  async #terminal(): Promise<Terminal> {
    const terminal = this.#terminals.get(this.#terminalName) ?? (await Terminal.open(this.#machine));
    this.#terminals.set(this.#terminalName, terminal);
    return terminal;
  }
}

test('every code block of the tutorial is a command or an output that is checked', () => {
  const blocks = steps.flatMap(({ commands, shown }) => [commands, shown]).filter((block) => block !== undefined);
  expect(page.match(/```/g)).toHaveLength(2 * blocks.length);
});

test('the commands of the tutorial print what it shows', { timeout: 600_000 }, async ({ skip }) => {
  const missing = whyNoNetwork();
  skip(missing !== undefined, missing);
  // With outdated dependencies, `npm start` would delete them, and then fail to install new ones without a network.
  const { isInstalled } = (await import(join(root, 'bin/install.mjs'))) as { isInstalled: () => boolean };
  expect(isInstalled(), 'the dependencies are current (to update them: npm ci)').toBe(true);
  await using network = await Network.create();
  const machine = await network.add('laptop');
  // These links make `npm start` work in the machine's folder, so the data stays out of the clone.
  for (const name of ['package.json', 'bin']) await symlink(join(root, name), join(machine.files, name));

  const reader = new Reader(machine);
  for (const { instruction, commands, shown } of steps) {
    if (instruction !== undefined) await reader.obey(instruction);
    if (commands !== undefined) await reader.runBlock(commands, shown);
  }
});
