/**
 * The setup job. It creates the keys that the pods need to start, and then the buckets, access keys, roles and the
 * fleet of the values. Each step compares before it changes anything, so the job can be killed and repeated at any
 * time, although it then forgets which changes another site has yet to confirm. No step deletes data or uses --force.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { BucketStatus } from '../../../../src/contracts/admin/contract.ts';
import type { EdgeStatus, NewEdge } from '../../../../src/contracts/admin/edge-service.ts';
import { applyKey, applyRole } from './access.ts';
import { type Fields, readSecret, writeSecret } from './kubernetes.ts';
import { disableRemoved, readOwner } from './ownership.ts';
import { type Bucket, type Fleet, isRolledOut, messageOf, type Pod, readyPods, release } from './release.ts';

const pauseMs = 2_000;
const maxRetryPauseMs = 60_000;
/** A new site should have all its disks before it gets buckets, but a dead machine must not hold up the values. */
const maxPausesForLastPods = 30;
const maxAttempts = 3;
/** templates/setup.yaml tells Kubernetes not to repeat the job after this exit code. */
const refusedCode = 3;
const edgeName = 'fleet';

async function generateKeys(): Promise<void> {
  const { secretName, siteKey, rootKey } = release.generated;
  const random = (bytes: number) => randomBytes(bytes).toString('hex');
  const secret = await readSecret(secretName);
  await writeSecret(secret, {
    ...(siteKey && { siteKey: random(32) }),
    ...(rootKey && { accessKeyId: random(10).toUpperCase(), secretAccessKey: random(20) }),
    ...secret.fields,
  });
}

/**
 * The keys in the data directories win. The Secret differs from them if it was deleted and generated again, if a key
 * was replaced, or if the site began as a single server. New pods can join only with the site's real key.
 */
async function copyKeysOfSite(pod: Pod): Promise<void> {
  const { secretName, siteKey, rootKey } = release.generated;
  const read = (file: string) => pod.run(['sh', '-c', `cat /data/next-${file} 2>/dev/null || cat /data/${file}`]);
  const secret = await readSecret(secretName);
  const { accessKeyId, secretAccessKey } = JSON.parse(rootKey ? await read('root-key.json') : '{}') as Fields;
  const { fields } = await writeSecret(secret, {
    ...(siteKey && { siteKey: (await read('site-key')).trim() }),
    ...(rootKey && { accessKeyId, secretAccessKey }),
  });
  if (fields.siteKey !== secret.fields.siteKey)
    console.log('The Secret had another site key than the site. If a pod still waits to join, delete that pod.');
}

async function checkMode(pod: Pod): Promise<void> {
  const isSingle = (await pod.status()).nodes === undefined;
  if (isSingle === (release.mode === 'single')) return;
  const advice = isSingle
    ? 'is a single server. Set mode=single. To make it a site, restart it with mode=managed and replicaCount=1 first'
    : 'is a node of a site, which cannot become a single server. Restore the earlier mode';
  throw new Error(`${pod.name} ${advice}.`);
}

/** A setting that the values leave out stays as it is. */
async function applyBucket(pod: Pod, name: string, wanted: Bucket, existing: BucketStatus | undefined) {
  const { copies, erasure, quota, versioning } = wanted;
  const placement = [...(copies ? [`--copies=${copies}`] : []), ...(erasure ? [`--erasure=${erasure}`] : [])];
  const isPlaced = (bucket: BucketStatus) => bucket.erasure === erasure && bucket.copies === (copies ?? bucket.copies);
  const found = existing ?? (await pod.change<BucketStatus>('bucket', 'create', name, ...placement));
  if (versioning !== undefined) {
    const [shown] = await pod.copyset<{ versioning: string }>('bucket', 'versioning', name);
    if ((shown?.versioning === 'Enabled') !== versioning)
      await pod.change('bucket', 'versioning', name, versioning ? 'on' : 'off');
  }
  if (quota !== undefined && bytesOf(quota) !== found.quotaBytes) await pod.change('bucket', 'quota', name, quota);
  if (placement.length === 0 || isPlaced(found)) return;
  // The command prints progress once the change is stored. The move can take days, and continues without it.
  const command = ['copyset', 'bucket', 'placement', name, ...placement];
  await pod.run(['timeout', '60', ...command, '--json'], ({ out }) => out !== '');
  console.log(`Changed: ${command.join(' ')}`);
}

/** Returns undefined for `none`. values.schema.json allows only these forms. */
function bytesOf(quota: string): number | undefined {
  const [, number, prefix, binary] = /^(\d+)([MGT])(i?)B$/.exec(quota) ?? [];
  return prefix === undefined ? undefined : Number(number) * (binary ? 1024 : 1000) ** ('MGT'.indexOf(prefix) + 2);
}

async function applyFleet(pod: Pod, { buckets, secretName }: Fleet): Promise<void> {
  const secret = await readSecret(secretName);
  const edge = (await pod.copyset<EdgeStatus>('edge', 'ls')).find(({ name }) => name === edgeName);
  const grant = [edgeName, `--buckets=${buckets.join()}`];
  if (edge !== undefined && secret.fields.token !== undefined) {
    if (!isDeepStrictEqual(new Set(edge.buckets), new Set(buckets))) await pod.change('edge', 'set', ...grant);
    return;
  }
  if (edge?.lastContactMs !== undefined || (edge?.pins ?? []).length > 0) {
    const advice = `Restore it, or give up the caches and their pins with \`copyset edge rm ${edgeName}\``;
    throw new Error(`The Secret ${secretName} with the token of the fleet is gone. ${advice}.`);
  }
  // If this job is interrupted, the next one must not take an old token for that of the new edge. If another job is
  // adding the edge right now, this write makes it fail before it stores a token that is about to be revoked.
  const claimed = await writeSecret(secret, { token: undefined, pending: randomBytes(8).toString('hex') });
  // An interrupted job leaves an edge without members and pins. Its token was never stored.
  if (edge !== undefined) await pod.change('edge', 'rm', edgeName, '--yes');
  const { token, accessKeyId, secretAccessKey } = await pod.change<NewEdge>('edge', 'add', ...grant);
  await writeSecret(claimed, { token, accessKeyId, secretAccessKey, pending: undefined });
}

/** Returns what has failed. One wrong value does not hold up the others, which may take away somebody's access. */
async function applyValues(pod: Pod): Promise<string[]> {
  const failures: string[] = [];
  const blame = (value: string) => (error: unknown) => failures.push(`${value}: ${messageOf(error)}`);
  await checkMode(pod);
  const owner = await readOwner(pod, release);
  for (const { value, error } of await disableRemoved(pod, owner, release)) blame(value)(error);
  await copyKeysOfSite(pod).catch(blame(release.generated.secretName));
  const existing = new Map((await pod.copyset<BucketStatus>('bucket', 'ls')).map((each) => [each.name, each]));
  for (const [name, bucket] of Object.entries(release.buckets))
    await applyBucket(pod, name, bucket, existing.get(name)).catch(blame(`buckets.${name}`));
  if (release.fleet !== undefined) await applyFleet(pod, release.fleet).catch(blame('fleet'));
  for (const [name, role] of Object.entries(release.roles))
    await applyRole(pod, owner, name, role).catch(blame(`roles.${name}`));
  // Applications start as soon as their Secrets exist, so these come last.
  for (const [name, key] of Object.entries(release.keys))
    await applyKey(pod, owner, name, key).catch(blame(`keys.${name}`));
  return failures;
}

/** Waits for as long as no pod is ready. Returns the last one, which an update replaces first. */
async function choosePod(): Promise<Pod> {
  for (let pauses = 0; ; await sleep(pauseMs)) {
    const pods = await readyPods();
    const last = pods.at(-1);
    if (last !== undefined && (pods.length === release.pods.length || ++pauses > maxPausesForLastPods)) return last;
  }
}

async function main(): Promise<number> {
  await generateKeys();
  console.log(`Waiting for the pods of ${release.name}.`);
  for (let round = 1, attempts = 0; ; round++) {
    const pod = await choosePod();
    // A value may need the disks or the configuration of pods that are still to come. Until then, no failure is final.
    if (await isRolledOut()) attempts++;
    const failures = await applyValues(pod).catch((error: unknown) => [messageOf(error)]);
    if (failures.length === 0) break;
    console.error(failures.join('\n'));
    if (attempts >= maxAttempts) return refusedCode;
    await sleep(Math.min(round * pauseMs, maxRetryPauseMs));
  }
  console.log('This site has everything that the values ask for.');
  return 0;
}

process.exit(await main());
