import { existsSync, readdirSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { ioFolders } from '../folder-rules.ts';
import { folders, modules } from '../layers.ts';
import { root } from '../process.ts';
import { findViolations } from './main.ts';
import { parseSource } from './source.ts';

/** The violations in a file with this content. */
function messages(path: string, text: string, others: readonly string[] = []): string[] {
  const sources = [parseSource(path, text), ...others.map((other) => parseSource(other, ''))];
  return findViolations(sources).map(({ message }) => message);
}

function lines(count: number, text: string): string {
  return `${text}\n`.repeat(count);
}

describe('layers', () => {
  test('a module may import what its row in the table allows', () => {
    expect(
      messages('src/store/catalog/x.ts', "import { a } from '../kv/kv.ts';\nimport { b } from '../../base/x.ts';"),
    ).toEqual([]);
  });

  test('the error for a forbidden import lists the allowed modules', () => {
    const [message] = messages('src/store/kv/x.ts', "import { a } from '../catalog/x.ts';");
    expect(message).toBe('store/kv may not import store/catalog; it may import: base, store/disk, store/rpc');
  });

  test.each(['src/store/catalog/x.ts', 'src/store/kv/x.ts', 'src/store/kv/memory/x.ts'])(
    '%s may not import a driver',
    (path) => {
      expect(
        messages(path, `import { a } from '${path.split('/').length > 4 ? '../' : './'}../kv/sqlite/x.ts';`),
      ).toEqual([expect.stringContaining('kv/sqlite is a driver')]);
    },
  );

  test.each(['src/store/startup/x.ts', 'src/store/catalog/x.test.ts', 'src/store/catalog/x.conformance.ts'])(
    '%s may import a driver',
    (path) => {
      expect(messages(path, "import { a } from '../kv/sqlite/x.ts';")).toEqual([]);
    },
  );

  test('product code may not import tools, and every folder in src must be a module', () => {
    expect(messages('src/store/kv/x.ts', "import { a } from '../../../tools/x.ts';")).toHaveLength(1);
    expect(messages('src/helpers/x.ts', '')).toEqual(['the file is in no module of tools/layers.ts']);
  });

  test('src has exactly the eight folders', () => {
    expect(readdirSync(`${root}src`).sort()).toEqual(Object.keys(folders).sort());
  });

  test.each(['store/object', 'api/admin', 'api/s3'])('%s may not import a feature, not even its types', (module) => {
    expect(messages(`src/${module}/x.ts`, "import type { A } from '../../features/sites/x.ts';")).toEqual([
      expect.stringContaining('may not import features/: a folder imports only the folders below it'),
    ]);
  });

  test('no feature imports another one, except that edges use sites', () => {
    const text = "import { a } from '../sites/x.ts';";
    expect(messages('src/features/edge/x.ts', text)).toEqual([]);
    expect(messages('src/features/targets/x.ts', text)).toEqual([
      expect.stringContaining('connect features in server/'),
    ]);
  });

  test.each(['store/object', 'api/s3', 'server', 'cli/server'])('an everyday command may not import %s', (module) => {
    expect(messages('src/cli/client/x.ts', `import type { A } from '../../${module}/x.ts';`)).toEqual([
      expect.stringContaining('it works without a server'),
    ]);
  });

  test('a layer of the sites imports only the layers and the contracts below it, even for types', () => {
    const check = (from: string, to: string) =>
      messages(`src/features/sites/${from}`, `import type { A } from '${to}';`);
    expect(check('link/x.ts', '../roles/x.ts')).toEqual([]);
    expect(check('group/wire/x.ts', '../../replication.ts')).toEqual([]);
    expect(check('roles/x.ts', '../link/x.ts')).toEqual([expect.stringContaining('roles may not import link')]);
    expect(check('admin/x.ts', '../start.ts')).toHaveLength(1);
    expect(check('replication.ts', './group/x.ts')).toHaveLength(1);
    expect(check('other.ts', './peers.ts')).toEqual(['the file is in no layer of tools/layers.ts']);
  });

  test('dynamic imports and re-exports are checked too', () => {
    expect(messages('src/store/kv/x.ts', "await import('../catalog/x.ts');")).toHaveLength(1);
    expect(messages('src/store/kv/x.ts', "export { a } from '../catalog/x.ts';")).toHaveLength(1);
  });

  test.each([
    "import { a } from 'copyset';",
    "import { a } from 'copyset-planner/x.ts';",
    "export type A = import('../catalog/x.ts').A;",
  ])('an import that the rules cannot follow is refused: %s', (text) => {
    expect(messages('src/store/kv/x.ts', text)).toHaveLength(1);
  });

  test('any module may import the types of a driver', () => {
    expect(messages('src/store/catalog/x.ts', "import type { A } from '../kv/sqlite/x.ts';")).toEqual([]);
  });

  test('a module may import only modules that come before it, so the table has no cycle', () => {
    const names = Object.keys(modules);
    for (const [at, { imports }] of Object.values(modules).entries()) {
      expect(names.slice(0, at)).toEqual(expect.arrayContaining([...imports]));
    }
  });

  test('files may not import each other, not even for types', () => {
    const first = parseSource('src/store/kv/a.ts', "import { b } from './b.ts';");
    const second = parseSource('src/store/kv/b.ts', "import type { A } from './a.ts';");
    expect(findViolations([first, second])).toMatchObject([
      { message: 'import cycle: src/store/kv/a.ts -> src/store/kv/b.ts -> src/store/kv/a.ts' },
    ]);
  });

  test('the folders with exceptions exist', () => {
    for (const folder of ioFolders)
      expect(existsSync(`${root}src/${folder}`) || existsSync(root + folder), folder).toBe(true);
  });
});

describe('sizes', () => {
  test('a file of 600 lines is allowed, one more line is not', () => {
    expect(messages('src/store/kv/x.ts', lines(600, '//'))).toEqual([]);
    expect(messages('src/store/kv/x.ts', lines(601, '//'))).toEqual([
      expect.stringContaining('601 lines, at most 600'),
    ]);
  });

  test('object literals, tables and types do not count, but the functions in them do', () => {
    const inFunction = (body: string) => messages('src/store/kv/x.ts', `function f() {\n${body}\n}`);
    expect(inFunction(`return {\n${lines(700, 'a: 1,')}};`)).toEqual([]);
    expect(inFunction(`return [\n${lines(700, '1,')}];`)).toEqual([]);
    expect(inFunction(`type A = {\n${lines(700, 'a: 1;')}};`)).toEqual([]);
    const method = `a() {\n${lines(40, 'b();')}},`;
    expect(inFunction(`return {\n${lines(2, method)}};`)).toEqual([expect.stringContaining('a function of 84 lines')]);
  });

  test('a line of 121 columns is rejected', () => {
    expect(messages('src/store/kv/x.ts', `// ${'x'.repeat(118)}`)).toEqual(['121 columns, at most 120']);
  });

  test.each(['function f() {', 'const f = () => {', 'class A { f() {'])('"%s ..." of 71 lines is rejected', (start) => {
    const text = `${start}\n${lines(69, '  a();')}}${start.startsWith('class') ? '}' : ''}`;
    expect(messages('src/store/kv/x.ts', text)).toEqual([
      expect.stringContaining('a function of 71 lines, at most 70'),
    ]);
  });

  test('a test suite may be longer than a function', () => {
    const suite = `describe('x', () => {\n${lines(80, "  test('y', () => {});")}});`;
    expect(messages('src/store/kv/x.test.ts', suite)).toEqual([]);
    expect(messages('src/store/kv/x.ts', suite)).toHaveLength(1);
  });

  test('four positional parameters, then options', () => {
    expect(messages('src/store/kv/x.ts', 'export const f = (a, b, c, z, options) => a;')).toEqual([]);
    expect(messages('src/store/kv/x.ts', 'export const f = (a, b, c, z, { signal } = {}) => a;')).toEqual([]);
    expect(messages('src/store/kv/x.ts', 'export const f = (a, b, c, z, d) => a;')).toHaveLength(1);
  });
});

describe('bans', () => {
  test.each([
    ['Date.now()', 'Clock.wallMs'],
    ['new Date()', 'Clock.wallMs'],
    ['performance.now()', 'Clock.monotonicMs'],
    ['setTimeout(f, 1)', 'Clock.sleep'],
    ['setInterval(f, 1)', 'Clock.sleep'],
    ['setImmediate(f)', 'Clock.sleep'],
    ['AbortSignal.timeout(1)', 'deadline()'],
    ['Math.random()', 'Random'],
    ['crypto.randomUUID()', 'Random'],
    ['versionCodec.encode(v)', 'planVersions()'],
    ['tombstonePut(b, v, 1)', 'planVersions()'],
    ['process.env.HOME', 'an option'],
    ["new Error('x')", 'CopysetError'],
  ])('the error for %s names the replacement', (use, instead) => {
    expect(messages('src/store/kv/x.ts', `export const a = ${use};`)).toEqual([expect.stringContaining(instead)]);
  });

  test('similar code is allowed', () => {
    const text =
      "export const a = [new Date(1), clock.now(), 'Date.now()', env.process, /Math.random()/]; // setTimeout()";
    expect(messages('src/store/kv/x.ts', text)).toEqual([]);
  });

  test('tests may read the clock, but random numbers need a seed', () => {
    expect(messages('src/store/kv/x.test.ts', 'setTimeout(f, Date.now());')).toEqual([]);
    expect(messages('src/store/kv/x.test.ts', 'Math.random();')).toHaveLength(1);
  });

  test('node modules are only allowed in some folders, their types everywhere', () => {
    const text = "import { readFile } from 'node:fs/promises';";
    expect(messages('src/store/catalog/x.ts', text)).toEqual([expect.stringContaining('node:fs/promises')]);
    expect(messages('src/store/kv/sqlite/x.ts', text)).toEqual([]);
    expect(messages('src/store/catalog/x.ts', "import type { Readable } from 'node:stream';")).toEqual([]);
  });

  test.each([
    'socket._handle?.fd;',
    "socket['_parent'];",
    'const { _readableState: state } = socket;',
    "socket.on('_tlsError', f);",
    "Reflect.get(socket, '_handle');",
    'Object.getOwnPropertySymbols(socket);',
    "process.binding('tcp_wrap');",
    "internalBinding('tcp_wrap');",
    "import { HTTPParser } from 'node:_http_common';",
  ])('one folder may use the private interface of Node in %s', (text) => {
    expect(messages('src/base/net/x.ts', text)).toEqual([expect.stringContaining('base/node-internals')]);
    expect(messages('src/base/node-internals/x.ts', text)).toEqual([]);
  });

  test('other names with an underscore are allowed', () => {
    expect(
      messages('src/base/net/x.ts', "f({ _id: 1 }, name.endsWith('_total'), (_request) => wasm._initialize());"),
    ).toEqual([]);
  });

  test('unfinished work and module state are rejected', () => {
    expect(messages('src/store/kv/x.ts', `// ${'TO'}${'DO'}: later`)).toEqual([expect.stringContaining('unfinished')]);
    expect(messages('src/store/kv/x.ts', 'let count = 0;')).toEqual([expect.stringContaining('module state')]);
  });
});

describe('packed code', () => {
  test.each([
    ['const x = { ...{ a, b }, c };', 'write its fields directly'],
    ['[this.a, this.b] = [a, b];', 'write one per line'],
    ['[a, b] = [b, also];', 'write one per line'],
  ])('%s is rejected', (code, advice) => {
    expect(messages('src/base/x.ts', code)).toEqual([expect.stringContaining(advice)]);
  });

  test.each([
    'const x = { ...a, ...(b && { b }) };',
    '[this.a, this.b] = [this.b, this.a];',
    '[a, b] = [b, a + b];',
    '[a, b] = pair;',
  ])('%s is allowed', (code) => {
    expect(messages('src/base/x.ts', code)).toEqual([]);
  });
});

test.each([
  ['function f(kv: Kv): Wrapper<Kv> { return { ...kv, get }; }', 1],
  ['const f = (store: ObjectStore): ObjectStore => ({ get });', 1],
  ['function f(kv: Kv): Wrapper<Kv> { return { get, limits: { ...kv.limits } }; }', 0],
  ['const f = (keys: KeyStore): KeyStore => ({ findKeyChain });', 1],
  ['const f = (kv: Kv): KeyStore => ({ findKeyChain });', 0],
  ['function f(kv: Kv): Kv { return withCommit(kv, commit); }', 0],
])('the wrapper `%s` has %i violations', (text, count) => {
  expect(messages('src/store/kv/x.ts', text)).toHaveLength(count);
});

describe('the wording of messages', () => {
  test.each([
    "error.message.includes('full');",
    'report?.problem?.toLowerCase().startsWith(start);',
    "/full/.test(lastError ?? '');",
    'pattern.exec(String(error));',
    "summary.replace(/bucket/, '');",
    "reason === 'a sync failed';",
  ])('%s is allowed only in tests and for other programs', (text) => {
    expect(messages('src/cli/x.ts', text)).toEqual([expect.stringContaining('wording')]);
    expect(messages('src/cli/x.test.ts', text)).toEqual([]);
    expect(messages('src/clients/webhdfs/failure.ts', text)).toEqual([]);
  });

  test.each(["details.reason === 'quota';", "message.split('.');", "key.includes('a b');"])('%s is allowed', (text) => {
    expect(messages('src/cli/x.ts', text)).toEqual([]);
  });
});

test.each([
  ['`run \\`copyset rm #{key}\\``', 1],
  ['`#{sudo}copyset serve --dir #{dir}`', 1],
  ['`Next:\n  aws s3 ls #{url}`', 1],
  ['`run #{cmd`copyset rm #{key}`}`', 0],
  ['`\\`copyset status\\` shows #{key}`', 0],
])('a printed command with a value needs the template: %s', (text, count) => {
  expect(messages('src/cli/x.ts', text.replaceAll('#', '$'))).toHaveLength(count);
});
