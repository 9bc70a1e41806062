import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse, stringify } from 'yaml';
import { parseExposition } from '../../../planner/exposition.ts';
import { anchorsOf } from '../../../tools/docs/markdown.ts';
import { freePort, kill } from '../../../tools/engines/child.ts';
import { installIfPossible } from '../../../tools/engines/debian.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { backupFlags } from '../../features/backup/support.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { S3Client } from '../../support/client.ts';
import { copyset, type DevProcess, startDev } from '../../support/dev-process.ts';

type Panel = { readonly title: string; readonly targets: readonly { readonly expr: string }[] };
type Dashboard = { readonly panels: readonly Panel[] };
type Alerts = {
  readonly groups: readonly {
    readonly rules: readonly { readonly alert: string; readonly annotations: { readonly runbook: string } }[];
  }[];
};

const root = fileURLToPath(new URL('../../..', import.meta.url));
const rulesPath = join(root, 'deploy', 'monitoring', 'alerts.yaml');
const rules = await readFile(rulesPath, 'utf8');
const dashboard = JSON.parse(await readFile(join(root, 'deploy', 'monitoring', 'dashboard.json'), 'utf8')) as Dashboard;
const queries = dashboard.panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
/** A healthy single server has no series of these metrics. */
const siteMetrics = [
  'copyset_node_up',
  'copyset_survivable_node_failures',
  'copyset_catalog_missing_voters',
  'copyset_edge_members',
  'copyset_edge_pinned_missing_bytes',
  'copyset_edge_read_bytes',
  'copyset_edge_sent_bytes_total',
  'copyset_edge_used_bytes',
  'copyset_edge_saved_bytes',
  'copyset_link_state',
  'copyset_link_lag_seconds',
  'copyset_link_pending_bytes',
  'copyset_link_saved_bytes',
  'copyset_bucket_epoch',
  'copyset_standby_ready',
  'copyset_arbiter_up',
  'copyset_unreplicated_versions',
  'copyset_site_received_bytes',
];
let folder: string;
let dev: DevProcess;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-monitoring-'));
  // Reads work without the cache server, which does not exist.
  dev = await startDev(
    join(folder, 'store'),
    '--webhooks',
    'hook=http://127.0.0.1:1',
    '--cache',
    'redis://127.0.0.1:1',
    ...(await backupFlags(folder)),
  );
  using client = new S3Client(dev.ready);
  await client.createBucket('bucket');
  // With a quota, the size of the bucket is known at once.
  expect(await copyset('bucket', 'quota', 'bucket', '1TiB', '--dir', join(folder, 'store'))).toMatchObject({ code: 0 });
});

afterAll(async () => {
  await dev.end();
  await rm(folder, { recursive: true, force: true });
});

const missing = installIfPossible('promtool', 'prometheus');
const skipped = missing === undefined ? '' : `, skipped: ${missing}`;

test.skipIf(missing !== undefined)(
  `promtool accepts the rules and the queries of the dashboard${skipped}`,
  async () => {
    const promtool = (...args: readonly string[]) => promisify(execFile)('promtool', args);
    await promtool('check', 'rules', rulesPath);
    await promtool('test', 'rules', join(root, 'deploy', 'monitoring', 'alerts.test.yaml'));
    const recorded = queries.map((expr, at) => ({
      record: `query_${at}`,
      expr: expr.replaceAll('$__rate_interval', '5m'),
    }));
    const path = join(folder, 'queries.yaml');
    await writeFile(path, stringify({ groups: [{ name: 'dashboard', rules: recorded }] }));
    await promtool('check', 'rules', path);
  },
);

/** Requests of all kinds that the dashboard shows. */
async function useStore(): Promise<void> {
  using client = new S3Client(dev.ready);
  await client.put('bucket', 'key', randomBytes(100_000));
  await client.get('bucket', 'key');
  await client.get('bucket', 'missing');
}

test('a running store has all metrics of the alerts and the dashboard, except those of sites', async () => {
  await useStore();
  const text = await (await fetch(`${dev.ready.metrics}/metrics`)).text();
  const present = new Set(parseExposition(text).map(({ name }) => name));
  const used = [rules.replaceAll(/^ *#.*$/gm, ''), ...queries].flatMap((part) => part.match(/\bcopyset_\w+/g) ?? []);
  expect(used.length).toBeGreaterThan(20);
  expect(new Set(used.filter((name) => !present.has(name)))).toEqual(new Set(siteMetrics));
});

/** Starts a Prometheus with the rules. It scrapes the URLs as one store, and waits at most `interval` for each. */
async function startPrometheus(urls: readonly string[], interval: string) {
  const [port, own] = [await freePort(), await mkdtemp(join(folder, 'prometheus-'))];
  const job = { job_name: 'copyset', static_configs: [{ targets: urls.map((url) => new URL(url).host) }] };
  const global = { scrape_interval: interval, evaluation_interval: '1s' };
  await writeFile(join(own, 'config.yaml'), stringify({ global, rule_files: [rulesPath], scrape_configs: [job] }));
  const args = [`--config.file=${own}/config.yaml`, `--storage.tsdb.path=${own}/data`];
  const server = spawn('prometheus', [...args, `--web.listen-address=127.0.0.1:${port}`], { stdio: 'ignore' });
  const series = async (expr: string) => {
    const query = expr.replaceAll('$__rate_interval', '1m').replaceAll('$job', 'copyset');
    const response = await fetch(`http://127.0.0.1:${port}/api/v1/query?query=${encodeURIComponent(query)}`);
    const { data } = (await response.json()) as {
      data: { result: { metric: { alertname: string }; value: [number, string] }[] };
    };
    return data.result;
  };
  /** Returns one number for each series. */
  const values = async (expr: string) =>
    (await series(expr)).map(({ value: [, text] }) => Number(text)).filter(Number.isFinite);
  return { series, values, [Symbol.asyncDispose]: () => kill(server) };
}

const noServer = installIfPossible('prometheus', 'prometheus') ?? whyNoEtcd();

describe.skipIf(noServer !== undefined)(
  `Prometheus${noServer ? `, skipped: ${noServer}` : ''}`,
  { timeout: 400_000 },
  () => {
    const waiting = { timeout: 100_000, interval: 500 };

    test('has data for every query of the dashboard', async () => {
      await using prometheus = await startPrometheus([dev.ready.metrics], '1s');
      const wanted = queries.filter((query) => !siteMetrics.some((name) => query.includes(name)));
      const findEmpty = async () => {
        await useStore();
        const found = await Promise.all(wanted.map(prometheus.values));
        return wanted.filter((_, at) => found[at]?.length === 0);
      };
      await expect.poll(findEmpty, waiting).toEqual([]);
    });

    test('shows each node and volume of a site once, and has two alerts for a node that is down', async () => {
      const etcd = await startEtcd();
      onTestFinished(() => etcd.stop());
      await using site = await ServedSite.create(`etcd://${etcd.endpoint}/copyset`);
      const nodes = await Promise.all(['a', 'b', 'c'].map((name) => site.start(name, { args: ['--volumes', '1'] })));
      const urls = nodes.map(({ metrics }) => metrics);
      await using prometheus = await startPrometheus(urls, '3s');
      const panel = (title: string) =>
        prometheus.values(dashboard.panels.find((each) => each.title === title)?.targets[0]?.expr ?? title);
      await expect.poll(() => panel('Nodes up'), waiting).toEqual([1, 1, 1]);
      const spare = async () => (await panel('Node failures that the site survives')).toSorted((a, b) => a - b);
      await expect.poll(spare, waiting).toEqual([1, 2]);
      // Each node reports its own volume, and Prometheus scrapes the nodes at different moments.
      for (const title of ['Used space by volume', 'Volume read latency', 'Time since the last scrub'])
        await expect.poll(() => panel(title), { ...waiting, message: title }).toHaveLength(3);

      await nodes[0]?.client.createBucket('bucket');
      await nodes[2]?.stop();
      await nodes[0]?.client.put('bucket', 'key', randomBytes(100_000));
      // These alerts depend on the disk of the machine that runs the test.
      const ofMachine = 'Copyset(VolumeNearlyFull|VolumeNoRoom|NodeSystemDiskLow)';
      const alerts = async () =>
        (await prometheus.series(`ALERTS{alertname!~"${ofMachine}"}`)).map(({ metric }) => metric.alertname).toSorted();
      // The test's etcd has one member, which is a warning from the start. The last alert is only pending until the
      // one before it fires, as the tests of the rules show.
      await expect
        .poll(alerts, waiting)
        .toEqual(['CopysetCatalogNoRedundancy', 'CopysetNoSpareNode', 'CopysetNodeDown', 'CopysetNodeNotStarting']);
      expect(await panel('Problems')).toEqual([1]);
    });
  },
);

test('every alert has a name of its own, and a section that says what to do', () => {
  const alerts = (parse(rules) as Alerts).groups.flatMap((group) => group.rules);
  expect(new Set(alerts.map(({ alert }) => alert)).size).toBe(alerts.length);
  const sections = ['docs/operating/alerts.md', 'docs/reference/status-codes.md'].flatMap((page) =>
    anchorsOf(page).map((anchor) => `/usr/share/doc/copyset/${page}#${anchor}`),
  );
  expect(alerts.filter(({ annotations }) => !sections.includes(annotations.runbook))).toEqual([]);
});
