/** Gives the tests of a file a Kubernetes namespace of their own, in which they install the chart. */
import { cp, mkdtemp, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect } from 'vitest';
import { stringify } from 'yaml';
import type { StoreStatus } from '../../../../src/contracts/admin/contract.ts';
import { root } from '../../../../tools/process.ts';
import { Cluster, whyNoCluster } from './cluster.ts';

export const chart = join(root, 'deploy/helm/copyset');

export function secret(name: string, stringData: object): object {
  return { apiVersion: 'v1', kind: 'Secret', metadata: { name }, stringData };
}

/** Its fields are set before the first test. */
export class Namespace {
  cluster!: Cluster;
  name!: string;
  /** For the files of the tests. */
  folder!: string;

  async open(): Promise<void> {
    this.cluster = await Cluster.open();
    this.folder = await mkdtemp(join(this.cluster.folder, 'test-'));
    this.name = basename(this.folder).toLowerCase();
    await cp(join(this.cluster.folder, 'kubeconfig'), join(this.folder, 'kubeconfig'));
    await this.kubectl('config', 'set-context', '--current', '--namespace', this.name);
    await this.kubectl('create', 'namespace', this.name);
  }

  async close(): Promise<void> {
    await using cluster = this.cluster;
    if (cluster === undefined) return;
    await this.kubectl('delete', 'namespace', this.name, '--wait=false');
    await this.kubectl('delete', 'pods', '--all', '--now', '--wait=false');
  }

  /** Runs a program in the cluster's network. kubectl and helm use this namespace. */
  run(...words: readonly string[]): Promise<string> {
    return this.cluster.run(`KUBECONFIG=${this.folder}/kubeconfig`, ...words);
  }

  kubectl(...args: readonly string[]): Promise<string> {
    return this.run('kubectl', ...args);
  }

  /** Returns a field of a resource, such as `.spec.nodeName` of `pod/copyset-0`. */
  field(resource: string, path: string): Promise<string> {
    return this.kubectl('get', resource, '-o', `jsonpath={${path}}`);
  }

  async readSecret(name: string): Promise<Record<string, string>> {
    const data = JSON.parse(await this.field(`secret/${name}`, '.data')) as Record<string, string>;
    return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, atob(value)]));
  }

  async apply(...resources: readonly object[]): Promise<void> {
    const path = join(this.folder, 'resources.yaml');
    await writeFile(path, resources.map((each) => stringify(each)).join('---\n'));
    await this.kubectl('apply', '-f', path);
  }

  /** Installs or upgrades a release, and returns its S3 endpoint. An upgrade forgets the earlier values. */
  async install(name: string, values: object = {}): Promise<string> {
    const path = join(this.folder, `${name}.yaml`);
    await writeFile(path, stringify({ fullnameOverride: name, ...values }));
    await this.run('helm', 'upgrade', '--install', name, chart, '--values', path, '--wait', '--wait-for-jobs');
    return `http://${await this.field(`service/${name}`, '.spec.clusterIP')}:9000`;
  }

  /** Runs `copyset` in a pod. */
  copyset(pod: string, ...args: readonly string[]): Promise<string> {
    return this.kubectl('exec', pod, '--', 'copyset', ...args);
  }

  async status(pod: string): Promise<StoreStatus> {
    return JSON.parse(await this.copyset(pod, 'status', '--json'));
  }

  /** Waits until the site of a release is safe, and consists of `count` nodes that are up. */
  async expectHealthy(name: string, count = 3): Promise<void> {
    const nodes = Array.from({ length: count }, (_, at) => ({ name: `${name}-${at}`, state: 'up' }));
    const healthy = { safety: 'safe', nodes, survives: { nodesForWrites: 1 } };
    await expect.poll(() => this.status(`${name}-0`), { timeout: 120_000, interval: 3_000 }).toMatchObject(healthy);
  }

  /** The pods and the ends of their logs, to explain a failure. */
  describePods(): Promise<string> {
    const logs = 'kubectl get pods -o name | xargs -n1 timeout 5 kubectl logs --all-containers --prefix --tail=20 2>&1';
    return this.run('sh', '-c', `kubectl get pods -o wide; ${logs}; true`);
  }
}

/** Like `describe`. Skips the tests, with the reason, where no cluster can run. */
export function describeOnKubernetes(title: string, define: (namespace: Namespace) => void): void {
  const isSkipped = whyNoCluster !== undefined;
  describe.skipIf(isSkipped)(isSkipped ? `${title}, skipped: ${whyNoCluster}` : title, { timeout: 900_000 }, () => {
    const namespace = new Namespace();
    beforeAll(() => namespace.open(), 900_000);
    beforeEach(({ onTestFailed }) => onTestFailed(async () => console.error(await namespace.describePods()), 60_000));
    afterAll(() => namespace.close(), 120_000);
    define(namespace);
  });
}
