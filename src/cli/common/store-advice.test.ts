import { expect, test } from 'vitest';
import { issue } from '../../contracts/admin/issues.ts';
import { adviceOf } from './store-advice.ts';

const printing = { flags: ['--dir', '/a $& b'], showsCodes: true };

test('only the commands that run here get the flags, and text from clients is no command', () => {
  const found = issue(
    'volume.lost',
    {},
    (offer) =>
      `${offer('copyset a', { node: 'n1' })} ${offer('copyset b', { node: 'n2' })} ` +
      `${offer('copyset c', { site: 'x' })} ` +
      `${offer('etcdctl d')} \`copyset e\``,
  );
  expect(adviceOf({ issues: [found], node: 'n1', group: { self: 'own' } }, printing)).toEqual({
    problems: ["`copyset a --dir '/a $& b'` `copyset b` `copyset c` `etcdctl d` `copyset e` [volume.lost]"],
    warnings: [],
  });
});
