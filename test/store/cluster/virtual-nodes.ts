/** Equal nodes on the model of etcd, for stories that kill, pause and restart them. They keep their ports. */

import { connectAdmin } from '../../../src/clients/admin/client.ts';
import { freePort } from '../../../tools/engines/child.ts';
import { startEtcd } from '../../../tools/engines/etcd.ts';
import { runCommand } from '../../support/run-command.ts';
import { untilSafe } from '../../support/until-safe.ts';
import { ServedSite } from './served-site.ts';

export type VirtualNode = Awaited<ReturnType<typeof startNode>>;

/** Starts at least three nodes, by default with two volumes each. `await using` kills them. */
export async function startVirtualNodes(count: number, ...args: readonly string[]) {
  const stack = new AsyncDisposableStack();
  const etcd = stack.adopt(await startEtcd(), (running) => running.stop());
  const catalog = `etcd://${etcd.endpoint}/copyset`;
  const site = stack.use(await ServedSite.create(catalog));
  const volumes = args.includes('--volumes') ? [] : ['--volumes', '2'];
  const starts = Array.from({ length: count }, (_, at) => startNode(site, `node${at + 1}`, [...volumes, ...args]));
  const nodes = (await Promise.all(starts)) as [VirtualNode, VirtualNode, VirtualNode, ...VirtualNode[]];
  await untilSafe({ nodes });
  return {
    nodes,
    catalog,
    key: site.key,
    restartNodes: () => Promise.all(nodes.filter(({ isRunning }) => !isRunning).map((node) => node.restart())),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

async function startNode(site: ServedSite, name: string, args: readonly string[]) {
  const choices = { args, port: await freePort() };
  let running = await site.start(name, choices);
  const { endpoint, directory, client } = running;
  return {
    name,
    endpoint,
    directory,
    s3: client,
    admin: connectAdmin(directory),
    isRunning: true,
    command: (...words: readonly string[]) => runCommand([...words, '--dir', directory]),
    pause: () => running.program.signal('SIGSTOP'),
    resume: () => running.program.signal('SIGCONT'),
    async kill(signal: NodeJS.Signals = 'SIGKILL') {
      await running.stop(signal);
      this.isRunning = false;
    },
    async restart() {
      running = await site.start(name, choices);
      this.isRunning = true;
    },
  };
}
