/**
 * Grows one server into each kind of site, and changes its nodes, with the commands of setups.md and change-nodes.md.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { postgres } from '../../tools/engines/postgres.ts';
import { untilSettled, waiting } from '../store/cluster/operated-site.ts';
import { type Machine, ManagedSite, runHere } from '../store/managed-etcd/managed-site.ts';
import { skipWithoutEtcd } from '../store/managed-etcd/needs-etcd.ts';
import { S3Client } from '../support/client.ts';

skipWithoutEtcd();
const timeout = 600_000;
const readPage = (name: string) => readFile(new URL(`../../docs/operating/${name}.md`, import.meta.url), 'utf8');
const pages = (await readPage('setups')) + (await readPage('change-nodes'));
const [, configuration = ''] = /```yaml\n(.*?) *```/s.exec(await readPage('databases')) ?? [];
const weights = randomBytes(100_000);

/** Stands for /etc/copyset.yaml. */
const configOf = ({ root }: Machine) => join(root, 'copyset.yaml');
const start = (machine: Machine) => machine.start(['--config', configOf(machine)]);
const clientOf = ({ rootKey }: ManagedSite, { endpoint }: Machine) => new S3Client({ ...rootKey, endpoint });

/** The machines of a test share their host name and ports, so each needs a name and an address. */
async function configure(
  machine: Machine,
  text = `listen: ${new URL(machine.endpoint).host}\ntls: off\n`,
): Promise<void> {
  for (const disk of ['disk1', 'disk2']) await mkdir(join(machine.root, disk), { recursive: true });
  const metrics = text.includes('metrics-listen') ? '' : `metrics-listen: ${machine.host}:0\n`;
  await writeFile(configOf(machine), `${text}${metrics}node-name: ${machine.name}\n`);
}

/** Runs the command of the pages that matches the pattern. `value` replaces its invitation or URL. */
function type(machine: Machine, pattern: string, value = '') {
  const [, line] = new RegExp(`^ {4,}copyset (${pattern})( +#.*)?$`, 'm').exec(pages) ?? [];
  if (line === undefined) throw new Error(`The pages have no command like "${pattern}"`);
  const words = line.replaceAll('/mnt', machine.root).replace(/INVITATION|postgres:\S+/, value);
  return machine.json(...words.split(' '), '--config', configOf(machine));
}

/** Returns the stopped server, which has one object. */
async function oneServer(site: ManagedSite): Promise<Machine> {
  const machine = site.machine('node1');
  await configure(machine);
  await start(machine);
  site.rootKey = JSON.parse(await readFile(join(machine.directory, 'root-key.json'), 'utf8'));
  await clientOf(site, machine).createBucket('models');
  await clientOf(site, machine).put('models', 'weights', weights);
  await machine.stop();
  return machine;
}

async function expectObject(site: ManagedSite, machine: Machine): Promise<void> {
  expect((await clientOf(site, machine).get('models', 'weights'))?.body.equals(weights)).toBe(true);
}

/** Leaves node1, node3 and node5. */
async function changeNodes(site: ManagedSite, add: (machine: Machine) => Promise<void>): Promise<void> {
  const node = (number: number) => site.machine(`node${number}`);
  const run = (pattern: string) => type(node(1), pattern);
  const untilNodes = (...numbers: number[]) =>
    untilSettled(node(1), {
      problems: [],
      nodes: numbers.map((number) => ({ name: node(number).name, state: 'up', disks: 'active' })),
      survives: { nodesForWrites: 1 },
    });
  for (const number of [2, 3, 4]) await add(node(number));
  await run('follow repair');
  await untilNodes(1, 2, 3, 4);

  await run('node maintenance on node2');
  await run('node maintenance off node2');

  await node(2).stop();
  await run('node replace node2 node4 --dry-run');
  await run('node replace node2 node4');
  await untilNodes(1, 3, 4);

  await node(3).destroy();
  await vi.waitFor(async () => expect((await node(1).status()).nodes?.[1]?.state).toBe('down'), waiting);
  await add(node(3));
  await run('node replace node3');
  await add(node(5));
  await untilNodes(1, 3, 4, 5);

  await run('node drain node4');
  await node(4).stop();
  await run('node forget node4');
  await untilNodes(1, 3, 5);
  await expectObject(site, node(5));
}

async function startPostgres(stack: AsyncDisposableStack): Promise<string> {
  return String(stack.adopt(await postgres.start(), (engine) => engine.stop()).options.catalog);
}

test('a site with its own etcd, which then moves to PostgreSQL', { timeout }, async () => {
  await using stack = new AsyncDisposableStack();
  const url = await startPostgres(stack);
  await using site = await ManagedSite.create();
  const first = await oneServer(site);
  await type(first, 'node init');
  await start(first);
  await changeNodes(site, async (machine) => {
    const { invitation } = await type(first, 'node invite');
    await configure(machine);
    await type(machine, 'node join INVITATION --volumes \\S+', invitation);
    await start(machine);
  });

  await type(first, 'catalog migrate \\S+', url);
  for (const machine of ['node1', 'node3', 'node5'].map((name) => site.machine(name))) {
    await writeFile(configOf(machine), `catalog: ${url}\n`, { flag: 'a' });
    await machine.stop();
    await start(machine);
  }
  await untilSettled(first);
  await expectObject(site, first);
});

test('a site on PostgreSQL', { timeout }, async () => {
  await using stack = new AsyncDisposableStack();
  const url = await startPostgres(stack);
  await using site = await ManagedSite.create();
  const first = await oneServer(site);
  await type(first, 'catalog migrate \\S+', url);
  await writeFile(join(site.root, 'secret'), site.rootKey.secretAccessKey, { mode: 0o600 });
  const add = async (machine: Machine) => {
    const text = configuration
      .replaceAll(/^ {3}/gm, '')
      .replace('/var/lib/copyset', machine.directory)
      .replace(/postgres:\S+/, url)
      .replaceAll('0.0.0.0:', `${machine.host}:1`)
      .replace('ADMIN', site.rootKey.accessKeyId)
      .replace('/etc/copyset', site.root)
      .replaceAll('/mnt', machine.root);
    await configure(machine, text);
    await start(machine);
  };
  await add(first);
  await changeNodes(site, add);
  expect((await first.run('node', 'invite')).err).toContain('start it with the same catalog and root key');
});

test('all nodes of a site with its own etcd keep one root key when a backup is restored', { timeout }, async () => {
  await using original = await ManagedSite.create();
  const server = await oneServer(original);
  const [backups, key] = [join(original.root, 'backups'), join(original.root, 'key')];
  await mkdir(backups);
  await start(server);
  await runHere('backup', 'create-key', key);
  await server.json('backup', 'create', backups, '--backup-key-file', key);

  await using site = await ManagedSite.create();
  const nodes = [await site.init('a'), await site.join('b')] as const;
  await nodes[0].json('backup', 'restore', backups, '--backup-key-file', key);
  for (const node of nodes) await expectObject(site, node);
});
