import { expect, test } from 'vitest';
import { SimTime } from '../../../test/support/sim-clock.ts';
import { MetricRegistry } from '../../base/observe/metrics/registry.ts';
import { busiestTeams } from '../../contracts/admin/teams.ts';
import { TeamMeter } from './team-usage.ts';

const request = { team: 'user:lab', code: undefined, sentBytes: 10, receivedBytes: 1 };

function startMeter() {
  const [time, metrics] = [new SimTime(), new MetricRegistry()];
  const clock = time.clock();
  const pass = (ms: number) => time.run(clock.sleep(ms), 2 * ms, 'a pause');
  return { metrics, meter: new TeamMeter(metrics, clock), pass };
}

test('the status forgets a request after a minute, and the counters keep it', async () => {
  const { meter, metrics, pass } = startMeter();
  meter.add({ ...request, delayMs: 1500, code: 'SlowDown' });
  await pass(59_000);
  meter.add({ ...request, code: 'AccessDenied' });
  const two = { team: 'user:lab', requests: 2, sentBytes: 20, receivedBytes: 2, threadMs: 0 };
  expect(meter.lastMinute()).toEqual([{ ...two, delayed: 1, refused: 1 }]);
  await pass(1000);
  meter.add(request);
  expect(meter.lastMinute()).toEqual([{ ...two, delayed: 0, refused: 0 }]);
  await pass(60_000);
  expect(meter.lastMinute()).toEqual([]);
  expect(metrics.print()).toContain('copyset_team_delay_seconds_total{team="user:lab"} 1.5\n');
  expect(metrics.print()).toContain('copyset_team_refused_total{team="user:lab"} 1\n');
});

test("a team's background work appears in the status, and the server's only in the metrics", () => {
  const { meter, metrics } = startMeter();
  meter.add(request);
  for (const team of ['user:rules', 'server']) meter.addThreadTime(team, 1500);
  expect(busiestTeams(meter.lastMinute())).toMatchObject([
    { team: 'user:rules', threadMs: 1500 },
    { team: 'user:lab' },
  ]);
  expect(metrics.print()).toContain('copyset_team_thread_seconds_total{team="server"} 1.5\n');
});

test('a refusal by the site to which a request was forwarded counts here too', () => {
  const { meter } = startMeter();
  meter.add({ ...request, isRefusedThere: true });
  expect(meter.lastMinute()).toMatchObject([{ refused: 1 }]);
});

test('200 teams are named, and the rest are counted together', () => {
  const { meter, metrics } = startMeter();
  for (let at = 0; at < 500; at++) meter.add({ ...request, team: `user:${at % 250}` });
  expect(metrics.print().match(/^copyset_team_requests_total\{team="user:\d+"\} 2$/gm)).toHaveLength(200);
  expect(metrics.print()).toContain('copyset_team_requests_total{team="other"} 100\n');
});

test('the ten busiest teams are chosen after the nodes are added up, by requests and bytes', () => {
  const usages = ['a', 'b'].flatMap((node) => {
    const { meter } = startMeter();
    for (let at = 0; at < 36; at++) meter.add({ ...request, team: `user:${node}${at % 12}` });
    for (let at = 0; at < 2; at++) meter.add({ ...request, team: 'user:everywhere' });
    meter.add({ ...request, team: 'user:large', receivedBytes: 2 ** 30 });
    return meter.lastMinute();
  });
  const busiest = busiestTeams(usages);
  expect(busiest).toHaveLength(10);
  expect(busiest.slice(0, 2)).toMatchObject([{ team: 'user:large' }, { team: 'user:everywhere', requests: 4 }]);
});
