/** The packaged Helm chart renders valid manifests, and rejects values that cannot work. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { version } from '../../../deploy/release/files.ts';
import { pythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { clients, programsOf } from './conda.ts';
import { releaseFile } from './release-files.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const withoutDisks = ['--values', join(root, 'test/project/deploy/all-values.yaml')];
const withDisks = ['--set', 'replicaCount=3,catalog.existingSecret=catalog,rootKey.existingSecret=root'];
const withAdmin = 'adminService.enabled=true,adminService.tlsSecret=tls';
const programs = await programsOf('helm', clients);
let folder: string;
let chart: string;

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'copyset-helm-'));
  if ('bin' in programs) chart = await releaseFile('chart', folder);
});

afterAll(() => rm(folder, { recursive: true }));

describeClient('Helm', programs, ({ bin }) => {
  const helm = join(bin, 'helm');
  const render = (...values: readonly string[]) => output(helm, ['template', 'copyset', chart, ...values], process.env);

  test('accepts the chart', async () => {
    for (const values of [[], withDisks, withoutDisks])
      await output(helm, ['lint', '--strict', chart, ...values], process.env);
  });

  test('the command of the install page asks for the image that the page has pushed', async () => {
    const page = await readFile(join(root, 'docs/operating/install.md'), 'utf8');
    const [, args] = /^ {4}helm install (.*)$/m.exec(page) ?? [];
    const text = await output('bash', ['-c', `cd ${folder} && ${helm} template ${args}`], process.env);
    expect(page).toContain(`docker push registry.example.com/copyset:${version}\n`);
    expect(text).toContain(`image: registry.example.com/copyset:${version}\n`);
  });

  const byKind = async (...values: readonly string[]) =>
    Object.fromEntries(parseAllDocuments(await render(...values)).map((each) => [each.get('kind'), each.toJS()]));

  test('without values, three pods get keys that outlive the release, and only they reach etcd', async () => {
    const { StatefulSet, Secret, NetworkPolicy } = await byKind();
    expect(StatefulSet.spec.replicas).toBe(3);
    expect(Secret.metadata.annotations).toEqual({ 'helm.sh/resource-policy': 'keep' });
    const [internal, ...others] = NetworkPolicy.spec.ingress;
    const ports = [9001, 9004, 9005].map((port) => ({ port }));
    expect(internal).toEqual({ ports, from: [{ podSelector: StatefulSet.spec.selector }] });
    expect(JSON.stringify(others)).not.toMatch(/900[145]/);
  });

  test.each([
    [['--set', 'replicaCount=1'], 1],
    [['--set', 'catalog.existingSecret=catalog,rootKey.existingSecret=root'], 1],
    [withDisks, 3],
  ])('a single server and a site with its own database get no managed etcd: %j', async (values, replicas) => {
    const { StatefulSet, Secret, NetworkPolicy } = await byKind(...values);
    expect([StatefulSet.spec.replicas, Secret, NetworkPolicy]).toEqual([replicas, undefined, undefined]);
    expect(JSON.stringify(StatefulSet)).not.toContain('COPYSET_NODE_PEERS');
  });

  test('applications reach only the member on their machine, which gets no Secret of the site', async () => {
    const text = await render('--show-only', 'templates/fleet.yaml', ...withoutDisks);
    const [policy, local, upstream, members] = parseAllDocuments(text).map((each) => each.toJS().spec);
    expect(local).toMatchObject({ internalTrafficPolicy: 'Local', selector: members.selector.matchLabels });
    expect(members.template.metadata.labels).not.toMatchObject(upstream.selector);
    expect(text.match(/(?<=secretName: |secretKeyRef: \{ name: )[\w-]+/g)).toEqual(['fleet', 'fleet-tls']);
    expect(members.template.spec.containers[0].env).toContainEqual({ name: 'COPYSET_ENCRYPT_BLOCKS', value: 'on' });
    expect(policy.ingress).toContainEqual({ ports: [{ port: 9000 }], from: [{ podSelector: {} }] });
  });

  test('uses an existing service account', async () => {
    const text = await render('--set', 'serviceAccount.create=false', '--set', 'serviceAccount.name=storage');
    expect(text).toContain('serviceAccountName: storage');
  });

  test('pods with disks must run on different machines, unless the values have another rule', async () => {
    const affinity = async (...values: readonly string[]) =>
      parse(await render('--show-only', 'templates/statefulset.yaml', ...values)).spec.template.spec.affinity;
    const term = { topologyKey: 'kubernetes.io/hostname' };
    const required = { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } };
    const preferred = { preferredDuringSchedulingIgnoredDuringExecution: [{ podAffinityTerm: term }] };
    expect(await affinity(...withDisks)).toMatchObject(required);
    expect(await affinity(...withDisks, '--set-json', 'affinity={"nodeAffinity":{}}')).toMatchObject(required);
    expect(await affinity(...withoutDisks)).toMatchObject({ podAntiAffinity: preferred });
    const own = await affinity(...withDisks, '--set-json', 'affinity={"podAntiAffinity":{}}');
    expect(own).toEqual({ podAntiAffinity: {} });
  });

  test('the plain manifests are those of the chart', async () => {
    const path = 'deploy/kubernetes/copyset.yaml';
    const manifests = (await readFile(join(root, path), 'utf8')).replace(/^(#.*\n)+/, '');
    expect(manifests, `to update ${path}, run the command at its top`).toBe(await render('--set', 'mode=single'));
  });

  test.each([
    ['a single server with several pods', ['mode=single,replicaCount=2'], 'a single server has one pod'],
    ['two catalogs', ['mode=managed,catalog.existingSecret=x'], 'uses no external database'],
    ['an external catalog without its URL', ['mode=external'], 'set catalog.existingSecret'],
    ['etcd without a claim', ['storage.urls={s3://a/b}'], 'no disk for the metadata'],
    ['more copies than volumes', ['storage.volumes=1,config.replicas=4'], 'than the 3 volumes'],
    ['evictions that stop etcd', ['podDisruptionBudget.maxUnavailable=2'], 'most members of etcd'],
    ['a share of evictions that stops etcd', ['podDisruptionBudget.maxUnavailable=34%'], 'most members of etcd'],
    ['two zones', ['topology.zoneLabel=a,config.zone=b'], 'both name the zone'],
    ['two certificates', ['tls.site=true,tls.existingSecret=x'], 'both give the S3 API a certificate'],
    ['an authority without a site', ['tls.site=true,replicaCount=1'], 'no authority'],
    ['two master keys', ['masterKey.existingSecret=x,config.master-key-file=/y'], 'both name the key'],
    ['backups without a key', ['config.backup-url=/b'], 'set backupKey.existingSecret'],
    ['a node port of an internal Service', ['service.nodePort=30900'], 'change service.type'],
    ['a shared catalog without a root key', ['catalog.existingSecret=x'], 'set rootKey.existingSecret'],
    ['an ingress without a name', ['ingress.enabled=true'], 'set ingress.hosts'],
    ['a Service for sites without its address', ['siteService.enabled=true'], 'set config.site-address'],
    ['the admin API without TLS', ['adminService.enabled=true'], 'set adminService.tlsSecret'],
    [
      'a scheduler for one server',
      ['mode=single', withAdmin, 'scheduler.enabled=true'],
      'the scheduler needs a site of nodes',
    ],
    ['a scheduler without a key', [withDisks[1] ?? '', withAdmin, 'scheduler.enabled=true'], 'set scheduler.image and'],
    ['a fleet without a token', ['fleet.enabled=true,fleet.budget=1GiB'], 'set fleet.existingSecret'],
    ['an unknown value', ['replicas=3'], "additional properties 'replicas' not allowed"],
    ['an option that the chart sets', ['config.listen=x'], "invalid propertyName 'listen'"],
  ])('rejects %s', async (_, values, message) => {
    const args = values.flatMap((value) => ['--set', value]);
    const { code, err } = await run(helm, ['template', 'copyset', chart, ...args]);
    expect([code, err]).toEqual([1, expect.stringContaining(message)]);
  });
});

const tools = { ...programs, ...(await pythonTool('kubernetes-validate', ['kubernetes-validate==1.37.0'])) };

describeClient('The schemas of Kubernetes', tools, (found) => {
  const { bin, python } = found as { bin: string; python: string };

  test.each(['1.25', '1.37'])('version %s accepts the manifests', async (kubernetes) => {
    // Version 1.25 does not have this field.
    const newer = kubernetes === '1.25' ? [] : ['--set', 'service.trafficDistribution=PreferSameNode'];
    for (const [name, values] of Object.entries({ managed: [], withDisks, withoutDisks })) {
      const text = await output(join(bin, 'helm'), ['template', 'copyset', chart, ...values, ...newer], process.env);
      expect(text.includes('trafficDistribution: PreferSameNode')).toBe(newer.length > 0);
      const builtIn = text
        .split(/^---$/m)
        .filter((part) => part.trim() !== '' && !part.includes('kind: ServiceMonitor'));
      expect(builtIn.length).toBeGreaterThan(5);
      const path = join(folder, `${name}-${kubernetes}.yaml`);
      await writeFile(path, builtIn.join('---'));
      await output(`${dirname(python)}/kubernetes-validate`, ['-k', kubernetes, '--strict', path], process.env);
    }
  });
});
