import { exitCodes } from '../../../clients/terminal/command.ts';
import { defineCommand } from '../options/table.ts';

export const clockConfirm = defineCommand({
  name: 'clock confirm',
  text: "confirm today's date, so that lifecycle rules and retention follow the clock again",
  arguments: [{ name: 'DATE', text: "today's date, as YYYY-MM-DD" }],
  options: ['dir', 'json'],
  run: async ({ args: [date = ''], options }, { connect, output }) => {
    const result = await connect(options.dir).confirmDate({ date });
    output.value(result, () =>
      result.wasUnconfirmed
        ? 'Confirmed. Everything that is due by this date can be removed now.\n'
        : 'The store had accepted this date already.\n',
    );
    return exitCodes.ok;
  },
});
