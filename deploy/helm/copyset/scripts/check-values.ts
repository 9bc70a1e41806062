/**
 * Runs before Helm changes anything, and Helm prints its output. It refuses values that the servers or Kubernetes would
 * refuse only when a part of them is applied, and announces a new endpoint.
 */
import { spawnSync } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { find, pathOf } from './kubernetes.ts';

type Claim = {
  metadata: { name: string };
  spec: { accessModes: string[]; storageClassName?: string; resources: { requests: { storage: string | number } } };
};
type StatefulSet = { metadata: { annotations?: Record<string, string> }; spec: { volumeClaimTemplates?: Claim[] } };
/** templates/check.yaml writes this. */
type Wanted = { name: string; endpoint: string; claims: Claim[] };

/** The exit code with which the command refuses its input. */
const usageError = 2;

/** The program is that of the new image, so it knows the options of the new version. */
function checkConfig(): string[] {
  const { status, stderr } = spawnSync('copyset', ['config', 'verify', '/chart/config', '--json'], {
    encoding: 'utf8',
  });
  if (status === 0) return [];
  if (status !== usageError) return [`\`copyset config verify\` did not run to its end. Try again. ${stderr ?? ''}`];
  const { message } = (JSON.parse(stderr) as { error: { message: string } }).error;
  return [`Correct the value \`config\`: ${message}`];
}

/** Kubernetes stores a size in its own spelling, for example 1024Gi as 1Ti. */
function bytesOf(size: string | number): number {
  const [, number, prefix, binary] = /^(.*)([kKMGTPE])(i?)$/.exec(String(size)) ?? [];
  if (prefix === undefined) return Number(size);
  return Math.round(Number(number) * (binary ? 1024 : 1000) ** ('KMGTPE'.indexOf(prefix.toUpperCase()) + 1));
}

function describe(claim: Claim | undefined, printSize: (size: string | number) => unknown = String): string {
  if (claim === undefined) return 'nothing';
  const { resources, storageClassName = 'default class', accessModes } = claim.spec;
  const settings = [printSize(resources.requests.storage), storageClassName, ...accessModes];
  return `${claim.metadata.name} (${settings.join(', ')})`;
}

function checkClaims(present: readonly Claim[], wanted: readonly Claim[]): string[] {
  const longer = present.length > wanted.length ? present : wanted;
  const at = longer.findIndex((_, each) => describe(present[each], bytesOf) !== describe(wanted[each], bytesOf));
  if (at < 0) return [];
  return [
    `Kubernetes cannot change the claims of a StatefulSet from ${describe(present[at])} to ${describe(wanted[at])}.`,
    'Restore the value `storage`, or follow docs/operating/kubernetes-runbooks.md#get-larger-disks.',
  ];
}

const { name, endpoint, claims } = JSON.parse(await readFile('/chart/wanted.json', 'utf8')) as Wanted;
const running = await find<StatefulSet>(pathOf('statefulsets', name));
const refusals = [...checkConfig(), ...(running ? checkClaims(running.spec.volumeClaimTemplates ?? [], claims) : [])];
const former = running?.metadata.annotations?.['copyset.io/endpoint'] ?? endpoint;
// Helm escapes line breaks and double quotes, so each message is one line without them.
if (refusals.length > 0) {
  process.stderr.write(['REFUSED, and nothing was changed.', ...refusals].join(' ').replaceAll('"', "'"));
  process.exitCode = 1;
} else if (former !== endpoint) {
  const advice = "Running clients keep the old one. Restart those that use the chart's Secrets, and change the rest";
  process.stdout.write(`WARNING: The S3 endpoint changes from ${former} to ${endpoint}. ${advice}.`);
}
