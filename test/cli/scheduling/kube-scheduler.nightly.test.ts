/**
 * A real kube-scheduler places pods with the extender. It has the configuration and the permissions that the Helm chart
 * gives it. The machines are registered without a kubelet, so the pods are bound to them but never run.
 */
import { spawn } from 'node:child_process';
import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, onTestFailed, test } from 'vitest';
import { parse, parseAllDocuments, stringify } from 'yaml';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { freePort, kill } from '../../../tools/engines/child.ts';
import { startEtcd, whyNoEtcd } from '../../../tools/engines/etcd.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { clients, programsOf, servers } from '../../project/deploy/conda.ts';
import { waiting } from '../../store/cluster/operated-site.ts';
import { ServedSite } from '../../store/cluster/served-site.ts';
import { CopysetProgram } from '../../support/dev-process.ts';
import { bytesOnDisks, remoteWithNarrowKey, startNodes } from './support.ts';

const chart = fileURLToPath(new URL('../../../deploy/helm/copyset', import.meta.url));
const skipReason = whyNoEtcd();
const tools =
  skipReason === undefined ? await programsOf('kubernetes', [...clients, ...servers]) : { missing: skipReason };
const reason = 'missing' in tools ? tools.missing : undefined;

/** An API server and a scheduler on the loopback address. */
class ControlPlane {
  readonly #folder: string;
  readonly #cleanUp: AsyncDisposableStack;
  readonly #bin = (tools as { readonly bin: string }).bin;
  #url = '';

  constructor(folder: string, cleanUp: AsyncDisposableStack) {
    this.#folder = folder;
    this.#cleanUp = cleanUp;
  }

  async startApiServer(etcd: string): Promise<void> {
    const port = await freePort();
    this.#url = `https://127.0.0.1:${port}`;
    const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const key = await this.#write('key.pem', privateKey.export({ type: 'pkcs1', format: 'pem' }).toString());
    this.#spawn('kube-apiserver', {
      'etcd-servers': `http://${etcd}`,
      'bind-address': '127.0.0.1',
      'advertise-address': '127.0.0.1',
      'secure-port': port,
      'cert-dir': join(this.#folder, 'certificates'),
      'service-cluster-ip-range': '10.96.0.0/24',
      'endpoint-reconciler-type': 'none',
      'service-account-issuer': 'https://localhost',
      'service-account-key-file': key,
      'service-account-signing-key-file': key,
      'token-auth-file': await this.#write('tokens.csv', 'admin-token,admin,1,system:masters\n'),
      'authorization-mode': 'RBAC',
      'disable-admission-plugins': 'ServiceAccount,TaintNodesByCondition',
    });
    await this.#writeKubeconfig('admin', 'admin-token');
    await expect.poll(() => this.kubectl('get', '--raw', '/readyz'), { timeout: 300_000, interval: 1_000 }).toBe('ok');
  }

  /** Only the address of the extender and the path of the credentials differ from the chart's Deployment. */
  async startScheduler(extenderUrl: string): Promise<void> {
    const values = [
      'mode=external,catalog.existingSecret=c,rootKey.existingSecret=r',
      'scheduler.enabled=true,scheduler.image=i',
    ];
    const set = [...values, 'scheduler.existingSecret=s,adminService.enabled=true,adminService.tlsSecret=t'].flatMap(
      (value) => ['--set', value],
    );
    const template = ['template', 'copyset', chart, '--namespace', 'default', '-s', 'templates/scheduler.yaml', ...set];
    const manifests = await output(join(this.#bin, 'helm'), template, process.env);
    await this.kubectl('create', '--filename', await this.#write('chart.yaml', manifests));
    const documents = parseAllDocuments(manifests).map((document) => document.toJS());
    const config = parse(documents.find(({ kind }) => kind === 'ConfigMap').data['scheduler.yaml']);
    const token = await this.kubectl('create', 'token', 'copyset-scheduler');
    config.clientConnection = { kubeconfig: await this.#writeKubeconfig('scheduler', token.trim()) };
    config.extenders[0].urlPrefix = extenderUrl;
    // The scheduler logs a failed call of an extender only at this verbosity.
    this.#spawn('kube-scheduler', {
      vmodule: 'schedule_one=5',
      config: await this.#write('scheduler.yaml', stringify(config)),
      'secure-port': 0,
    });
  }

  async addMachines(zones: Readonly<Record<string, string>>): Promise<void> {
    const status = { capacity: { cpu: '4', memory: '8Gi', pods: '100' } };
    const machines = Object.entries(zones).map(([name, zone]) => {
      return { kind: 'Node', metadata: { name, labels: { 'topology.kubernetes.io/zone': zone } }, status };
    });
    await this.#create(machines);
  }

  /** Creates one pod for each data set, and returns their machines. */
  async place(job: string, dataSets: readonly string[]): Promise<string[]> {
    const containers = [{ name: 'job', image: 'job', resources: { requests: { cpu: '100m' } } }];
    const pods = dataSets.map((dataSet, at) => ({
      kind: 'Pod',
      metadata: { name: `${job}-${at}`, annotations: { 'copyset.io/dataset': dataSet } },
      spec: { schedulerName: 'copyset', containers },
    }));
    await this.#create(pods);
    const names = pods.map(({ metadata }) => metadata.name);
    const machines = async () =>
      (await this.kubectl('get', 'pods', ...names, '-o', 'jsonpath={..nodeName}')).split(' ').filter(Boolean);
    await expect.poll(machines, { ...waiting, interval: 1_000 }).toHaveLength(pods.length);
    return machines();
  }

  kubectl(...args: readonly string[]): Promise<string> {
    const env = { HOME: this.#folder, KUBECONFIG: join(this.#folder, 'admin.kubeconfig') };
    return output(join(this.#bin, 'kubectl'), args, env);
  }

  async #create(objects: readonly object[]): Promise<void> {
    const list = { apiVersion: 'v1', kind: 'List', items: objects.map((each) => ({ apiVersion: 'v1', ...each })) };
    await this.kubectl('create', '--filename', await this.#write('objects.json', JSON.stringify(list)));
  }

  #spawn(program: string, flags: Readonly<Record<string, string | number>>): void {
    const args = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
    const child = spawn(join(this.#bin, program), args, { stdio: ['ignore', 'ignore', 'pipe'] });
    let log = '';
    child.stderr.on('data', (text) => {
      log = (log + text).slice(-3_000);
    });
    onTestFailed(() => void process.stderr.write(`The end of the log of ${program}:\n${log}\n`));
    this.#cleanUp.defer(() => kill(child));
  }

  #writeKubeconfig(user: string, token: string): Promise<string> {
    const kubeconfig = {
      clusters: [{ name: 'test', cluster: { server: this.#url, 'insecure-skip-tls-verify': true } }],
      users: [{ name: user, user: { token } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user } }],
      'current-context': 'test',
    };
    return this.#write(`${user}.kubeconfig`, stringify(kubeconfig));
  }

  async #write(name: string, text: string): Promise<string> {
    await writeFile(join(this.#folder, name), text);
    return join(this.#folder, name);
  }
}

/** The extender does not let a pod wait for a slow store, and on a busy test machine the store is slow. */
async function untilLocated(extenderUrl: string, dataSet: string): Promise<void> {
  const Pod = { metadata: { annotations: { 'copyset.io/dataset': dataSet } } };
  const body = JSON.stringify({ Pod, NodeNames: [0, 1, 2, 3, 4, 5].map((at) => `gpu-${at}`) });
  const scores = async () => (await fetch(`${extenderUrl}/prioritize`, { method: 'POST', body })).text();
  await expect.poll(scores, waiting).toContain('"Score":10');
}

describe.skipIf(reason !== undefined)(`kube-scheduler${reason === undefined ? '' : `, skipped: ${reason}`}`, () => {
  test('places pods on the machines that hold their data, and anywhere while the extender is down', async () => {
    await using cleanUp = new AsyncDisposableStack();
    const etcd = cleanUp.adopt(await startEtcd(), (running) => running.stop());
    const site = cleanUp.use(await ServedSite.create(`etcd://${etcd.endpoint}/copyset`));
    const kubernetes = new ControlPlane(site.folder, cleanUp);
    await kubernetes.startApiServer(etcd.endpoint);
    const six = [0, 1, 2, 3, 4, 5];
    const flags = six.map((at) => [`copyset-${at}`, ['--machine', `gpu-${at}`, '--zone', `zone-${at % 3}`]]);
    const [node] = await startNodes(site, Object.fromEntries(flags));
    await kubernetes.addMachines(Object.fromEntries(six.map((at) => [`gpu-${at}`, `zone-${at % 3}`])));

    // With one copy, chance places all ten pods correctly once in 60 million runs.
    const admin = connectAdmin(node.directory);
    await admin.createBucket({ bucket: 'data', copies: 1 });
    const keys = Array.from({ length: 10 }, (_, at) => `train/${at}`);
    for (const key of keys) await node.client.put('data', key, randomBytes(100_000));
    const holderOf = async (key: string, level: 'node' | 'zone') =>
      Object.keys(await bytesOnDisks(admin, 'data', [key], level)).join();
    const holders = await Promise.all(keys.map(async (key) => (await holderOf(key, 'node')).replace('copyset', 'gpu')));
    const zones = await Promise.all(keys.map((key) => holderOf(key, 'zone')));

    const environment = Object.entries(await remoteWithNarrowKey(node)).map((entry) => entry.join('='));
    const extender = new CopysetProgram(['extender', '--extender-listen', '127.0.0.1:0'], {
      under: ['env', ...environment],
    });
    cleanUp.defer(() => extender.signal('SIGKILL'));
    await extender.printed('\n');
    const { url } = JSON.parse(extender.out) as { readonly url: string };
    await kubernetes.startScheduler(url);
    const dataSets = keys.map((key) => `s3://data/${key}`);
    for (const dataSet of dataSets) await untilLocated(url, dataSet);
    expect(await kubernetes.place('near', dataSets), extender.err).toEqual(holders);

    await kubernetes.addMachines(Object.fromEntries([0, 1, 2, 3].map((at) => [`in-zone-${at}`, `zone-${at}`])));
    await kubernetes.kubectl('cordon', ...six.map((at) => `gpu-${at}`));
    expect(await kubernetes.place('zone', dataSets)).toEqual(zones.map((zone) => `in-${zone}`));

    extender.signal('SIGSTOP');
    await kubernetes.place('hung', dataSets.slice(0, 2));
    extender.signal('SIGKILL');
    await extender.ended;
    await kubernetes.place('down', dataSets);
  });
});
