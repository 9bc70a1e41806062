/** What a careful operator does on the first day: the group, buckets, keys, balancers, an edge and a target. */

import { hash } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3Refusal } from '../../support/client.ts';
import { runHere } from '../../support/run-command.ts';
import { until } from '../../support/until.ts';
import { isWhole } from '../../support/whole.ts';
import { systemDisk } from '../backends/backend.ts';
import { connect, endpointOf, type Tenant } from '../clients/endpoints.ts';
import { bucketPolicyOf, createIntruders, type Intruders, policyOf, statementsFor } from './accounts.ts';
import { type Deployment, rootKey, type Site } from './deployment.ts';
import { Node, unfinishedChange } from './node.ts';
import { type BucketPlan, localBucketOf, publishedBucket } from './plan.ts';
import { limitedTeam, ruleArguments } from './tenants.ts';

export type Accounts = Intruders & {
  readonly tenants: readonly Tenant[];
  readonly hostile: Tenant;
  /** The edge has several nodes if it is a fleet. */
  readonly edge: { readonly nodes: readonly Node[]; readonly key: Tenant };
};

export async function setUp(deployment: Deployment): Promise<Accounts> {
  const [home, ...others] = deployment.sites.map(firstNode) as [Node, ...Node[]];
  await untilHealthy(deployment);
  for (const node of others) {
    const { invitation } = JSON.parse(await operate(home, `site invite ${node.site} --as ${home.site}`));
    await operate(node, `site join ${invitation}`);
  }
  const tenants = [await createTenant(home, 'alice'), await createTenant(home, 'bob')];
  if (deployment.plan.hasLimits) await setLimits(home, tenants);
  const hostile = await createTenant(home, 'mallory');
  const intruders = await retry(() => createIntruders(home, hostile, tenants[0] as Tenant));
  // The operator changes and deletes this key and this role, which no client uses.
  const spare = await createTenant(home, 'spare');
  await operate(home, `role create spare --admin read-only --key ${spare.accessKeyId}`);
  await Promise.all(deployment.plan.buckets.map((bucket) => createBucket(deployment, bucket)));
  if (deployment.plan.isProtectedPair) await protectPair(deployment, home);
  await Promise.all(deployment.sites.map(applyCodes));
  await addCheckpointRule(deployment);
  for (const site of deployment.sites) await startBalancer(deployment, site);
  await mkdir(deployment.shared('target'));
  await operate(home, `target add nas s3://${publishedBucket} ${deployment.shared('target')} --delete --plain-text`);
  const edge = await startEdge(deployment, home);
  await untilHealthy(deployment);
  return { tenants, hostile, edge, ...intruders };
}

function firstNode({ nodes }: Site): Node {
  return nodes[0] as Node;
}

/** On a busy machine, a site can be unavailable for a moment without any fault. */
async function retry<T>(work: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await work();
    } catch (error) {
      if (attempt === 20) throw error;
      await sleep(1_000);
    }
  }
}

function operate({ host }: Node, line: string): Promise<string> {
  return retry(async () => {
    const { code, out, err } = await runHere(...line.split(' '), '--dir', host.outerPath(systemDisk, 'data'));
    if (code !== 0) throw new Error(`copyset ${line} failed on ${host.name}: ${err}`);
    return out;
  });
}

async function untilHealthy({ nodes }: Deployment): Promise<void> {
  for (const node of nodes) {
    const isHealthy = async () => {
      const status = await node.status();
      return isWhole(status?.safety) && unfinishedChange(status) === undefined;
    };
    await until(`${node.name} to be healthy`, isHealthy, { withinMs: 120_000, pollMs: 500 });
  }
}

async function createTenant(home: Node, name: string): Promise<Tenant> {
  const policy = policyOf(...statementsFor(name));
  const { accessKeyId, secretAccessKey } = await retry(() => home.admin.createKey({ name, policy }));
  return { name, accessKeyId, secretAccessKey };
}

async function setLimits(home: Node, tenants: readonly Tenant[]): Promise<void> {
  const { accessKeyId } = tenants.find(({ name }) => name === limitedTeam.name) as Tenant;
  await operate(home, `key set ${accessKeyId} --max-requests ${limitedTeam.requests} --max-read 2MiB --max-write 2MiB`);
}

async function addCheckpointRule(deployment: Deployment): Promise<void> {
  const bucket = deployment.plan.buckets.find(({ name }) => name === deployment.plan.checkpointBucket);
  if (bucket === undefined) return;
  const node = firstNode(deployment.site(bucket.sites[0] ?? ''));
  // The command uses the S3 API, so it must run on the machine.
  await retry(async () => {
    const { code, err } = await node.paste(`copyset checkpoint rule ${ruleArguments(bucket.name)} --yes`, 60_000);
    if (code !== 0) throw new Error(`copyset checkpoint rule failed on ${node.name}: ${err}`);
  });
}

/** No run lasts long enough for these rules and this retention to end, but a wrong clock is beyond them. */
export const documents = {
  lifecycle: `<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>
    <Expiration><Days>500</Days></Expiration>
    <NoncurrentVersionExpiration><NoncurrentDays>400</NoncurrentDays></NoncurrentVersionExpiration>
    </Rule></LifecycleConfiguration>`,
  objectLock: `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
    <Mode>COMPLIANCE</Mode><Days>500</Days></DefaultRetention></Rule></ObjectLockConfiguration>`,
  encryption: `<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>
    </Rule></ServerSideEncryptionConfiguration>`,
  versioning: (status: string) => `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`,
};

async function createBucket(deployment: Deployment, bucket: BucketPlan): Promise<void> {
  const { name, sites, mode, versioning } = bucket;
  const site = deployment.site(sites[0] ?? '');
  using client = connect(endpointOf(site, firstNode(site)), rootKey);
  const put = (query: string, text: string) =>
    retry(async () => {
      const headers = [['content-md5', hash('md5', text, 'base64')]] as const;
      const ask = { method: 'PUT', target: `/${name}${query}`, body: Buffer.from(text), headers };
      const answer = await client.ask(ask);
      if (answer.status >= 300 && !answer.body.includes('BucketAlreadyOwnedByYou')) throw new S3Refusal(ask, answer);
    });
  await put('', '');
  const block = '<IgnorePublicAcls>false</IgnorePublicAcls>';
  await put('?publicAccessBlock=', `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`);
  await put('?policy=', bucketPolicyOf(name, (await retry(() => firstNode(site).admin.status({}))).accountId));
  if (versioning !== 'off') await put('?versioning=', documents.versioning('Enabled'));
  if (versioning === 'suspended') await put('?versioning=', documents.versioning('Suspended'));
  if (versioning === 'object lock') await put('?object-lock=', documents.objectLock);
  if (bucket.isEncrypted) await put('?encryption=', documents.encryption);
  if (bucket.hasLifecycle) await put('?lifecycle=', documents.lifecycle);
  if (mode === 'local') return;
  const flags = {
    asynchronous: '',
    standby: ` --standby ${sites[1]}`,
    'automatic failover': ` --standby ${sites[1]} --failover automatic`,
    'multi-primary': ' --multi-primary',
  };
  const reads = bucket.readsLatest ? ' --reads latest' : '';
  await operate(firstNode(site), `bucket replicate ${name} --sites ${sites.join()}${flags[mode]}${reads}`);
}

async function protectPair({ sites }: Deployment, home: Node): Promise<void> {
  for (const site of sites) await operate(firstNode(site), `bucket replicate ${localBucketOf(site.name)} --stop`);
  await operate(home, 'site protect');
}

/** Each site chooses the code for its own copy of a bucket. */
async function applyCodes(site: Site): Promise<void> {
  for (const [bucket, code] of Object.entries(site.plan.codes ?? {}))
    await operate(firstNode(site), `bucket placement ${bucket} --erasure ${code} --force`);
}

async function startBalancer(deployment: Deployment, site: Site): Promise<void> {
  const { balancer, hasTls } = site.plan;
  if (balancer === undefined) return;
  const host = await deployment.addHost(`${site.name}-balancer`);
  const tls = hasTls ? ` --node-cert-name localhost --node-ca ${deployment.shared('certificate.pem')}` : '';
  let text = await operate(firstNode(site), `balancer ${balancer} --listen 0.0.0.0:9000${tls}`);
  const file = host.path('balancer.conf');
  if (balancer === 'nginx') {
    const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
    text = `user root; pid pid; daemon off; events {} http { access_log off; ${folders.join(' ')}\n${text}}`;
    host.servers.set(balancer, { program: balancer, args: ['-e', 'stderr', '-p', host.path(), '-c', file] });
  } else host.servers.set(balancer, { program: balancer, args: ['-db', '-f', file] });
  await writeFile(host.outerPath('balancer.conf'), text);
  host.boot();
  site.balancer = host;
}

async function startEdge(deployment: Deployment, upstream: Node): Promise<Accounts['edge']> {
  const added = await operate(upstream, `edge add paris --buckets ${publishedBucket}`);
  const { token, accessKeyId, secretAccessKey } = JSON.parse(added);
  const { fleet, threads } = deployment.plan;
  const nodes: Node[] = [];
  for (let number = 1; number <= (fleet?.members ?? 1); number++) {
    const host = await deployment.addHost(fleet === undefined ? 'edge' : `edge${number}`);
    const options = ['--dir', host.path(systemDisk, 'data'), '--listen', '0.0.0.0:9000', '--token', token];
    options.push('--budget', `${fleet?.budgetMiB ?? 256}MiB`);
    if (fleet !== undefined) options.push('--machine', host.name, '--member-listen', '0.0.0.0:9300');
    if (threads !== undefined) options.push('--threads', String(threads));
    if (fleet?.encryptsBlocks === false) options.push('--encrypt-blocks', 'auto');
    host.servers.set('copyset', { program: 'copyset', args: ['edge', 'serve', ...options] });
    host.boot();
    nodes.push(new Node(host, 'edge'));
  }
  for (const { name, admin } of nodes) {
    const isReady = async () => {
      const status = await admin.statusAtEdge({}).catch(() => undefined);
      return status?.state === 'connected' && status.fleet?.members.length === fleet?.members;
    };
    await until(`${name} to be ready`, isReady, { withinMs: 120_000 });
  }
  return { nodes, key: { name: 'edge', accessKeyId, secretAccessKey } };
}
