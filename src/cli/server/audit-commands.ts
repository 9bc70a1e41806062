/** Records the commands that change a store without its admin API. Their lines go to a file in the data directory. */

import { resolve } from 'node:path';
import { systemClock } from '../../base/clock.ts';
import { type AuditEntry, auditLine, failureOf } from '../../base/observe/audit.ts';
import { withoutPasswords } from '../../base/text/without-passwords.ts';
import { type Command, exitCodes } from '../../clients/terminal/command.ts';
import { appendToAuditFile, hasOwnStore } from '../../store/startup/directory/audit-file.ts';

/** When each command gets its first line. One that creates a store must leave nothing behind if it is refused. */
const recordedFrom: Partial<Record<Command['name'], 'start' | 'confirmation' | 'success'>> = {
  'backup restore': 'start',
  'catalog accept-loss': 'confirmation',
  'catalog migrate': 'start',
  'catalog rebuild': 'start',
  'catalog replace-etcd': 'confirmation',
  'catalog restore': 'start',
  'encryption create-key': 'start',
  'encryption rotate': 'start',
  'node init': 'success',
  'node join': 'success',
  'node reconnect': 'success',
  'node rekey': 'start',
};

const secretArguments = ['invitation', 'key'];

export function withAudit(command: Command): Command {
  const from = recordedFrom[command.name];
  if (from === undefined) return command;
  const run: Command['run'] = async (call, context) => {
    if (context.adminUrls.length > 0) return await command.run(call, context);
    const directory = resolve(call.options.dir);
    const entry = entryOf(command, call.args);
    let hasLine = false;
    const record = async (outcome: Pick<AuditEntry, 'result' | 'code' | 'reason'>) => {
      hasLine = true;
      if (!(await hasOwnStore(directory))) return;
      // A full disk must not prevent a recovery.
      await appendToAuditFile(directory, `${auditLine({ ...entry, ...outcome }, systemClock.wallMs())}\n`).catch(
        (error: Error) => context.terminal.err(`copyset: cannot write to the audit log: ${error.message}\n`),
      );
    };
    const confirm = async (preview?: string) => {
      const isConfirmed = await context.confirm(preview);
      if (isConfirmed) await record({ result: 'started' });
      return isConfirmed;
    };
    if (from === 'start' || (from === 'confirmation' && call.options.yes)) await record({ result: 'started' });
    try {
      const code = await command.run(call, { ...context, confirm });
      if (hasLine || from === 'success') await record({ result: code === exitCodes.ok ? 'ok' : 'failed' });
      return code;
    } catch (error) {
      if (hasLine) await record(failureOf(error));
      throw error;
    }
  };
  return { ...command, run };
}

function entryOf(command: Command, args: readonly string[]): Omit<AuditEntry, 'result'> {
  const shown = command.arguments.flatMap(({ name }, at) =>
    secretArguments.includes(name) || args[at] === undefined ? [] : [[name, withoutPasswords(args[at])]],
  );
  const who = `uid:${process.getuid?.()}`;
  return { who, action: `command:${command.name}`, input: Object.fromEntries(shown), source: 'directory' };
}
