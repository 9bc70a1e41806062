/** The commands for a bucket that is used as a Hugging Face Hub. They need the same access key as the S3 commands. */
import { type Command, defineCommand, exitCodes } from '../../command/command.ts';
import { shellWord } from '../../command/print.ts';
import { endpointOptionNames } from '../connect-s3.ts';
import { hubAccessOf } from '../hub/hub-access.ts';
import { parseBucket } from '../s3-location.ts';

const token = defineCommand({
  name: 'hub token',
  text: 'print the value of HF_TOKEN for a bucket; it has the permissions of your access key, and ends with that key',
  arguments: [{ name: 'bucket', text: 'BUCKET or s3://BUCKET' }],
  options: ['export', ...endpointOptionNames],
  run: async (call, context) => {
    const { endpoint, token } = await hubAccessOf(call, context, parseBucket(call.args[0] ?? ''));
    const text = call.options.export ? `export HF_ENDPOINT=${shellWord(endpoint)} HF_TOKEN=${token}` : token;
    // A pipe gets text, too, so that `$(copyset hub token BUCKET)` works.
    context.terminal.out(`${call.options.json ? JSON.stringify({ endpoint, token }) : text}\n`);
    return exitCodes.ok;
  },
});

export const hubCommands: readonly Command[] = [token];
