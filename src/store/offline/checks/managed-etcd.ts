/** Checks what a node needs to run etcd itself. `status` reports on the members, and on the space in the catalog. */
import { existsSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { cmd } from '../../../base/shell.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { blockedPorts } from '../../managed-etcd/admission/port-checks.ts';
import { hasMemberData, removedFolders } from '../../managed-etcd/etcd-process.ts';
import { checkEtcdVersion, findEtcd } from '../../managed-etcd/etcd-program.ts';
import { readSiteFile, type SiteFile } from '../../startup/site/site-file.ts';
import { readSiteKey } from '../../startup/site/site-key.ts';

const check = 'catalog';
const readableByOthers = 0o004;

/** Works without a quorum, and while the node is stopped. Rejects if etcd, site.json or the site key is unusable. */
export async function checkManagedEtcd(directory: string): Promise<Diagnosis[]> {
  const file = await readSiteFile(directory);
  const { path, version } = await findEtcd(file.etcdVersion);
  if (file.member !== undefined) checkEtcdVersion(version, file.etcdVersion ?? version);
  return [
    { check, state: 'ok', message: `This node can run etcd ${version} (${path}).` },
    ...(await checkKey(directory)),
    ...(await checkMember(directory, file)),
    ...findRemoved(directory),
    ...(await checkOtherNodes(file)),
  ];
}

async function checkKey(directory: string): Promise<Diagnosis[]> {
  await readSiteKey(directory);
  const path = join(directory, 'site-key');
  if (((await stat(path)).mode & readableByOthers) === 0) return [];
  const message = `Other users may read ${path}, which gives full control of the site.`;
  const fix = `Run ${cmd`chmod 600 ${path}`}. If somebody may have read it, replace it with \`copyset node rekey\`.`;
  return [{ check, state: 'problem', message, fix }];
}

async function checkMember(directory: string, { halted, isFounding, member }: SiteFile): Promise<Diagnosis[]> {
  if (halted !== undefined) return [{ check, state: 'problem', message: halted }];
  if (isFounding === true)
    return [{ check, state: 'problem', message: '`copyset node init` was interrupted.', fix: 'Run it again.' }];
  if (member === undefined || (await hasMemberData(directory, member.folder))) return [];
  const message = `This node's member of etcd has no data in ${join(directory, member.folder)}.`;
  const fix =
    'While this node runs, the other members replace it. If they have no quorum, run `copyset catalog recover`.';
  return [{ check, state: 'problem', message, fix }];
}

function findRemoved(directory: string): Diagnosis[] {
  const paths = removedFolders.map((folder) => join(directory, folder)).filter((path) => existsSync(path));
  return paths.map((path) => ({ check, state: 'ok', message: `${path} has a removed member. You may delete it.` }));
}

/** Only voters have etcd's ports open. */
function checkOtherNodes({ self, record, voters }: SiteFile): Promise<Diagnosis[]> {
  const others = record.nodes.filter(({ name }) => name !== self.name);
  return Promise.all(
    others.map(async ({ name, address, client, peer }): Promise<Diagnosis> => {
      const blocked = await blockedPorts(voters.includes(client) ? [address, client, peer] : [address], {});
      if (blocked.length === 0) return { check: 'port', state: 'ok', message: `The ports of node ${name} are open.` };
      const message = `Node ${name} does not answer at ${blocked.join(', ')}.`;
      return { check: 'port', state: 'warning', message, fix: 'Start it, or open these ports in the firewall.' };
    }),
  );
}
