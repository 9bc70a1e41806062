/** Starts the processes of a soak test, with data threads, poisoned memory and a small memory budget. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MiB } from '../../../src/base/units.ts';
import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { CopysetProgram, launchDev, type Ready, whenReady } from '../../support/dev-process.ts';
import type { SiteReady } from '../../support/dev-site.ts';
import { runCommand } from '../../support/run-command.ts';
import { testCertificate } from '../../support/test-certificate.ts';

/** Several edges form a fleet. */
export type Shape = { readonly nodes: 1 | 3; readonly edges: number; readonly hasTls: boolean };

export type Server = Pick<Ready, 'endpoint' | 'metrics' | 'pid'> & {
  readonly name: string;
  readonly directory: string;
};

export type Deployment = Awaited<ReturnType<typeof deploy>>;

export const memoryBytes = 128 * MiB;

const preload = ['./kill-threads.mjs', './stall-writes.mjs']
  .map((file) => `--import=${new URL(file, import.meta.url).href}`)
  .join(' ');
const launch = { under: ['env', 'COPYSET_POISON_MEMORY=1', `NODE_OPTIONS=${preload}`] };
/** Deleted data is collected soon, so segments are deleted during downloads. The damaged volume must stay in use. */
const storeOptions = ['--collect-period', '5s', '--keep-deleted', '5s', '--auto-drain', 'off'];

/** Disposing the stack kills the processes, and deletes their files. */
export async function deploy(stack: AsyncDisposableStack, shape: Shape) {
  const folder = await mkdtemp(join(tmpdir(), 'copyset-soak-'));
  stack.defer(() => rm(folder, { recursive: true, maxRetries: 5 }));
  const [directory, pem] = [join(folder, 'site'), join(folder, 'tls.pem')];
  await writeFile(pem, testCertificate.cert + testCertificate.key);
  const common = ['--threads', '2', '--memory-bytes', `${memoryBytes / MiB}MiB`];
  if (shape.hasTls) common.push('--tls-cert', pem, '--tls-key', pem);
  const size = shape.nodes === 1 ? ['--volumes', '6'] : ['--nodes', '3', '--volumes', '1', '--restart-after', '1h'];
  const site = stack.use(await whenReady(launchDev(directory, [...size, ...storeOptions, ...common], launch)));
  const nodes =
    shape.nodes === 1 ? [{ ...site.ready, name: 'server', directory }] : await nodesOf(site.ready, directory);
  const admin = connectAdmin((nodes[0] as Server).directory);
  const buckets = await createBuckets(directory, shape);
  const grant = shape.edges === 0 ? undefined : await admin.addEdge({ name: 'far', buckets });
  const startEdge = async (name: string) => {
    const own = ['--dir', join(folder, name), '--token', grant?.token ?? '', '--budget', '96MiB', '--machine', name];
    for (const port of ['listen', 'metrics-listen', ...(shape.edges > 1 ? ['member-listen'] : [])])
      own.push(`--${port}`, '127.0.0.1:0');
    const edge = stack.use(await whenReady(new CopysetProgram(['edge', 'serve', '--json', ...own, ...common], launch)));
    return { ...edge.ready, name, directory: join(folder, name), log: () => edge.err };
  };
  const edges = await Promise.all(Array.from({ length: shape.edges }, (_, at) => startEdge(`edge${at + 1}`)));
  const servers: readonly Server[] = [...nodes, ...edges];
  const log = () => [site.err, ...edges.map((edge) => edge.log())].join('\n');
  return { shape, nodes, edges, servers, admin, buckets, edgeKey: grant, volumes: site.ready.volumes, log };
}

function nodesOf(ready: Ready, site: string): Promise<Server[]> {
  return Promise.all(
    (ready as SiteReady).nodes.map(async (node) => {
      const directory = join(site, 'nodes', node.name);
      return { ...node, directory, metrics: (await connectAdmin(directory).status()).metrics ?? '' };
    }),
  );
}

/** Three nodes are too few for 4+2. */
async function createBuckets(directory: string, { nodes }: Shape): Promise<string[]> {
  const buckets = {
    copies: [],
    'small-blocks': ['--block-bytes', '1MiB', '--md5-etags', 'off'],
    ...(nodes === 1 && { coded: ['--erasure', '4+2'] }),
  };
  for (const [name, options] of Object.entries(buckets)) {
    const { code, err } = await runCommand(['bucket', 'create', name, ...options, '--dir', directory]);
    if (code !== 0) throw new Error(err);
  }
  return Object.keys(buckets);
}
