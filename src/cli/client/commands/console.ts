import { exitCodes } from '../../../clients/terminal/command.ts';
import { defineCommand } from '../options/table.ts';

export const consoleCommand = defineCommand({
  name: 'console',
  text: 'print a link that signs in to the web console as the root key',
  arguments: [],
  options: ['dir', 'json'],
  run: async ({ options }, { connect, output }) => {
    const link = await connect(options.dir).createConsoleLink({});
    output.value(link, () => `${link.url}\n`);
    output.note('The link works once, within 10 minutes.');
    return exitCodes.ok;
  },
});
