/** Installs the catalog's database on machines. Each function returns the URL for the option `catalog`. */
import { type Host, systemDisk } from '../backends/backend.ts';

/** The flags that name a member and its cluster. Both `etcd` and `etcdutl snapshot restore` take them. */
export function etcdIdentity(host: Host, members: readonly Host[], directory = 'etcd'): string[] {
  const peerUrl = ({ address }: Host) => `http://${address}:2380`;
  return [
    `--name=${host.name}`,
    `--data-dir=${host.path(systemDisk, directory)}`,
    `--initial-cluster=${members.map((member) => `${member.name}=${peerUrl(member)}`).join()}`,
    `--initial-advertise-peer-urls=${peerUrl(host)}`,
  ];
}

export function installEtcd(members: readonly Host[], directory?: string): string {
  for (const host of members) {
    const { address } = host;
    const args = [
      ...etcdIdentity(host, members, directory),
      `--listen-peer-urls=http://${address}:2380`,
      `--listen-client-urls=http://${address}:2379`,
      `--advertise-client-urls=http://${address}:2379`,
      '--logger=zap',
      '--log-level=error',
    ];
    host.servers.set('etcd', { program: 'etcd', args });
  }
  return `etcd://${members.map(({ address }) => `${address}:2379`).join()}/copyset`;
}

/** Creates the database, unless the system disk has one. */
export async function installPostgres(host: Host): Promise<string> {
  const directory = host.path(systemDisk, 'postgres');
  await host.createPostgres(directory);
  const args = [directory, '-h', '0.0.0.0', '-k', '', '-c', 'shared_buffers=16MB'];
  host.servers.set('postgres', { program: 'postgres', args });
  return `postgres://copyset@${host.address}:5432/postgres`;
}
