/** The work of `node init` and `node join`. It is loaded on demand, because etcd's libraries delay every command. */
import { join, resolve } from 'node:path';
import { present } from '../../../base/assert.ts';
import { CopysetError } from '../../../base/errors.ts';
import { isLoopback } from '../../../base/net/loopback.ts';
import { hostOf } from '../../../base/net/own-address.ts';
import { sh } from '../../../base/shell.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import { printCount } from '../../../clients/terminal/print.ts';
import { pathsOf } from '../../../contracts/options/initial-volumes.ts';
import { rootKeyOf } from '../../../contracts/options/secret-files.ts';
import { nodeConfigName } from '../../../contracts/options/shared.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { InheritedValues } from '../../../server/options/site-settings.ts';
import { urlOf } from '../../../server/url.ts';
import { type InitOptions, initSite, type NewSite } from '../../../store/managed-etcd/admission/init-site.ts';
import { parseInvitation } from '../../../store/managed-etcd/admission/invitation.ts';
import { type JoinOptions, joinSite } from '../../../store/managed-etcd/admission/join-site.ts';
import { wouldForgetCopies } from '../../../store/offline/node-setup.ts';
import { fileOwnerBelowRoot, makeDirectoryFor } from '../../../store/startup/directory/file-owner.ts';
import type { Call, KeptOptionName } from '../options.ts';
import { checkConfiguration, chosen, isInNoFile, writeConfiguration } from './configure.ts';
import {
  firstSettings,
  type Inheritance,
  inherit,
  type OwnSettings,
  readOwnSettings,
  refuseMissingFiles,
} from './inherit.ts';
import { type Service, serviceOf, startService } from './service.ts';

type SharedName = KeptOptionName | 'dir' | 'config' | 'nodeName' | 'noStart';
type InitName = SharedName | 'replicas' | 'rootAccessKeyId' | 'rootSecretKey' | 'rootSecretKeyFile';

type Machine = Omit<JoinOptions, 'access' | 'checkFiles' | 'force' | 'onWaiting' | 'configure'> &
  Call<SharedName>['options'] & { readonly service: Service | undefined; readonly own: OwnSettings };

export async function runInit(call: Call<InitName>, { output }: CommandContext): Promise<void> {
  const { options } = call;
  const machine = await machineOf(call);
  await refuseForgottenCopies(machine, call);
  const added = firstSettings(machine.own);
  const configure: InitOptions['configure'] = (place) => writeConfiguration(machine.directory, call, place, added);
  const store = { copies: options.replicas, rootKey: await rootKeyOf(options), configure };
  const onProgress = ({ done }: { readonly done: number }) =>
    output.progress(`Moving the catalog to etcd: ${printCount(done)} records read`);
  const site = await untilInterrupted((signal) => initSite({ ...machine, ...store, onProgress }, { signal }));
  output.progress('');
  const disks = typeof options.volumes === 'number' ? options.volumes : options.volumes.length;
  if (disks < 2 && !site.hadStore && options.replicas !== 1 && !output.lines)
    output.note('Writes need two volumes, so they fail until another node has joined.');
  const { self, rootKey, invitation, expiresAtMs } = site;
  await start(machine, (isStarted) => {
    const node = describe(machine, self, { ...machine.own.values, ...added });
    output.value({ ...node, isStarted, invitation, expiresAtMs, ...rootKey }, () =>
      welcome(site, node, next(machine, isStarted)),
    );
  });
}

/** Only a new store records its number of copies, so an existing one needs it in a file that each start reads. */
async function refuseForgottenCopies({ directory, owner }: Machine, call: Call<InitName>): Promise<void> {
  if (!isInNoFile('replicas', call.origins.replicas)) return;
  if (!(await wouldForgetCopies({ directory, owner }, call.options.replicas))) return;
  throw new CopysetError(
    'request.invalid',
    `${directory} has a store already, which keeps its number of copies. Leave out ${call.origins.replicas}. To ` +
      `raise the number, set \`replicas\` in ${nodeConfigName} on every node, once the site has a disk for each copy`,
  );
}

export async function runJoin(
  call: Call<SharedName | 'force'>,
  invitation: string,
  { output }: CommandContext,
): Promise<void> {
  const access = parseInvitation(invitation);
  const machine = await machineOf(call);
  let shown: string | undefined;
  const onWaiting = (reason: string) => {
    if (reason !== shown && !output.lines) output.note(`Waiting: ${reason}.`);
    shown = reason;
  };
  const { own } = machine;
  let result: Inheritance = { values: {}, keys: [], warnings: [] };
  const configure: JoinOptions['configure'] = (place, admission) => {
    result = inherit(own, present(admission, 'the admission'));
    return writeConfiguration(machine.directory, call, place, result.values);
  };
  const checkFiles: JoinOptions['checkFiles'] = (files) => refuseMissingFiles(own, files);
  const self = await joinSite({ ...machine, access, onWaiting, checkFiles, configure, force: call.options.force });
  const { values, keys: inherited, warnings } = result;
  await start(machine, (isStarted) => {
    const node = describe(machine, self, { ...own.values, ...values });
    const lines = [
      `Node ${self.name} has joined the site. Its endpoint is ${node.endpoint}`,
      ...(node.authority === undefined
        ? []
        : [`Clients must trust ${node.authority}, which is the same on all nodes.`]),
      ...(inherited.length > 0 ? [`It has inherited these options: ${inherited.join(', ')}.`] : []),
      ...warnings.map((warning) => `Warning: ${warning}`),
      next(machine, isStarted),
    ];
    output.value({ ...node, isStarted, inherited, warnings }, () => `${lines.join('\n')}\n`);
  });
}

/** Turns Ctrl-C into an abort, so that `work` can remove what it has created. */
async function untilInterrupted<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const interrupted = new AbortController();
  const abort = () => interrupted.abort();
  process.once('SIGINT', abort);
  return await work(interrupted.signal).finally(() => process.off('SIGINT', abort));
}

async function machineOf(call: Call<SharedName>): Promise<Machine> {
  const directory = resolve(call.options.dir);
  const service = await serviceOf(directory);
  const config = service?.config ?? call.options.config;
  await checkConfiguration(call, config);
  const owner = service?.user ?? (await fileOwnerBelowRoot(directory));
  const own = await readOwnSettings({ directory, config, owner }, Object.fromEntries(chosen(call)));
  return { ...call.options, directory, service, owner, own };
}

/** `report` is called even if the start fails, because the node exists by then. */
async function start(machine: Machine, report: (isStarted: boolean) => void): Promise<void> {
  const { directory, volumes, owner, service, noStart } = machine;
  let isStarted = false;
  try {
    for (const path of pathsOf(volumes)) if (!isUrl(path)) await makeDirectoryFor(path, owner);
    if (noStart || service?.canStart !== true) return;
    await startService(directory);
    isStarted = true;
  } finally {
    report(isStarted);
  }
}

function describe(
  { directory, listen }: Machine,
  { name, address }: NewSite['self'],
  { tls, tlsCert }: InheritedValues,
) {
  const host = ['0.0.0.0', '::'].includes(listen.host) ? hostOf(address) : listen.host;
  const endpoint = urlOf({ host, port: listen.port }, tls === 'site' || tlsCert !== undefined ? 'https' : 'http');
  const authority = tls === 'site' && tlsCert === undefined ? join(directory, 'tls/authority.pem') : undefined;
  return { node: name, directory, address, endpoint, authority };
}

function howToTrust(authority: string | undefined): string {
  if (authority === undefined) return '';
  return `The site signs its own certificates. Each node writes this file when it starts; copy it to your clients:

  ${authority}

There, name it in the variables that the AWS CLI, boto3, Node.js and \`copyset\` read:

  export AWS_CA_BUNDLE="$PWD/authority.pem" NODE_EXTRA_CA_CERTS="$PWD/authority.pem"

`;
}

function next({ directory, config, service, owner }: Machine, isStarted: boolean): string {
  if (isStarted) return 'The service is running. `copyset status` shows the site.';
  const file = service?.config ?? config;
  const sudo = owner === undefined ? '' : `sudo -u '#${owner.uid}' `;
  const serve = sudo + sh`copyset serve --dir ${directory} ${file ? ['--config', file] : []}`;
  return `Start this node with:\n\n  ${service?.canStart === true ? 'systemctl enable --now copyset' : serve}`;
}

function welcome(site: NewSite, { endpoint, authority }: ReturnType<typeof describe>, nextStep: string): string {
  const { self, rootKey, invitation, hadStore } = site;
  const where = isLoopback(hostOf(self.address))
    ? 'This node listens on loopback, so only this machine can have more nodes.\n' +
      'For each, with its own --dir and --listen'
    : 'On each other machine';
  return `${hadStore ? 'The store is a site now' : 'Created a site'}. Its first node is ${self.name}.

  endpoint    ${endpoint}
  access key  ${rootKey.accessKeyId}
  secret key  ${rootKey.secretAccessKey}

Keep this root key away from the site. You need it if only the disks are left.

${howToTrust(authority)}${nextStep}

${where}, run this within an hour:

  ${sh`copyset node join ${invitation} --volumes PATH,...`}

Whoever has the invitation can take over the site. \`copyset node invite\` replaces it.
`;
}
