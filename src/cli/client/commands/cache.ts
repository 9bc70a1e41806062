/** Reads, writes and deletes the values of the application cache. */
import { readFile } from 'node:fs/promises';
import { buffer } from 'node:stream/consumers';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { type CacheClient, cacheOn } from '../../../clients/s3/cache/values.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { connectS3, credentialsFor, endpointOptionNames } from '../../common/connect-s3.ts';
import { withHint } from '../../common/report-error.ts';
import { type Call, defineCommand } from '../options/table.ts';

const key = { name: 'key', text: 'BUCKET/NAME' };
const connection = ['hosts', ...endpointOptionNames] as const;
type CacheCall = Call<(typeof connection)[number]>;

async function connect(call: CacheCall, context: CommandContext): Promise<CacheClient> {
  const { hosts, dir } = call.options;
  if (hosts.length === 0) return cacheOn([await connectS3(call, context, { maxConnections: 1, maxAttempts: 1 })]);
  const { connectCache } = await import('../../../clients/s3/cache/client.ts');
  return connectCache({ hosts, credentials: await credentialsFor(dir, context) });
}

async function withCache<T>(
  call: CacheCall,
  context: CommandContext,
  use: (cache: CacheClient, key: string) => Promise<T>,
) {
  const cache = await connect(call, context);
  const [name = ''] = call.args;
  try {
    return await use(cache, name);
  } catch (error) {
    if (!isCopysetError(error, 'not_found')) throw error;
    throw withHint(error, `create it with ${cmd`copyset bucket create ${name.split('/', 1)} --expire-days 1`}`);
  } finally {
    cache.close();
  }
}

const get = defineCommand({
  name: 'cache get',
  text: 'write a value to standard output; the exit code is 4 if there is none, and 2 or 3 after an error',
  arguments: [key],
  options: connection,
  run: async (call, context) => {
    const value = await withCache(call, context, (cache, name) => cache.get(name));
    const { terminal } = context;
    if (value !== undefined) await terminal.outBytes(value);
    else if (terminal.errIsTerminal) terminal.err('There is no value.\n');
    return value === undefined ? exitCodes.noValue : exitCodes.ok;
  },
});

const set = defineCommand({
  name: 'cache set',
  text: 'store a file or standard input as a value',
  arguments: [key, { name: 'file', text: 'the value; by default standard input', optional: true }],
  options: ['ttlMs', ...connection],
  run: async (call, context) => {
    const [, file] = call.args;
    const value = file === undefined ? await buffer(process.stdin) : await readValue(file);
    await withCache(call, context, (cache, name) => cache.set(name, value, { ttlMs: call.options.ttlMs }));
    return exitCodes.ok;
  },
});

async function readValue(file: string): Promise<Uint8Array> {
  try {
    return await readFile(file);
  } catch (cause) {
    throw new CopysetError('request.invalid', `Cannot read the value: ${(cause as Error).message}`, { cause });
  }
}

const remove = defineCommand({
  name: 'cache rm',
  text: 'delete a value',
  arguments: [key],
  options: connection,
  run: async (call, context) => {
    await withCache(call, context, (cache, name) => cache.delete(name));
    return exitCodes.ok;
  },
});

export const cacheCommands = [get, set, remove];
