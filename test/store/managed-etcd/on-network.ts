/** Nodes with the default addresses, each in a network namespace of its own. */
import { expect } from 'vitest';
import { CopysetProgram } from '../../support/dev-process.ts';
import type { Network } from '../cluster/machines/network.ts';
import { type ManagedSite, plainHttp } from './managed-site.ts';

/** Adds an empty machine. `copyset` runs a command there that must succeed, and returns its output. */
export async function addToNetwork(network: Network, site: ManagedSite, name: string) {
  const [link, machine] = [await network.add(name), site.machine(name)];
  const under = ['nsenter', `--target=${link.pid}`, '--net'];
  const copyset = async (...args: string[]) => {
    const program = new CopysetProgram([...args, '--dir', machine.directory], { under });
    expect(await program.ended, program.out + program.err).toBe(0);
    return program.out;
  };
  machine.host = link.address;
  return { machine, link, under, copyset, start: () => machine.start([], { under }) };
}

/** The first node creates the site, and the others join it. Each has its disk in its data directory. */
export async function startOnNetwork(network: Network, site: ManagedSite, name: string) {
  const node = await addToNetwork(network, site, name);
  const flags = ['--node-name', name, '--listen', '0.0.0.0:19000', '--volumes', '1'];
  if (site.invitation === '') {
    const { invitation, accessKeyId, secretAccessKey } = JSON.parse(
      await node.copyset('node', 'init', ...flags, ...plainHttp),
    );
    site.invitation = invitation;
    site.rootKey = { accessKeyId, secretAccessKey };
  } else await node.copyset('node', 'join', site.invitation, ...flags);
  await node.start();
  return node;
}
