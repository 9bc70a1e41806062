/** The addresses that a node chooses on machines with unusual networks. Each case has namespaces of its own. */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { whyNoNetwork } from '../cluster/machines/network.ts';

const networkTest = test.skipIf(whyNoNetwork() !== undefined);
const sources = new URL('../../../src/store/managed-etcd/', import.meta.url);

/** Runs `code` on a machine with one IP address. `show` prints a node's address and where it listens, or the error. */
function onMachine(ip: string, code: string): string[] {
  const setUp = `ip link set lo up; ip link add eth0 up type veth peer name eth1; ip link set eth1 up
    ip address add ${ip} dev eth0
    hosts=$(mktemp); echo '127.0.1.1 node1' > $hosts; mount --bind $hosts /etc/hosts; rm $hosts; exec "$@"`;
  const script = `import { createServer } from 'node:net';
    import { placeNode } from '${sources.href}addresses.ts';
    import { placeStartingNode } from '${sources.href}place-starting-node.ts';
    const listen = { host: '0.0.0.0', port: 9000 };
    const show = (placing) =>
      placing.then(({ addresses, bind }) => addresses.address + ' at ' + bind.host, String).then(console.log);
    ${code}`;
  const args = ['--net', '--mount', 'sh', '-ec', setUp, 'sh', process.execPath, '--input-type=module', '-e', script];
  return execFileSync('unshare', args, { encoding: 'utf8' }).trim().split('\n');
}

networkTest('a node without its address moves only if it reaches the site, or is told to', () => {
  const code = `const previous = { address: '10.0.0.1:9001', client: '10.0.0.1:9004', peer: '10.0.0.1:9005' };
    const known = { previous, others: ['10.0.0.2:9001', '172.17.0.1:7001'] };
    await show(placeStartingNode({ listen }, known));
    await show(placeStartingNode({ listen, nodeAddress: { host: '172.17.0.1', port: 9001 } }, known));
    createServer().listen(7001).unref();
    await show(placeStartingNode({ listen }, known));`;
  const moved = '172.17.0.1:9001 at 0.0.0.0';
  expect(onMachine('172.17.0.1/16', code)).toEqual([expect.stringContaining('its address 10.0.0.1'), moved, moved]);
});

networkTest('a node with only IPv6 announces that address, and listens there', () => {
  const code = `await show(placeNode({ listen: { host: '::', port: 9000 } }, { others: [] }));
    await show(placeNode({ listen, nodeAddress: { host: 'fd00::2', port: 9001 } }, { others: [] }));`;
  expect(onMachine('fd00::2/64 nodad', code)).toEqual(['[fd00::2]:9001 at ::', '[fd00::2]:9001 at ::']);
});

networkTest('a host name that means loopback is refused, with advice that works', () => {
  const code = `await show(placeNode({ listen: { host: 'node1', port: 9000 } }, { others: [] }));
    await show(placeNode({ listen, nodeAddress: { host: 'node1', port: 9001 } }, { others: [] }));`;
  const refusal = expect.stringContaining('--node-address node1:9001');
  expect(onMachine('10.0.0.1/24', code)).toEqual([refusal, 'node1:9001 at 0.0.0.0']);
});
