import { expect, test } from 'vitest';
import { planCommands } from '../../planner/commands.ts';
import { runWithText } from '../../test/support/run-command.ts';
import { commandsOf } from '../clients/terminal/command.ts';
import { headings } from '../clients/terminal/headings.ts';
import { commands } from './all-commands.ts';
import { everydayFiles, loadEverydayCommands } from './client/everyday-commands.ts';

const run = (line: string) => runWithText(line.split(' '));
const headingsIn = (help: string) => help.match(/^\S.*(?=:$)/gm);
const entriesIn = (help: string) => help.match(/(?<=^ {2})\S.*?(?= {2})/gm)?.flatMap((names) => names.split(', '));

test('the help fits on one screen, names existing commands, and points to the full list', async () => {
  const { out } = await run('--help');
  const lines = out.split('\n');
  expect(lines.length).toBeLessThan(24);
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  expect(entriesIn(out)?.filter((word) => commandsOf(word, commands).length === 0)).toEqual([]);
  expect(out).toContain('copyset help --all');
  expect(await run('help')).toMatchObject({ code: 0, out });
  expect(await runWithText([])).toMatchObject({ code: 2, err: out });
});

test('`help` explains a command of two words, and refuses an unknown one', async () => {
  expect((await run('help node join')).out).toContain('Usage: copyset node join');
  expect(await run('help node frob')).toMatchObject({ code: 2, out: '' });
});

test('`help --all` lists all commands under the headings', async () => {
  const { out } = await run('help --all');
  expect(headingsIn(out)).toEqual(Object.keys(headings));
  expect(new Set(entriesIn(out))).toEqual(new Set([...commands, ...planCommands].map(({ name }) => name)));
  const words = Object.values(headings).flatMap(Object.keys);
  expect(words.filter((word) => commandsOf(word, [...commands, ...planCommands]).length === 0)).toEqual([]);
});

test.each(['serve', 'dev'])('the help of %s lists all options by topic', async (name) => {
  const { out } = await run(`${name} --help`);
  expect(headingsIn(out)).not.toContain('Options');
  expect(out.split('\n\n').find((section) => section.startsWith('Sites:'))).toContain('--arbiter');
});

test('`help plan` shows the options of the planner, which is loaded on demand', async () => {
  expect(await run('help plan')).toEqual(await run('plan --help'));
});

test('no command uses a synonym of a usual verb', () => {
  const synonyms = /\b(remove|delete|del|drop|destroy|list|info|describe|new|make|update|edit|check)\b/;
  expect(commands.map(({ name }) => name).filter((name) => synonyms.test(name))).toEqual([]);
});

test.each(['key', 'role'])('`%s set` refuses contradictory flags, and a call without a change', async (group) => {
  expect((await run(`${group} set ANN --disable --enable`)).err).toContain('exclude one another');
  expect((await run(`${group} set ANN`)).err).toContain('Say what to change');
});

test('each file of everyday commands is listed with their first words', async () => {
  for (const row of everydayFiles) {
    const words = (await loadEverydayCommands([row])).map(({ name }) => name.split(' ')[0]);
    expect(new Set(row[0])).toEqual(new Set(words));
  }
});
