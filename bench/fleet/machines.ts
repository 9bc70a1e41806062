/** Loads a model on real edges. The site and each edge have a network namespace, whose link the kernel limits. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { waitUntilAcquainted } from '../../src/cli/server/dev-site/connect-fleet.ts';
import { connectAdmin } from '../../src/clients/admin/client.ts';
import { type Machine, run } from '../../test/store/cluster/machines/machine.ts';
import { Network } from '../../test/store/cluster/machines/network.ts';
import { CopysetProgram, type Launch, type Ready, whenReady } from '../../test/support/dev-process.ts';
import { runHere } from '../../test/support/run-command.ts';
import { sha256Hex } from '../../test/support/s3-signer.ts';
import { cpuSecondsOf, mainThreadSecondsOf } from '../cluster/meters.ts';
import type { Load, Scenario } from './scenario.ts';

const bucket = 'models';
const key = 'weights';

/** The CPU time is that of the site and the edges, without the readers. */
type MeasuredLoad = Load & { readonly cpuSeconds: number; readonly mainThreadSeconds: number };

/** The version that the site and the edges run, and more options for them. */
type Servers = Pick<Launch, 'root'> & { readonly flags?: readonly string[] };

/** Starts everything anew, so all caches are cold. Rejects if a reader gets other bytes than were stored. */
export async function loadOnMachines(scenario: Scenario, servers: Servers = {}): Promise<MeasuredLoad> {
  await using network = await Network.create();
  const siteMachine = await network.add('site');
  const machines: Machine[] = [];
  for (let number = 1; number <= scenario.edges; number++) machines.push(await network.add(`gpu${number}`));
  await network.useCubic();
  const site = await startSite(network, siteMachine, scenario, servers);
  await startEdges(network, machines, site.directory, scenario, servers);
  const all = [siteMachine, ...machines];
  const mbits = (scenario.bytesPerSecond * 8) / 1e6;
  if (mbits < Infinity) for (const machine of all) await network.limit(machine, mbits);

  const [cpuBefore, mainBefore] = [cpuSecondsOf(all), await mainThreadSecondsOf(all)];
  const before = await sentBytesOf(siteMachine);
  const startedMs = performance.now();
  const checksums = await Promise.all(machines.map((machine) => readModel(machine, site.ready)));
  const ms = performance.now() - startedMs;
  const wrong = checksums.find((checksum) => checksum !== site.checksum);
  if (wrong !== undefined) throw new Error(`a reader got the checksum and size ${wrong}, not ${site.checksum}`);
  return {
    ms,
    siteBytes: (await sentBytesOf(siteMachine)) - before,
    cpuSeconds: cpuSecondsOf(all) - cpuBefore,
    mainThreadSeconds: (await mainThreadSecondsOf(all)) - mainBefore,
  };
}

async function startSite(
  { folder }: Network,
  { address, under }: Machine,
  { blocks, blockBytes }: Scenario,
  { flags = [], ...launch }: Servers,
) {
  const directory = join(folder, 'site-data');
  const options = ['--dir', directory, '--listen', `${address}:9000`, '--block-bytes', `${blockBytes}B`, ...flags];
  const program = new CopysetProgram(['dev', '--json', '--volumes', '1', '--replicas', '1', ...options], {
    ...launch,
    under,
  });
  const { ready } = await whenReady(program);
  await connectAdmin(directory).createBucket({ bucket });
  const file = join(folder, key);
  const checksum = await run(['sh', '-c', `head -c ${blocks * blockBytes} /dev/urandom | tee "$0" | cksum`, file]);
  const { code, err } = await runHere('cp', file, `s3://${bucket}/${key}`, '--dir', directory);
  if (code !== 0) throw new Error(`the upload of the model has failed: ${err}`);
  return { directory, ready, checksum };
}

async function startEdges(
  { folder }: Network,
  machines: readonly Machine[],
  site: string,
  scenario: Scenario,
  { flags = [], ...launch }: Servers,
) {
  const addEdge = (name: string) => connectAdmin(site).addEdge({ name, buckets: [bucket] });
  const fleet = scenario.isFleet ? await addEdge('gpu') : undefined;
  const directories: string[] = [];
  for (const { name, address, under } of machines) {
    const { token } = fleet ?? (await addEdge(name));
    const directory = join(folder, `${name}-data`);
    const options = ['--dir', directory, '--token', token, '--budget', '100GiB', ...flags];
    if (fleet !== undefined)
      options.push('--machine', name, '--member-listen', `${address}:9300`, '--encrypt-blocks=auto');
    await whenReady(
      new CopysetProgram(['edge', 'serve', '--listen', '127.0.0.1:9000', ...options], { ...launch, under }),
    );
    directories.push(directory);
  }
  if (fleet !== undefined) await waitUntilAcquainted(directories, {});
}

/**
 * The reader runs on the edge's machine and has a key of the site, like an application. Returns what `cksum` prints.
 */
function readModel({ under }: Machine, { accessKeyId, secretAccessKey }: Ready): Promise<string> {
  const signing = `--aws-sigv4 aws:amz:us-east-1:s3 --user "$0" --header 'x-amz-content-sha256: ${sha256Hex('')}'`;
  const script = `curl -fsS --noproxy '*' ${signing} http://127.0.0.1:9000/${bucket}/${key} | cksum`;
  return run([...under, 'bash', '-o', 'pipefail', '-c', script, `${accessKeyId}:${secretAccessKey}`]);
}

/** The kernel counts all bytes that leave the machine's network card, including those that TCP sends again. */
async function sentBytesOf({ pid }: Machine): Promise<number> {
  const counters = /eth0:(.*)/.exec(await readFile(`/proc/${pid}/net/dev`, 'utf8'))?.[1] ?? '';
  const sentBytesColumn = 8;
  return Number(counters.trim().split(/\s+/)[sentBytesColumn]);
}
