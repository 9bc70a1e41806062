/**
 * Pods get credentials from their service accounts, and the chart's scheduler places them. The YAML is the guides'.
 *
 * @module-tag alone
 */
import { globSync, readFileSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import type { DataLocation } from '../../../../src/cli/client/scheduling/data-set.ts';
import { root } from '../../../../tools/process.ts';
import { pythonTool } from '../../../api/s3/stock-clients/python-tool.ts';
import { describeOnKubernetes } from './namespace.ts';

const waiting = { timeout: 120_000, interval: 2_000 };
const schedulerImage = 'localhost/kube-scheduler:1';
const store = {
  buckets: { runs: {}, data: { copies: 1 } },
  keys: { app: { read: ['data'] } },
  resources: { requests: { cpu: '100m', memory: '1Gi' } },
};
const trainer = `
import boto3
s3 = boto3.client("s3")
s3.put_object(Bucket="runs", Key="model", Body=b"weights")
print(s3.get_object(Bucket="runs", Key="model")["Body"].read().decode())
s3.list_objects_v2(Bucket="data")
`;

describeOnKubernetes('workloads', (namespace) => {
  let image: string;

  /** Returns the YAML example that begins with this field, moved to the namespace of the test. */
  function example(page: string, field: string) {
    const text = readFileSync(join(root, `docs/operating/${page}.md`), 'utf8');
    const block = text.split(/^```(?:yaml)?\n/m).find((each) => each.startsWith(`${field}:`)) ?? '';
    const endpoint = `copyset.${namespace.name}.svc`;
    return parse(block.replaceAll(/\bml\b/g, namespace.name).replace('storage.example.com', endpoint));
  }

  beforeAll(async () => {
    const content = join(namespace.folder, 'image');
    await cp((await namespace.run('which', 'kube-scheduler')).trim(), join(content, 'usr/local/bin/kube-scheduler'));
    // This build of kube-scheduler needs no library, but it does need the dynamic loader.
    for (const loader of globSync('/lib{,64}/ld-linux*'))
      await cp(loader, join(content, loader), { dereference: true });
    await namespace.cluster.addImage(schedulerImage, content, ['kube-scheduler']);
    await namespace.install('copyset', store);
    image = await namespace.field('pod/copyset-0', '.spec.containers[0].image');
  }, 600_000);
  // The scheduler's role bindings are not in the namespace.
  afterAll(() => namespace.run('helm', 'uninstall', 'copyset', '--ignore-not-found'));

  /** Runs the guide's pod with the Python of this machine, and returns its output. */
  async function train(account: string, packages: string): Promise<string> {
    const pod = example('single-sign-on', 'apiVersion');
    const [container] = pod.spec.containers;
    pod.metadata.name = account;
    Object.assign(pod.spec, { serviceAccountName: account, restartPolicy: 'Never' });
    Object.assign(container, { image, command: ['env', 'PYTHONPATH=/packages', 'python3', '-c', trainer] });
    for (const [name, path] of Object.entries({ usr: '/usr', packages })) {
      pod.spec.volumes.push({ name, hostPath: { path } });
      container.volumeMounts.push({ name, mountPath: `/${name}`, readOnly: true });
    }
    await namespace.apply({ apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: account } }, pod);
    await expect.poll(() => namespace.field(`pod/${account}`, '.status.phase'), waiting).toMatch(/Succeeded|Failed/);
    return namespace.kubectl('logs', account);
  }

  test("the scheduler's values leave the S3 endpoint and the Secrets of applications as they are", async () => {
    const before = await namespace.readSecret('copyset-key-app');
    const values = example('scheduling', 'scheduler');
    const scheduler = { ...values.scheduler, image: schedulerImage };
    const endpoint = await namespace.install('copyset', { ...store, ...values, scheduler });
    await namespace.kubectl('rollout', 'status', 'statefulset/copyset');
    expect(await namespace.run('curl', '-sS', endpoint)).toContain('<Code>AccessDenied</Code>');
    expect(await namespace.readSecret('copyset-key-app')).toEqual(before);
  });

  test('the scheduler places each pod on the machine that has its data', async () => {
    // With one copy, chance places all eight pods correctly once in 6,561 runs.
    const script = `set -e; cd /tmp; for at in 0 1 2 3 4 5 6 7; do
      head -c 100000 /dev/urandom > part; copyset cp part s3://data/train/$at >&2; copyset locate s3://data/train/$at
    done`;
    const located = await namespace.kubectl('exec', 'copyset-0', '--', 'sh', '-c', script);
    const lines = located.trim().split('\n');
    expect(lines).toHaveLength(8);
    let pods = 0;
    const place = async (at: number) => {
      const { metadata, spec } = example('scheduling', 'metadata');
      metadata.name = `reader-${pods++}`;
      metadata.annotations['copyset.io/dataset'] += `/${at}`;
      Object.assign(spec, { restartPolicy: 'Never', containers: [{ name: 'reader', image, command: ['true'] }] });
      await namespace.apply({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
      await namespace.kubectl(
        'wait',
        `pod/${metadata.name}`,
        '--for=jsonpath={.status.phase}=Succeeded',
        '--timeout=2m',
      );
      return namespace.field(`pod/${metadata.name}`, '.spec.nodeName');
    };
    const logs = ['logs', '-l', 'app.kubernetes.io/name=copyset-scheduler', '-c', 'extender'];
    for (const [at, line] of lines.entries()) {
      const holder = (JSON.parse(line) as DataLocation).nodes.find(({ bytes }) => bytes > 0);
      const first = await place(at);
      // The extender does not let a pod wait for a slow store, and on a busy test machine the store is slow.
      const wasSlow = new RegExp(`^(?=.*is slow).*train/${at}`, 'm').test(await namespace.kubectl(...logs));
      expect(wasSlow ? await place(at) : first).toBe(await namespace.field(`pod/${holder?.name}`, '.spec.nodeName'));
    }
  });

  test("boto3 gets the role of its pod's service account, and another account is refused", async ({ skip }) => {
    const boto3 = await pythonTool('boto3');
    if ('missing' in boto3) return skip(boto3.missing);
    const [packages = ''] = globSync(join(boto3.python, '../../lib/*/site-packages'));
    await namespace.install('copyset', { ...store, ...example('single-sign-on', 'roles'), tls: { site: true } });
    const authority = await namespace.kubectl('exec', 'copyset-0', '--', 'cat', '/data/tls/authority.pem');
    await namespace.kubectl('create', 'configmap', 'copyset-ca', `--from-literal=ca.crt=${authority}`);
    const trusted = await train('trainer', packages);
    expect(trusted).toMatch(/^weights$/m);
    expect(trusted).toContain('(AccessDenied) when calling the ListObjectsV2');
    expect(await train('stranger', packages)).toContain('(AccessDenied) when calling the AssumeRoleWithWebIdentity');
    // A stored copy of the cluster's keys would stop working when they are replaced.
    expect(JSON.parse(await namespace.copyset('copyset-0', 'role', 'ls', '--json'))).not.toHaveProperty('jwks');
  });
});
