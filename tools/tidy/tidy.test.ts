import { describe, expect, test } from 'vitest';
import { ioFolders } from '../folder-rules.ts';
import { modules } from '../layers.ts';
import { layering } from './layering.ts';
import { findViolations, readTree } from './main.ts';
import { longFiles } from './sizes.ts';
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
    expect(messages('src/catalog/x.ts', "import { a } from '../kv/kv.ts';\nimport { b } from '../base/x.ts';")).toEqual(
      [],
    );
  });

  test('the error for a forbidden import lists the allowed modules', () => {
    const [message] = messages('src/kv/x.ts', "import { a } from '../catalog/x.ts';");
    expect(message).toBe('kv may not import catalog; it may import: base, observe, disk, rpc');
  });

  test.each(['src/catalog/x.ts', 'src/kv/x.ts', 'src/kv/memory/x.ts'])('%s may not import a driver', (path) => {
    expect(
      messages(path, `import { a } from '${path.split('/').length > 3 ? '../' : './'}../kv/sqlite/x.ts';`),
    ).toEqual([expect.stringContaining('kv/sqlite is a driver')]);
  });

  test.each(['src/server/x.ts', 'src/catalog/x.test.ts', 'src/catalog/x.bench.ts', 'src/catalog/x.conformance.ts'])(
    '%s may import a driver',
    (path) => {
      expect(messages(path, "import { a } from '../kv/sqlite/x.ts';")).toEqual([]);
    },
  );

  test('product code may not import tools, and every folder in src must be a module', () => {
    expect(messages('src/kv/x.ts', "import { a } from '../../tools/x.ts';")).toHaveLength(1);
    expect(messages('src/helpers/x.ts', '')).toEqual(['"helpers" is not a module in tools/layers.ts']);
  });

  test('the project follows the table', async () => {
    expect(layering(await readTree())).toEqual([]);
  });

  test('dynamic imports and re-exports are checked too', () => {
    expect(messages('src/kv/x.ts', "await import('../catalog/x.ts');")).toHaveLength(1);
    expect(messages('src/kv/x.ts', "export { a } from '../catalog/x.ts';")).toHaveLength(1);
  });

  test('any module may import the types of a driver', () => {
    expect(messages('src/catalog/x.ts', "import type { A } from '../kv/sqlite/x.ts';")).toEqual([]);
  });

  test('a module may import only modules that come before it, so the table has no cycle', () => {
    const names = Object.keys(modules);
    for (const [at, { imports }] of Object.values(modules).entries()) {
      expect(names.slice(0, at)).toEqual(expect.arrayContaining([...imports]));
    }
  });

  test('files may not import each other, not even for types', () => {
    const first = parseSource('src/kv/a.ts', "import { b } from './b.ts';");
    const second = parseSource('src/kv/b.ts', "import type { A } from './a.ts';");
    expect(findViolations([first, second])).toMatchObject([
      { message: 'import cycle: src/kv/a.ts -> src/kv/b.ts -> src/kv/a.ts' },
    ]);
  });

  test('the folders with exceptions exist', () => {
    for (const folder of ioFolders) expect(Object.keys(modules)).toContain(folder.split('/')[0]);
  });
});

describe('sizes', () => {
  test('a file of 400 lines is allowed, one more line is not', () => {
    expect(messages('src/kv/x.ts', lines(400, '//'))).toEqual([]);
    expect(messages('src/kv/x.ts', lines(401, '//'))).toEqual([expect.stringContaining('401 lines, at most 400')]);
  });

  test('every exception has a reason', () => {
    for (const reason of Object.values(longFiles)) expect(reason.length).toBeGreaterThan(20);
  });

  test('a line of 121 columns is rejected', () => {
    expect(messages('src/kv/x.ts', `// ${'x'.repeat(118)}`)).toEqual(['121 columns, at most 120']);
  });

  test.each(['function f() {', 'const f = () => {', 'class A { f() {'])('"%s ..." of 71 lines is rejected', (start) => {
    const text = `${start}\n${lines(69, '  a();')}}${start.startsWith('class') ? '}' : ''}`;
    expect(messages('src/kv/x.ts', text)).toEqual([expect.stringContaining('a function of 71 lines, at most 70')]);
  });

  test('a test suite may be longer than a function', () => {
    const suite = `describe('x', () => {\n${lines(80, "  test('y', () => {});")}});`;
    expect(messages('src/kv/x.test.ts', suite)).toEqual([]);
    expect(messages('src/kv/x.ts', suite)).toHaveLength(1);
  });

  test('four positional parameters, then options', () => {
    expect(messages('src/kv/x.ts', 'export const f = (a, b, c, z, options) => a;')).toEqual([]);
    expect(messages('src/kv/x.ts', 'export const f = (a, b, c, z, { signal } = {}) => a;')).toEqual([]);
    expect(messages('src/kv/x.ts', 'export const f = (a, b, c, z, d) => a;')).toHaveLength(1);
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
    ['process.env.HOME', 'an option'],
    ["new Error('x')", 'CopysetError'],
  ])('the error for %s names the replacement', (use, instead) => {
    expect(messages('src/kv/x.ts', `export const a = ${use};`)).toEqual([expect.stringContaining(instead)]);
  });

  test('similar code is allowed', () => {
    const text =
      "export const a = [new Date(1), clock.now(), 'Date.now()', env.process, /Math.random()/]; // setTimeout()";
    expect(messages('src/kv/x.ts', text)).toEqual([]);
  });

  test('tests may read the clock, but random numbers need a seed', () => {
    expect(messages('src/kv/x.test.ts', 'setTimeout(f, Date.now());')).toEqual([]);
    expect(messages('src/kv/x.test.ts', 'Math.random();')).toHaveLength(1);
  });

  test('node modules are only allowed in some folders, their types everywhere', () => {
    const text = "import { readFile } from 'node:fs/promises';";
    expect(messages('src/catalog/x.ts', text)).toEqual([expect.stringContaining('node:fs/promises')]);
    expect(messages('src/kv/sqlite/x.ts', text)).toEqual([]);
    expect(messages('src/catalog/x.ts', "import type { Readable } from 'node:stream';")).toEqual([]);
  });

  test('unfinished work and module state are rejected', () => {
    expect(messages('src/kv/x.ts', `// ${'TO'}${'DO'}: later`)).toEqual([expect.stringContaining('unfinished')]);
    expect(messages('src/kv/x.ts', 'let count = 0;')).toEqual([expect.stringContaining('module state')]);
  });
});
