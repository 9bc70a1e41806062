/**
 * The packaged Helm chart renders valid manifests, and rejects values that cannot work.
 *
 * @module-tag release
 */

import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { version } from '../../../deploy/release/files.ts';
import { GiB } from '../../../src/base/units.ts';
import * as memory from '../../../src/contracts/storage/memory-needs.ts';
import { serverTable } from '../../../src/server/options/table.ts';
import { defaultQuotaBytes } from '../../../src/store/managed-etcd/etcd-process.ts';
import { pythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import { describeClient, output } from '../../api/s3/stock-clients/support/presence.ts';
import { clients, programsOf } from './conda.ts';
import { releaseFile } from './release-files.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const withoutDisks = ['--values', join(root, 'test/project/deploy/all-values.yaml')];
const withDisks = ['--set', 'mode=external,catalog.existingSecret=catalog,rootKey.existingSecret=root'];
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
    Object.fromEntries(
      parseAllDocuments(await render('--no-hooks', ...values)).map((each) => [each.get('kind'), each.toJS()]),
    );

  test('without values, there are three pods, and only they reach etcd', async () => {
    const { StatefulSet, NetworkPolicy } = await byKind();
    expect(StatefulSet.spec.replicas).toBe(3);
    const [internal, ...others] = NetworkPolicy.spec.ingress;
    const ports = [9001, 9004, 9005].map((port) => ({ port }));
    expect(internal).toEqual({ ports, from: [{ podSelector: StatefulSet.spec.selector }] });
    expect(JSON.stringify(others)).not.toMatch(/900[145]/);
  });

  test.each([
    [['--set', 'mode=single'], 1],
    [withDisks, 3],
  ])('a single server and a site with its own database get no managed etcd: %j', async (values, replicas) => {
    const { StatefulSet, NetworkPolicy } = await byKind(...values);
    expect([StatefulSet.spec.replicas, NetworkPolicy]).toEqual([replicas, undefined]);
    expect(JSON.stringify(StatefulSet)).not.toContain('COPYSET_NODE_PEERS');
  });

  test('applications reach only the member on their machine, which gets no Secret of the site', async () => {
    const text = await render('--show-only', 'templates/fleet.yaml', ...withoutDisks);
    const [policy, local, upstream, members] = parseAllDocuments(text).map((each) => each.toJS().spec);
    expect(local).toMatchObject({ internalTrafficPolicy: 'Local', selector: members.selector.matchLabels });
    expect(members.template.metadata.labels).not.toMatchObject(upstream.selector);
    expect(text.match(/(?<=secretName: |secretKeyRef: \{ name: )[\w-]+/g)).toEqual([
      'copyset-fleet',
      'copyset-fleet',
      'fleet-tls',
    ]);
    expect(members.template.spec.containers[0].env).toContainEqual({ name: 'COPYSET_ENCRYPT_BLOCKS', value: 'on' });
    expect(policy.ingress).toContainEqual({ ports: [{ port: 9000 }], from: [{ podSelector: {} }] });
  });

  test('the result depends on nothing but the values', async () => {
    for (const values of [[], withoutDisks]) expect(await render(...values)).toBe(await render(...values));
    const templates = join(root, 'deploy/helm/copyset/templates');
    for (const name of await readdir(templates))
      expect(await readFile(join(templates, name), 'utf8'), name).not.toMatch(/\blookup "/);
  });

  test.each([
    ['managed', [], memory.etcdFileBytesPerObject * memory.etcdMemoryPerFileByte],
    ['external', withDisks, 0],
  ])('the default sizes of mode %s hold ten million objects, as documented', async (_, values, etcdBytesPerObject) => {
    const { template, volumeClaimTemplates } = (await byKind(...values)).StatefulSet.spec;
    const objects = 10_000_000;
    const needed = memory.neededBytes({
      budgetBytes: serverTable.memoryBytes.default,
      threads: memory.maxDefaultThreads,
      indexBytes: objects * memory.indexBytesPerBlock,
      etcdBytes: objects * etcdBytesPerObject,
    });
    const requested = template.spec.containers[0].resources.requests.memory;
    expect(requested).toBe(`${Math.ceil(needed / GiB)}Gi`);
    const { storage } = volumeClaimTemplates[0].spec.resources.requests;
    expect(Number(storage.replace('Gi', '')) * GiB).toBeGreaterThan(2 * defaultQuotaBytes);
    const page = await readFile(join(root, 'docs/operating/kubernetes.md'), 'utf8');
    for (const size of [requested, storage]) expect(page).toContain(` ${size}`);
  });

  test('neither more pods nor more buckets restart a pod, but they run the job again', async () => {
    const before = await byKind();
    for (const change of ['replicaCount=1', 'replicaCount=5', 'buckets.models.copies=3']) {
      const { StatefulSet, Job } = await byKind('--set', change);
      expect(StatefulSet.spec.template).toEqual(before.StatefulSet.spec.template);
      expect(Job.metadata.name).not.toBe(before.Job.metadata.name);
    }
    const configured = await byKind('--set', 'config.threads=2');
    expect(configured.StatefulSet.spec.template).not.toEqual(before.StatefulSet.spec.template);
    const { ConfigMap } = await byKind('--set', 'replicaCount=5', '--show-only', 'templates/configmap.yaml');
    expect(ConfigMap.data.peers.split(',')).toHaveLength(5);
  });

  test('the commit that Flux appends to the version changes no manifest', async () => {
    const source = join(root, 'deploy/helm/copyset');
    const withCommit = `${version}+a1b2c3d4e5f6`;
    await output(helm, ['package', source, '--version', withCommit, '--destination', folder], process.env);
    const args = ['template', 'copyset', join(folder, `copyset-${withCommit}.tgz`), ...withoutDisks];
    expect(await output(helm, args, process.env)).toBe(await render(...withoutDisks));
  });

  test('accepts the value with which a parent chart turns it on', async () => {
    expect(await render('--set', 'enabled=true')).toBe(await render());
  });

  test('the longest name of a release leaves room for the suffixes of pods and Services', async () => {
    const text = await output(helm, ['template', 'a'.repeat(53), chart, ...withoutDisks], process.env);
    const limits: Record<string, number> = { StatefulSet: 52, Service: 63, Job: 63 };
    for (const { kind, metadata } of parseAllDocuments(text).map((each) => each.toJS()))
      expect(metadata.name.length, kind).toBeLessThanOrEqual(limits[kind] ?? 253);
  });

  test('a frozen server is killed without the wait for a safe stop', async () => {
    const [container] = (await byKind()).StatefulSet.spec.template.spec.containers;
    const brief = { terminationGracePeriodSeconds: 60 };
    expect(container).toMatchObject({ startupProbe: brief, livenessProbe: brief });
  });

  test('the job may use only resources of its release', async () => {
    const { Role } = await byKind('--show-only', 'templates/setup.yaml', ...withoutDisks);
    for (const { resourceNames } of Role.rules) expect(resourceNames.join(' ')).toMatch(/^(copyset\S* ?)+$/);
  });

  test('the alert rules and the dashboard are those of deploy/monitoring', async () => {
    const { PrometheusRule, ConfigMap } = await byKind('--show-only', 'templates/monitoring.yaml', ...withoutDisks);
    const source = (name: string) => readFile(join(root, 'deploy/monitoring', name), 'utf8');
    expect(PrometheusRule.spec).toEqual(parse(await source('alerts.yaml')));
    expect(JSON.parse(ConfigMap.data['copyset.json'])).toEqual(JSON.parse(await source('dashboard.json')));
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
    expect(manifests, `to update ${path}, run the command at its top`).toBe(
      await render('--no-hooks', '--set', 'mode=single,setup.enabled=false'),
    );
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
    ['an authority without a site', ['tls.site=true,mode=single'], 'no authority'],
    ['two master keys', ['masterKey.existingSecret=x,config.master-key-file=/y'], 'both name the key'],
    ['backups without a key', ['config.backup-url=/b'], 'set backupKey.existingSecret'],
    ['a node port of an internal Service', ['service.nodePort=30900'], 'change service.type'],
    ['a shared catalog without a root key', ['mode=external,catalog.existingSecret=x'], 'set rootKey.existingSecret'],
    ['an ingress without a name', ['ingress.enabled=true'], 'set ingress.hosts'],
    ['a Service for sites without its address', ['siteService.enabled=true'], 'set config.site-address'],
    ['the admin API without TLS', ['mode=single,adminService.enabled=true'], 'set adminService.tlsSecret'],
    [
      'a scheduler for one server',
      ['mode=single', withAdmin, 'scheduler.enabled=true'],
      'the scheduler needs a site of nodes',
    ],
    ['a scheduler without a key', [withDisks[1] ?? '', withAdmin, 'scheduler.enabled=true'], 'set scheduler.image and'],
    ['a fleet without buckets', ['fleet.enabled=true,fleet.budget=1GiB'], 'set fleet.buckets'],
    ['a key for a missing fleet', ['keys.a.useFleet=true'], 'set fleet.enabled'],
    ['a bucket with two placements', ['buckets.abc.copies=2,buckets.abc.erasure=4+2'], 'both copies and erasure'],
    ['a role with two issuers', ['roles.a.serviceAccounts={a:b},roles.a.groups={c}'], 'only one issuer'],
    ['a bucket without the job', ['mode=single,setup.enabled=false,buckets.abc.copies=2'], 'set setup.enabled'],
    ['a site without keys', ['setup.enabled=false'], 'nothing generates keys'],
    ['a policy that would have no effect', ['hostNetwork=true,networkPolicy.enabled=true'], "machines' firewall"],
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
        .filter((part) => part.trim() !== '' && !part.includes('apiVersion: monitoring.coreos.com'));
      expect(builtIn.length).toBeGreaterThan(5);
      const path = join(folder, `${name}-${kubernetes}.yaml`);
      await writeFile(path, builtIn.join('---'));
      await output(`${dirname(python)}/kubernetes-validate`, ['-k', kubernetes, '--strict', path], process.env);
    }
  });
});
