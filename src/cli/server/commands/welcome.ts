/** The texts with which `copyset dev` says that it is running, and what to try. */

import { fileURLToPath } from 'node:url';
import { sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { printTable } from '../../../clients/terminal/print.ts';
import type { ServerOptions } from '../../../server/running-server.ts';
import { reachable } from '../../common/connect-s3.ts';
import type { ReadyNode } from '../dev-site/messages.ts';
import type { RunningFleet, RunningMember } from '../dev-site/run-fleet.ts';
import type { RunningSite } from '../dev-site/run-group.ts';
import type { RunningNode } from '../dev-site/run-site.ts';

export function welcome(server: ReadyNode, options: ServerOptions): string {
  const { endpoint, metrics, accessKeyId, secretAccessKey, volumes } = server;
  return `Copyset is running. Data directory: ${options.directory} (${counted(volumes.length, 'volume')})

  endpoint    ${reachable(endpoint)}
  access key  ${accessKeyId}
  secret key  ${secretAccessKey}
  health      ${metrics}/readyz
  metrics     ${metrics}/metrics

${openConsole(server)}${firstSteps(server, options)}
Press Ctrl-C to stop.
`;
}

export function welcomeToSite(
  site: ReadyNode,
  nodes: readonly RunningNode[],
  options: ServerOptions,
  pause: string,
): string {
  const table = printTable<RunningNode>(
    [
      { head: 'NODE', cell: ({ name }) => name },
      { head: 'ENDPOINT', cell: ({ endpoint }) => reachable(endpoint) },
      { head: 'PID', cell: ({ pid }) => String(pid) },
      { head: 'METRICS', cell: ({ metrics }) => `${metrics}/metrics` },
    ],
    nodes,
  );
  const size = `${counted(nodes.length, 'node')}, ${counted(site.volumes.length, 'volume')}`;
  return `Copyset is running. Data directory: ${options.directory} (${size})

${table.replace(/^(?=.)/gm, '  ')}
  access key  ${site.accessKeyId}
  secret key  ${site.secretAccessKey}

${openConsole(site)}${firstSteps(site, options)}${killSteps(nodes, pause)}
Press Ctrl-C to stop.
`;
}

export function welcomeToGroup(
  home: ReadyNode,
  { sites, bucket }: { readonly sites: readonly RunningSite[]; readonly bucket: string | undefined },
  options: ServerOptions,
): string {
  const table = printTable<RunningSite>(
    [
      { head: 'SITE', cell: ({ name }) => name },
      { head: 'ENDPOINT', cell: ({ endpoint }) => reachable(endpoint) },
      { head: 'PID', cell: ({ pid }) => String(pid) },
      { head: 'DIRECTORY', cell: ({ dir }) => dir },
      { head: 'CONSOLE', cell: ({ console }) => console ?? 'off' },
    ],
    sites,
  );
  const replica = sites[1];
  const steps =
    bucket === undefined || replica === undefined
      ? 'No bucket is replicated. `copyset bucket replicate BUCKET --sites b` changes that.\n'
      : replicationSteps(bucket, replica) + failoverSteps(sites[0] as RunningSite, replica);
  return `Copyset is running. Data directory: ${options.directory} (${counted(sites.length, 'site')})

${table.replace(/^(?=.)/gm, '  ')}
  access key  ${home.accessKeyId}
  secret key  ${home.secretAccessKey}

${openConsole(home)}${shellSetup(home, options)}
${hubSteps(options, sites)}
${steps}
Press Ctrl-C to stop.
`;
}

export function welcomeToFleet(fleet: RunningFleet, options: ServerOptions): string {
  const { site, members } = fleet;
  const table = printTable<RunningMember>(
    [
      { head: 'NAME', cell: ({ name }) => name },
      { head: 'ENDPOINT', cell: ({ endpoint }) => reachable(endpoint) },
      { head: 'PID', cell: ({ pid }) => String(pid) },
      { head: 'DIRECTORY', cell: ({ dir }) => dir },
    ],
    [site, ...members],
  );
  const size = `a site, and a fleet of ${counted(members.length, 'member')}`;
  return `Copyset is running. Data directory: ${options.directory} (${size})

${table.replace(/^(?=.)/gm, '  ')}
  access key  ${site.accessKeyId}
  secret key  ${site.secretAccessKey}

${openConsole(site)}${shellSetup(site, options)}
${fleetSteps(fleet)}
Press Ctrl-C to stop.
`;
}

function fleetSteps({ site, bucket, edge, members }: RunningFleet): string {
  const file = `s3://${bucket}/demo/weights`;
  const reads = members.map(({ endpoint }) => sh`copyset cat ${file} --endpoint ${reachable(endpoint)} | cksum`);
  return `Store a file at the site, and read it at every member. The site sends it once:

  head -c 100000000 /dev/urandom > demo-weights && ${sh`copyset cp demo-weights ${file}`}
  ${reads.join('\n  ')}
  copyset edge ls

Pin it in the fleet. The edge's own key reads it even while the site is frozen:

  ${sh`copyset warmup s3://${bucket}/demo --edge ${edge.name}`}
  kill -STOP ${site.pid}
  ${sh`AWS_ACCESS_KEY_ID=${edge.accessKeyId} AWS_SECRET_ACCESS_KEY=${edge.secretAccessKey}`} ${reads[0]}
  kill -CONT ${site.pid}
`;
}

function openConsole({ consoleLink }: ReadyNode): string {
  if (consoleLink === undefined) return '';
  return `Open the web console. This link signs you in once; \`copyset console\` prints another:

  ${consoleLink}

`;
}

function killSteps(nodes: readonly RunningNode[], pause: string): string {
  if (nodes.length === 1) return '';
  return `
Any node serves any request. Kill one and watch; it starts again after ${pause}:

  kill -9 ${nodes.at(-1)?.pid}; aws s3 cp README.md s3://models/again; copyset status
`;
}

function replicationSteps(bucket: string, { name, endpoint, pid, dir }: RunningSite): string {
  return `Write in site a, wait until the object is safe, and read it in site ${name}:

  ${sh`aws s3 cp README.md s3://${bucket}/`}
  ${sh`copyset wait s3://${bucket}/README.md --sites 2`}
  ${sh`aws s3 ls s3://${bucket}/ --endpoint ${reachable(endpoint)}`}
  copyset status

Without the AWS CLI, write \`copyset\` in place of \`aws s3\`. Then kill site ${name}, write more, and start it again:

  kill -9 ${pid}; ${sh`aws s3 cp README.md s3://${bucket}/again`}; copyset status
  ${sh`copyset dev --dir ${dir}`}
`;
}

function failoverSteps(home: RunningSite, { name, dir }: RunningSite): string {
  return `
Or lose site ${home.name}, see what a failover to site ${name} would cost, and make it:

  kill -9 ${home.pid}; ${sh`copyset failover --from ${home.name} --dir ${dir}`}
  ${sh`copyset failover --from ${home.name} --force --dir ${dir}`}
  ${sh`copyset dev --dir ${home.dir}`}

In another shell, move everything back to site ${home.name}:

  ${sh`copyset failback --dir ${home.dir}`}
`;
}

const programPath = fileURLToPath(new URL('../../../../bin/copyset.mjs', import.meta.url));

/** The environment variables in this text are all that `aws` and the `copyset` commands need. */
function shellSetup(
  { endpoint, accessKeyId, secretAccessKey }: ReadyNode,
  { directory, region }: ServerOptions,
): string {
  const variables = Object.entries({
    AWS_ENDPOINT_URL: reachable(endpoint),
    AWS_REGION: region,
    // Version 1 of the AWS CLI and boto3 read only this variable.
    AWS_DEFAULT_REGION: region,
    AWS_ACCESS_KEY_ID: accessKeyId,
    AWS_SECRET_ACCESS_KEY: secretAccessKey,
    COPYSET_DIR: directory,
  }).map(([name, value]) => sh`${name}=${value}`);
  return `Paste this into another terminal:

  export ${variables.join(' ')}
  ${sh`copyset() { node ${programPath} "$@"; }`}
`;
}

function firstSteps(server: ReadyNode, options: ServerOptions): string {
  return `${shellSetup(server, options)}
Then try any S3 client. Without the AWS CLI, write \`copyset\` in place of \`aws s3\`:

  aws s3 mb s3://models
  aws s3 cp README.md s3://models/
  copyset status

${hubSteps(options)}`;
}

/** The line is separate from `shellSetup`, because it takes the user's Hugging Face clients away from their hub. */
function hubSteps(options: ServerOptions, sites: readonly RunningSite[] = []): string {
  const { hubApi, hubApiBuckets = [], hubUpstream, hubBucket = 'hub' } = options;
  if (hubApi === 'off' || (hubApiBuckets.length > 0 && !hubApiBuckets.includes(hubBucket))) return '';
  const names = sites.map(({ name }) => name).join(',');
  const replicate = sites.length > 1 ? sh` && copyset bucket replicate ${hubBucket} --sites ${names}` : '';
  const mirror =
    hubUpstream === undefined
      ? 'To mirror public models, too, start with `--hub-upstream https://huggingface.co`.'
      : `It fetches missing models from ${hubUpstream}, and keeps them.`;
  return `This line makes \`hf\` and \`transformers\` in that terminal use the store as their Hugging Face Hub.
${mirror}

  ${sh`copyset mb ${hubBucket}`}${replicate} && eval "$(${sh`copyset hub token ${hubBucket} --export`})"
`;
}
