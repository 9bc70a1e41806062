/** Formats code and wraps comments: `npm run format [paths]`. */
import { glob, readFile, writeFile } from 'node:fs/promises';
import { packaged, root, run } from '../process.ts';
import { wrapComments } from './wrap-comments.ts';

const paths = process.argv.slice(2);

for await (const path of glob('{src,planner,console,deploy,tools,test,bench}/**/*.{ts,tsx}', { cwd: root })) {
  if (path.includes('/generated/') || (paths.length > 0 && !paths.some((each) => path.startsWith(each)))) continue;
  const text = await readFile(root + path, 'utf8');
  const wrapped = wrapComments(path, text);
  if (wrapped !== text) await writeFile(root + path, wrapped);
}

process.exitCode = await run(packaged('biome'), ['check', '--write', ...paths]);
