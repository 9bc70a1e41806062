/** Records the files that a process really loads. The rules for imports cannot see what the program on top loads. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Server, startServer } from '../../src/server/library/index.ts';

const root = new URL('../../', import.meta.url);

const recorder = `
  import { writeSync } from 'node:fs';
  import { registerHooks } from 'node:module';
  registerHooks({ load: (url, context, next) => (writeSync(2, 'loaded ' + url + '\\n'), next(url, context)) });
`;

/**
 * Runs Node, and returns the paths below src/ that it has loaded. Rejects if the process fails, or loads all of
 * undici, which takes 100 ms.
 */
async function filesLoadedBy(...args: readonly string[]): Promise<readonly string[]> {
  const { stderr } = await promisify(execFile)(
    process.execPath,
    ['--import', `data:text/javascript,${encodeURIComponent(recorder)}`, ...args],
    { cwd: fileURLToPath(root), env: {} },
  );
  expect(stderr).not.toContain('/node_modules/undici/index.js');
  const prefix = `loaded ${new URL('src/', root).href}`;
  return stderr.split('\n').flatMap((line) => (line.startsWith(prefix) ? line.slice(prefix.length) : []));
}

const isOfServer = (path: string) => /^(store|api|features|server|cli\/server)\//.test(path);

/** These files only declare options. A command needs them to read the configuration file of its server. */
const declaresOptions = (path: string) => path.endsWith('/options.ts') || path === 'server/options/table.ts';

let server: Server;
beforeAll(async () => {
  server = await startServer({ buckets: ['models'] });
});
afterAll(() => server.stop());

test.each([
  ['copyset/cache', 'clients/s3/cache/client.ts'],
  ['copyset/locks', 'clients/s3/locks.ts'],
])('%s loads nothing of the server', async (entry, file) => {
  const files = await filesLoadedBy('--eval', `import('${entry}')`);
  expect(files).toContain(file);
  expect(files.filter(isOfServer)).toEqual([]);
});

test('a program that calls the admin API loads only the entry of the library', async () => {
  const program = `import('copyset').then(({ connectAdmin }) => connectAdmin(process.argv[1]).status({}))`;
  const files = await filesLoadedBy('--eval', program, server.directory);
  expect(files.filter(isOfServer).toSorted()).toEqual(['server/library/index.ts', 'server/library/start-server.ts']);
});

test.each(['ls s3://models', 'status', 'volume ls', 'edge ls'])(
  '`copyset %s` loads nothing of the server',
  async (line) => {
    const files = await filesLoadedBy('src/cli/main.ts', ...line.split(' '), '--dir', server.directory);
    expect(files).toContain('clients/admin/client.ts');
    expect(files.filter((path) => isOfServer(path) && !declaresOptions(path))).toEqual([]);
  },
);

test('`copyset ls` loads no other command, and nothing that transfers files', async () => {
  const files = await filesLoadedBy('src/cli/main.ts', 'ls', '--dir', server.directory);
  expect(files.filter((path) => /^cli\/client\/(commands|transfer)\//.test(path))).toEqual([
    'cli/client/commands/ls.ts',
  ]);
});
