import { setImmediate as nextIteration } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { startTestS3Api } from '../../../../test/support/s3-api.ts';
import { seededRandom } from '../../../base/random.ts';
import { currentTeam } from '../../../base/teams/current-team.ts';
import { type Kv, withCommit } from '../../../store/kv/kv.ts';
import { MemoryKv } from '../../../store/kv/memory/memory-kv.ts';

test('one iteration of the event loop answers only some of the clients that are ready', async () => {
  await using s3 = await startTestS3Api();
  const connections = await Promise.all(Array.from({ length: 300 }, () => s3.connect()));
  const ask = { method: 'HEAD', target: '/bucket' };
  // The server has accepted all earlier connections when it answers on a new one.
  await s3.ask(ask);
  const { headers } = s3.sign(ask);
  for (const connection of connections) connection.sendHead(ask.method, ask.target, headers);
  while (s3.records.length <= connections.length) {
    const before = s3.records.length;
    await nextIteration();
    expect(s3.records.length - before).toBeLessThan(200);
  }
  expect(new Set(s3.records.map(({ status }) => status))).toEqual(new Set([200]));
});

test('requests read the catalog in the time slice of their team', async () => {
  const inner = new MemoryKv({ random: seededRandom(1) });
  const teams = new Set<string | undefined>();
  const range: Kv['range'] = (query, options) => {
    teams.add(currentTeam());
    return inner.range(query, options);
  };
  await using s3 = await startTestS3Api({ kv: { ...withCommit(inner, inner.commit.bind(inner)), range } });
  for (const query of ['', '?list-type=2', '?versions', '?uploads', '/object']) {
    teams.clear();
    await s3.get(`/bucket${query}`);
    expect(teams, query).toContain('root');
  }
});
