import { execFileSync } from 'node:child_process';
import { Command } from 'commander';
import { expect, test } from 'vitest';
import { printLine } from '../clients/terminal/print.ts';
import { cmd, sh, withFlags } from './shell.ts';

const names = [
  ...['plain', '', 'two words', 'two  spaces', "it's", '"a"', 'a\\n', '~', '*', '{1..2}', '#', '!!', '=ls', 'é日本'],
  ...[
    '$(echo x)',
    '`echo x`',
    '$HOME',
    'a;echo x',
    "\n';echo x;'",
    'a\tb',
    '\u001b[2J',
    '\u00017',
    '\u202ea',
    'a\u00a0b',
  ],
  ...['-x', '--force', '--', '- \n', 'a -- b'],
];

/** What a program receives when the printed lines are pasted into bash. */
function paste(lines: readonly string[]) {
  const script = `copyset() { printf '%s\\0' "$@"; printf 'END\\0'; }\n${lines.map(printLine).join('\n')}`;
  const calls = execFileSync('bash', ['-c', script], { encoding: 'utf8' }).split('\0END\0').slice(0, -1);
  return calls.map((call) => {
    const parser = new Command().exitOverride().argument('[names...]').option('--dir <path>').option('--yes');
    parser.parse(call.split('\0'), { from: 'user' });
    return { args: parser.args, ...parser.opts() };
  });
}

test('a pasted name stays that name, as an argument, within one, and as the value of a flag', () => {
  const lines = names.map((name) => sh`copyset rm ${name} s3://b/${name} ${name} --dir ${name} --yes`);
  expect(paste(lines)).toEqual(names.map((dir) => ({ args: ['rm', dir, `s3://b/${dir}`, dir], dir, yes: true })));
});

test('flags can be added as a list, or afterwards', () => {
  const expected = names.map((dir) => ({ args: ['rm', dir], dir }));
  expect(paste(names.map((name) => sh`copyset rm ${name} ${['--dir', name]}`))).toEqual(expected);
  expect(paste(names.map((name) => withFlags(sh`copyset rm ${name}`, false, sh`--dir ${name}`)))).toEqual(expected);
});

test('usual values get no quotes, and a name cannot end the backticks', () => {
  expect(sh`copyset ls s3://${'b'}/${''} ${[]} --depth ${2} ${[]}`).toBe('copyset ls s3://b/ --depth 2');
  expect(cmd`copyset cat ${'a`b'}`).toBe("`copyset cat $'a\\140b'`");
});
