/** An interactive shell in a pseudo-terminal. Through a pipe, commands would print JSON instead of what people see. */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { stripVTControlCharacters } from 'node:util';
import { expect } from 'vitest';
import type { Machine } from '../../store/cluster/machines/machine.ts';

/** The prompt shows the exit code of the previous command. */
const prompt = /<exit (\d+)>/;

export class Terminal {
  readonly #script: ChildProcessWithoutNullStreams;
  #received = '';

  private constructor(machine: Machine) {
    const shell = `stty -echo cols 300; PS1='<exit $?>' exec bash --norc --noediting`;
    const [program = '', ...enter] = machine.under;
    const { PATH, NODE_COMPILE_CACHE } = process.env;
    this.#script = spawn(program, [...enter, 'env', '-C', machine.local, 'script', '-qfc', shell, '/dev/null'], {
      env: { PATH, NODE_COMPILE_CACHE, HOME: machine.local, npm_config_update_notifier: 'false' },
    });
    for (const stream of [this.#script.stdout, this.#script.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        this.#received += text;
      });
    }
  }

  /** The shell starts in the machine's own folder, and ends with the machine. */
  static async open(machine: Machine): Promise<Terminal> {
    const terminal = new Terminal(machine);
    await terminal.#send('', prompt);
    return terminal;
  }

  /** Returns the output when the command has succeeded, or when the server that it starts is ready. */
  async run(command: string): Promise<string> {
    const output = await this.#send(`${command}\n`, new RegExp(`${prompt.source}|Press Ctrl-C to stop`));
    expect(prompt.exec(output)?.[1] ?? '0', `the exit code of ${command}\n${output}`).toBe('0');
    return output.replace(prompt, '');
  }

  async pressCtrlC(): Promise<void> {
    await this.#send('\x03', prompt);
  }

  async #send(keys: string, end: RegExp): Promise<string> {
    this.#received = '';
    this.#script.stdin.write(keys);
    await expect.poll(() => this.#received, { timeout: 240_000, message: keys }).toMatch(end);
    return stripVTControlCharacters(this.#received).replaceAll(/\r\n?/g, '\n');
  }
}
