/** Installs the catalog's database on machines. Each function returns the URL for the option `catalog`. */
import { findPostgres } from '../../../src/store/startup/catalog/local-postgres.ts';
import { asUser } from '../../store/cluster/machines/databases.ts';
import { type Host, systemDisk } from './host.ts';

/** The flags that name a member and its cluster. Both `etcd` and `etcdutl snapshot restore` take them. */
export function etcdIdentity(host: Host, members: readonly Host[], directory = 'etcd'): string[] {
  const peerUrl = ({ machine }: Host) => `http://${machine.address}:2380`;
  return [
    `--name=${host.name}`,
    `--data-dir=${host.path(systemDisk, directory)}`,
    `--initial-cluster=${members.map((member) => `${member.name}=${peerUrl(member)}`).join()}`,
    `--initial-advertise-peer-urls=${peerUrl(host)}`,
  ];
}

export function installEtcd(members: readonly Host[], directory?: string): string {
  for (const host of members) {
    const { address } = host.machine;
    host.servers.set('etcd', [
      'etcd',
      ...etcdIdentity(host, members, directory),
      `--listen-peer-urls=http://${address}:2380`,
      `--listen-client-urls=http://${address}:2379`,
      `--advertise-client-urls=http://${address}:2379`,
      '--logger=zap',
      '--log-level=error',
    ]);
  }
  return `etcd://${members.map(({ machine }) => `${machine.address}:2379`).join()}/copyset`;
}

/** Creates the database, unless the system disk has one. */
export async function installPostgres(host: Host): Promise<string> {
  const { initdb = '', postgres = '' } = findPostgres() ?? {};
  const directory = host.path(systemDisk, 'postgres');
  await host.shell(`[ -d ${directory} ] || ${asUser.join(' ')} ${initdb} --no-sync -U copyset -A trust ${directory}
    echo 'host all all all trust' >> ${directory}/pg_hba.conf
    sync -f ${directory}`);
  const server = `${postgres} -D ${directory} -h 0.0.0.0 -k '' -c shared_buffers=16MB`;
  host.servers.set('postgres', [...asUser, 'sh', '-c', `rm -f ${directory}/postmaster.pid; exec ${server}`]);
  return `postgres://copyset@${host.machine.address}:5432/postgres`;
}
