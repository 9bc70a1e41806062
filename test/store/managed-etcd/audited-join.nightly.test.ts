import { expect, test } from 'vitest';
import { admitCall } from '../../../src/store/managed-etcd/admission/calls.ts';
import { invitationIdentity, parseInvitation } from '../../../src/store/managed-etcd/admission/invitation.ts';
import { callNode } from '../../../src/store/managed-etcd/site-calls.ts';
import { followAdvice } from '../../support/advice.ts';
import { ManagedSite } from './managed-site.ts';
import { skipWithoutEtcd } from './needs-etcd.ts';

skipWithoutEtcd();

test('a machine that gets the keys is audited, and listed until it is forgotten', async () => {
  await using site = await ManagedSite.create({ disks: 3 });
  const a = await site.init('a');
  await site.invite(a);
  const { secret, addresses } = parseInvitation(site.invitation);
  const entrance = { identity: invitationIdentity, secret, address: addresses[0] ?? '' };
  const nested = JSON.parse('{"hostName":[[["nested"]]],"addresses":{}}');
  await expect(callNode(entrance, admitCall, nested, {})).rejects.toMatchObject({ code: 'access.denied' });
  const thief = site.machine('thief');
  await thief.json('node', 'join', site.invitation, ...thief.flags, '--no-start');
  expect(await a.json('node', 'ls')).toMatchObject([{ name: 'a' }, { name: 'thief', awaitsStart: true }]);
  await followAdvice('node.not_started', a.directory);
  await site.join('b');
  const { nodes, issues } = await a.status();
  expect(nodes?.map(({ name }) => name)).toEqual(['a', 'b']);
  expect(issues.map(({ code }) => code)).not.toContain('node.not_started');

  const log = a.program?.err ?? '';
  const lines = log.split('\n').filter((line) => /"action":"node:.*"result":"ok"/.test(line));
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { who: 'site key', action: 'node:invite' },
    { who: 'invitation', action: 'node:join', created: 'thief', source: expect.stringContaining('127.') },
    { created: 'b' },
  ]);
  // A refused join is only a note, which takes no space in the audit queues.
  expect(log.match(/"node:join".*"started"/g)).toHaveLength(2);
  expect(log).toMatch(/"node:join".*"refused"/);
  expect(log).not.toContain('nested');
  expect(log).not.toContain(site.rootKey.secretAccessKey);
});
