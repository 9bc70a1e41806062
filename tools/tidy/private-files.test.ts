import { expect, test } from 'vitest';
import { parseInterface } from '../interfaces.ts';
import { privateFiles } from './private-files.ts';
import { parseSource } from './source.ts';

const readme = `
- [prose.ts](prose.ts) is only mentioned.
<!-- printed: interface -->
Other modules may import only these files:

- [kv.ts](kv.ts): It is like [pages.ts](pages.ts).

These files are only for the modules of \`store/\`:

- [etcd/members.ts](etcd/members.ts)
<!-- end -->
- [later.ts](later.ts)
`;
const interfaces = new Map([['store/kv', parseInterface(readme, 'store/kv')]]);
const users = {
  'src/server/a.ts': "import { a } from '../store/kv/kv.ts';",
  'src/store/catalog/a.ts': "import { a } from '../kv/etcd/members.ts';",
};

function check(files: Record<string, string>): string[] {
  const sources = Object.entries(files).map(([path, text]) => parseSource(path, text));
  return privateFiles(sources, interfaces).map(({ path, message }) => `${path}: ${message}`);
}

test('the interface may be imported, and a module and tests may import anything', () => {
  const others = {
    'src/store/catalog/b.ts': "import { a } from '../kv/kv.ts';",
    'src/store/kv/b.ts': "import { a } from './pages.ts';",
    'src/server/b.test.ts': "import { a } from '../store/kv/pages.ts';",
    'bench/b.ts': "import { a } from '../src/store/kv/pages.ts';",
  };
  expect(check({ ...users, ...others })).toEqual([]);
});

test.each([
  "import { a } from '../kv/pages.ts';",
  "import type { A } from '../kv/prose.ts';",
  "export { a } from '../kv/later.ts';",
  "await import('../kv/pages.ts');",
])('any other file is refused: %s', (text) => {
  expect(check({ ...users, 'src/store/catalog/b.ts': text })).toEqual([
    expect.stringMatching(/^src\/store\/catalog\/b.ts: .* is private to store\/kv; use .*src\/store\/kv\/README.md$/),
  ]);
});

test.each([
  ['src/server/b.ts', '..'],
  ['console/b.ts', '../src'],
])('a file for the folder is refused to %s', (path, src) => {
  expect(check({ ...users, [path]: `import { a } from '${src}/store/kv/etcd/members.ts';` })).toEqual([
    expect.stringContaining('store/kv/etcd/members.ts is private to store/;'),
  ]);
});

test('an interface may not offer more than the product uses', () => {
  const files = {
    'src/store/catalog/a.ts': "import { a } from '../kv/kv.ts';",
    'src/store/catalog/a.test.ts': "import { a } from '../kv/etcd/members.ts';",
  };
  expect(check(files)).toEqual([
    'src/store/kv/README.md: no other module imports etcd/members.ts; remove it from the interface',
    'src/store/kv/README.md: only store/ imports kv.ts; move it to the list for that folder',
  ]);
});

test('a file in both lists is for all modules', () => {
  const both = readme.replace('- [kv.ts]', '- [etcd/members.ts](etcd/members.ts)\n- [kv.ts]');
  expect(parseInterface(both, 'store/kv').get('etcd/members.ts')).toBe('all');
});
