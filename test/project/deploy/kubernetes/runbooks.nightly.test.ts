/**
 * Installs the chart with buckets, keys and a fleet, and runs the commands of kubernetes-runbooks.md while a client
 * writes. It prints the failed requests of each runbook.
 *
 * @module-tag alone
 */
import { spawn } from 'node:child_process';
import { readFileSync, realpathSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { expect, test } from 'vitest';
import { version } from '../../../../deploy/release/files.ts';
import { root } from '../../../../tools/process.ts';
import { transformersClient } from '../../../features/hub/clients.ts';
import { realModel } from '../../../support/real-model.ts';
import { chart, describeOnKubernetes } from './namespace.ts';
import type { WriteReport } from './writer.ts';

const values = {
  buckets: { models: {}, runs: {} },
  keys: { trainer: { write: ['models', 'runs'] }, inference: { read: ['models'], useFleet: true } },
  fleet: { enabled: true, budget: '2GiB', buckets: ['models'] },
};
const uids = 'jsonpath={.items[*].metadata.uid}';
const waiting = { timeout: 180_000, interval: 2_000 };
const sections = readFileSync(join(root, 'docs/operating/kubernetes-runbooks.md'), 'utf8').split(/^## /m);

/** The blocks of commands, without those in which the reader sets variables. */
function stepsIn(text: string): string[] {
  const blocks = [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, block = '']) => block);
  return blocks.filter((block) => !/^[A-Z]+=/.test(block));
}

const stepsOf = (title: string) => stepsIn(sections.find((section) => section.startsWith(`${title}\n`)) ?? '');

type Names = Readonly<Record<'POD' | 'MACHINE' | 'OTHER', string>>;

describeOnKubernetes('The runbooks for Kubernetes', (namespace) => {
  const notRun = new Set(sections.flatMap(stepsIn));
  let asTrainer: readonly string[];

  const assignments = (variables: object) => Object.entries(variables).map((entry) => entry.join('='));

  /** Runs a block of a section. The first has the number 1. */
  async function step(title: string, number: number, variables: object): Promise<string> {
    const block = stepsOf(title)[number - 1];
    if (block === undefined) throw new Error(`"${title}" has no step ${number}`);
    notRun.delete(block);
    // The shell would ignore a failure before `&&`.
    const script = `exec </dev/null\n${block.replaceAll('&&\n', '\n')}`;
    return await namespace.run(...assignments(variables), 'timeout', '400', 'bash', '-euo', 'pipefail', '-c', script);
  }

  /** Returns the two pods that may be harmed. The client reaches the Service through the machine of the third. */
  async function victims(): Promise<[Names, Names]> {
    const pods = ['copyset-0', 'copyset-1', 'copyset-2'];
    const machines = await Promise.all(pods.map((pod) => namespace.field(`pod/${pod}`, '.spec.nodeName')));
    const OTHER = pods[machines.indexOf(namespace.cluster.machines[0] ?? '')];
    const all = pods.map((POD, at) => ({ POD, MACHINE: machines[at], OTHER }));
    return all.filter(({ POD }) => POD !== OTHER) as [Names, Names];
  }

  const writer = (action: string) => [
    ...asTrainer,
    join(import.meta.dirname, 'writer.ts'),
    action,
    join(namespace.folder, 'acknowledged'),
  ];

  async function whileWriting(phase: string, work: () => Promise<unknown>): Promise<WriteReport> {
    const client = spawn(...namespace.cluster.command(...writer('write')), { stdio: ['pipe', 'pipe', 'inherit'] });
    const printed = json(client.stdout);
    await work().finally(() => client.stdin.end());
    const report = (await printed) as WriteReport;
    console.log(`${phase}: ${JSON.stringify(report)}`);
    expect(report.acknowledged).toBeGreaterThan(0);
    return report;
  }

  /**
   * Planned work breaks no connection, but a write can get 503 while etcd changes its leader. Afterwards, the site must
   * be healthy and have every write that it has ever acknowledged.
   */
  async function asPlannedWork(phase: string, work: () => Promise<unknown>): Promise<void> {
    const { failed } = await whileWriting(phase, work);
    expect.soft(Object.keys(failed).filter((reason) => reason !== '503')).toEqual([]);
    await namespace.expectHealthy('copyset');
    await namespace.run(...writer('verify'));
  }

  /** There is no registry, so each machine needs the tag. */
  async function offerNextImage(): Promise<void> {
    const image = 'docker.io/library/copyset';
    await namespace.cluster.images('tag', '--force', `${image}:${version}`, `${image}:next`);
  }

  /** Kills the machines, adds as many empty ones, and waits until Kubernetes has noticed. */
  async function lose(...lost: readonly Names[]): Promise<void> {
    await Promise.all(lost.map(({ MACHINE }) => namespace.cluster.killMachine(MACHINE)));
    for (const _ of lost) await namespace.cluster.addMachine();
    await offerNextImage();
    await namespace.kubectl(
      'wait',
      '--for=condition=Ready=false',
      '--timeout=3m',
      ...lost.map(({ POD }) => `pod/${POD}`),
    );
  }

  test('the chart installs a safe site', async () => {
    const endpoint = await namespace.install('copyset', values);
    await namespace.expectHealthy('copyset');
    const key = { ...(await namespace.readSecret('copyset-key-trainer')), AWS_ENDPOINT_URL: endpoint };
    asTrainer = [...assignments(key), process.execPath];
    await asPlannedWork('helm test', () => namespace.run('helm', 'test', 'copyset'));
  });

  test('First look', async ({ task }) => {
    const [names] = await victims();
    expect(await step(task.name, 1, names)).toContain(names.MACHINE);
    expect(await step(task.name, 2, names)).toContain('Your data is safe');
  });

  test('Drain a machine', async ({ task }) => {
    const [names, second] = await victims();
    await asPlannedWork(task.name, async () => {
      await step(task.name, 1, names);
      await expect(step(task.name, 1, second)).rejects.toThrow(`Without node ${second.POD}`);
      await step(task.name, 2, names);
    });
  });

  test('the steps for a dead machine delete nothing if they are pasted with the names of a living one', async () => {
    const [names] = await victims();
    const resources = () => namespace.kubectl('get', 'nodes,pvc,pods', '-o', uids);
    const before = await resources();
    const pasted = stepsOf('Replace a dead machine').slice(0, 2).join('').replaceAll(' --timeout=3m', '');
    const impatient = pasted.replaceAll('kubectl wait', 'kubectl wait --timeout=1s');
    await expect(namespace.run(...assignments(names), 'bash', '-c', impatient)).rejects.toThrow('timed out');
    expect(await resources()).toBe(before);
  });

  test('Replace a dead machine', async ({ task }) => {
    const [names] = await victims();
    await whileWriting('A machine dies', () => lose(names));
    await asPlannedWork(task.name, async () => {
      for (const number of [1, 2, 3]) await step(task.name, number, names);
    });
  });

  test('Replace a disk', async ({ task }) => {
    const [names] = await victims();
    const DISK = 'volume-3';
    const volume = await namespace.field(`pvc/${DISK}-${names.POD}`, '.spec.volumeName');
    await asPlannedWork(task.name, async () => {
      await rm(join(namespace.cluster.filesOf(names.MACHINE), 'disks', volume), { recursive: true, maxRetries: 5 });
      await step(task.name, 1, { ...names, DISK });
      await step(task.name, 2, names);
    });
  });

  test('Get larger disks', async ({ task }) => {
    const variables = { SIZE: '200Gi', CHART: chart };
    const podIds = () => namespace.kubectl('get', 'pods', '-l', 'statefulset.kubernetes.io/pod-name', '-o', uids);
    const before = await podIds();
    await namespace.kubectl('patch', 'storageclass/local', '-p', '{"allowVolumeExpansion":true}');
    await asPlannedWork(task.name, async () => {
      for (const number of [1, 2]) await step(task.name, number, variables);
      await namespace.kubectl('rollout', 'status', 'statefulset/copyset');
    });
    expect(await podIds()).toBe(before);
    const size = '.spec.resources.requests.storage';
    expect(await namespace.field('statefulset/copyset', `.spec.volumeClaimTemplates[1]${size}`)).toBe('200Gi');
    expect(await namespace.field('pvc/volume-4-copyset-2', size)).toBe('200Gi');
  });

  test('Upgrade', async ({ task }) => {
    const [names] = await victims();
    await offerNextImage();
    await asPlannedWork(task.name, async () => {
      await step(task.name, 1, { ...names, CHART: chart, VERSION: 'next' });
      await step(task.name, 2, names);
    });
    expect(await namespace.field('pod/copyset-0', '.spec.containers[0].image')).toBe('copyset:next');
  });

  test('Roll back a failed upgrade', async ({ task }) => {
    const [names] = await victims();
    await asPlannedWork(task.name, async () => {
      await namespace.run('helm', 'upgrade', 'copyset', chart, '--reuse-values', '--set=config.backup-key-file=/none');
      await expect.poll(() => namespace.kubectl('logs', 'copyset-2'), waiting).toContain('/none');
      await step('Upgrade', 3, names);
    });
  });

  test('Recover from a lost majority', async ({ task }) => {
    const lost = await victims();
    const names = { ...lost[0], LOST: lost.map(({ POD }) => POD).join() };
    await lose(...lost);
    expect(await step(task.name, 1, names).catch(String)).toContain('catalog replace-etcd');
    await step(task.name, 2, names);
    await namespace.run(...writer('verify'));
    for (const number of [1, 2, 3]) for (const each of lost) await step('Replace a dead machine', number, each);
    await namespace.expectHealthy('copyset');
    await asPlannedWork('After the recovery', () => step(task.name, 3, names));
  });

  test('after all that, a pod loads a real model through the fleet, with the Secret of its key', async ({ skip }) => {
    const [model, client] = await Promise.all([realModel(), transformersClient()]);
    if ('missing' in model) return skip(model.missing);
    if ('missing' in client) return skip(client.missing);
    await namespace.run(...asTrainer, `${root}bin/copyset.mjs`, 'cp', model.path, 's3://models/distilgpt2/');
    // No image with Python can be pulled, so the pod mounts it.
    const tools = realpathSync(join(client.python, '../../..'));
    const container = {
      name: 'inference',
      image: `copyset:${version}`,
      command: [realpathSync(client.python), '-c', readFileSync(join(import.meta.dirname, 'load_model.py'), 'utf8')],
      env: [{ name: 'PYTHONPATH', value: `${tools}/transformers/lib/python3.14/site-packages` }],
      envFrom: [{ secretRef: { name: 'copyset-key-inference' } }],
      volumeMounts: [{ name: 'tools', mountPath: tools, readOnly: true }],
      securityContext: { runAsUser: 0 },
    };
    const spec = {
      restartPolicy: 'Never',
      containers: [container],
      volumes: [{ name: 'tools', hostPath: { path: tools } }],
    };
    await namespace.apply({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'inference' }, spec });
    await expect.poll(() => namespace.field('pod/inference', '.status.phase'), waiting).toMatch(/Succeeded|Failed/);
    const six = 718;
    expect(await namespace.kubectl('logs', 'inference')).toContain(`{"digest": "${model.digest}", "token": ${six}}`);
    await namespace.kubectl('delete', 'pod/inference');
  });

  test('A pod does not stop', async ({ task }) => {
    const [drained, names] = await victims();
    await step('Drain a machine', 1, drained);
    const podId = () => namespace.field(`pod/${names.POD}`, '.metadata.uid');
    const before = await podId();
    await namespace.kubectl('delete', 'pod', names.POD, '--wait=false');
    await expect.poll(() => step(task.name, 1, names), waiting).toContain(`node ${drained.POD} is`);
    await step(task.name, 2, names);
    await expect.poll(podId, waiting).not.toBe(before);

    // These two pods have a majority, and would wait for the third.
    await namespace.kubectl('wait', '--for=condition=Ready', '--timeout=3m', `pod/${names.POD}`, `pod/${names.OTHER}`);
    await namespace.run('helm', 'uninstall', 'copyset');
    await namespace.kubectl('uncordon', drained.MACHINE);
    await expect.poll(() => namespace.kubectl('get', 'pods', '-o', 'name'), waiting).not.toMatch(/copyset-\d$/m);
  });

  test('every command of the page was run', () => {
    expect([...notRun]).toEqual([]);
  });
});
