/** `helm test` runs this. It succeeds if the values are applied, and the store survives the loss of a machine. */
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { BucketStatus } from '../../../../src/contracts/admin/contract.ts';
import { find, pathOf, readSecret } from './kubernetes.ts';
import { type Conditions, hasCondition, messageOf, type Pod, readyPods, release } from './release.ts';

const pauseMs = 3_000;
const bucket = 'copyset-helm-test';
/** The catalog would hold a tiny object itself, and no volume would be tried. */
const objectBytes = 2 ** 20;

async function checkSetup(): Promise<void> {
  const name = await readFile('/chart/job', 'utf8');
  const job = await find<{ status: Conditions }>(pathOf('jobs', name));
  if (job !== undefined && !hasCondition(job.status, 'Complete'))
    throw new Error(`The values are not applied. See \`kubectl -n ${release.namespace} logs job/${name}\`.`);
  const { generated, keys, fleet } = release;
  const owners = [...Object.values(keys), fleet, generated.siteKey || generated.rootKey ? generated : undefined];
  for (const { secretName } of owners.filter((owner) => owner !== undefined)) {
    if ((await readSecret(secretName)).version !== undefined) continue;
    throw new Error(`The Secret ${secretName} is missing. Run \`helm upgrade\` with the same values.`);
  }
}

function checkMachines(pods: readonly Pod[]): void {
  const missing = release.pods.filter((name) => !pods.some((pod) => pod.name === name));
  if (missing.length > 0) throw new Error(`These pods are not ready: ${missing.join(', ')}.`);
  for (const [machine, sharing] of Map.groupBy(pods, (pod) => pod.machine)) {
    if (sharing.length === 1) continue;
    throw new Error(`${sharing.map(({ name }) => name).join(' and ')} run on ${machine}, and would fail together.`);
  }
}

/** Returns what the store survives, in words. */
async function checkStatus(pod: Pod): Promise<string> {
  const { safety, summary, problems, warnings, survives } = await pod.status();
  if (safety !== 'safe' || problems.length > 0)
    throw new Error([`${pod.name} says: ${summary}`, ...problems, ...warnings].join('\n'));
  if (survives !== undefined && Math.min(survives.nodesForReads, survives.nodesForWrites, survives.volumes) < 1)
    throw new Error(`The site cannot spare a machine. ${survives.summary}`);
  return [summary, survives?.summary ?? 'A single server does not survive the loss of its machine.', ...warnings].join(
    '\n',
  );
}

/** Writes through one pod, verifies each copy, and reads through all pods, which shows that they are one site. */
async function checkObject(writer: Pod, readers: readonly Pod[]): Promise<void> {
  const [url, path] = [`s3://${bucket}/object`, `/tmp/${bucket}`];
  const line = randomBytes(16).toString('hex');
  // An interrupted test leaves its bucket behind.
  const buckets = await writer.copyset<BucketStatus>('bucket', 'ls');
  if (!buckets.some(({ name }) => name === bucket)) await writer.copyset('bucket', 'create', bucket);
  const written = await writer.run(['sh', '-c', `yes ${line} | head -c ${objectBytes} | tee ${path} | sha256sum`]);
  await writer.copyset('cp', path, url);
  for (const reader of readers) {
    const read = await reader.run(['bash', '-o', 'pipefail', '-c', `copyset cat ${url} | sha256sum`]);
    if (read !== written) throw new Error(`${reader.name} does not return the object that ${writer.name} has stored.`);
  }
  await writer.copyset('object', 'verify', url);
  await writer.copyset('rm', url);
  await writer.copyset('bucket', 'rm', bucket, '--yes');
}

async function check(): Promise<void> {
  const pods = await readyPods();
  checkMachines(pods);
  await checkSetup();
  const summaries = new Set<string>();
  for (const pod of pods) summaries.add(await checkStatus(pod));
  await checkObject(pods[0] as Pod, pods);
  console.log([...summaries, 'A new object was read through every pod, and all its copies are intact.'].join('\n'));
}

// A new site needs a moment to give etcd its members.
const patience = AbortSignal.timeout(1_000 * Number(await readFile('/chart/testSeconds', 'utf8')));
for (let shown = ''; ; await sleep(pauseMs)) {
  const failure = await check().then(() => undefined, messageOf);
  if (failure === undefined) process.exit(0);
  if (failure !== shown) console.error(failure);
  if (patience.aborted) process.exit(1);
  shown = failure;
}
