/** `copyset catalog replace-etcd`. store/managed-etcd/recovery/recover-site.ts has the protocol. */
import { resolve } from 'node:path';
import { deadline, systemClock } from '../../../base/clock.ts';
import { throwIfBug } from '../../../base/errors.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import type { AdminService } from '../../../contracts/admin/contract.ts';
import type { recoverSite, SurveyedSite } from '../../../store/managed-etcd/recovery/recover-site.ts';
import { refuseRemote, storeFlags } from '../../common/connect-admin.ts';
import { defineCommand } from '../options.ts';

type Source = Awaited<ReturnType<typeof recoverSite>>['source'];

const startTimeoutMs = 60_000;
const pollMs = 200;

export const catalogReplaceEtcd = defineCommand({
  name: 'catalog replace-etcd',
  text: "after the loss of most members of the site's own etcd, show what is left, and continue with it if you confirm",
  arguments: [],
  options: ['lost', 'force', 'dir', 'yes', 'json'],
  question: () => 'Are the lost nodes switched off, and shall the site continue with what is left?',
  previews: () => true,
  run: async ({ options, origins }, context) => {
    refuseRemote(context, 'catalog replace-etcd');
    const { output } = context;
    const { lost = [], force } = options;
    const command = (...words: string[]) => ['copyset', ...words, ...storeFlags({ options, origins })].join(' ');
    const recovery = await import('../../../store/managed-etcd/recovery/recover-site.ts');
    const onStep = (text: string) => output.progress(text);
    const survey = () => recovery.surveySite(resolve(options.dir), { force, onStep }).finally(() => onStep(''));
    let site = await survey();
    if (!options.yes) {
      const found = findingsOf(site);
      const isNamed = found.silent.every((name) => lost.includes(name));
      if (!isNamed || !(await context.confirm(describeFindings(found)))) {
        const naming = found.silent.length === 0 ? [] : ['--lost', found.silent.join()];
        const next = command('catalog replace-etcd', ...naming, ...(force ? ['--force'] : []), '--yes');
        const text = `${describeFindings(found)}\nNothing was changed. To continue:\n  ${next}\n`;
        output.value({ recovered: false, ...found, next }, () => text);
        return exitCodes.notMet;
      }
      // A node may have come back while the question was open.
      site = await survey();
    }
    const { cluster, source } = await recovery.recoverSite(site, { lost, force, onStep });
    output.progress('Waiting for this node to serve');
    const isServing = await untilServing(context.connect(options.dir));
    output.progress('');
    const result = { recovered: true, cluster, source, mayBeLost: describeLoss(source.copy, site), lost, isServing };
    output.value(result, () => describeResult(result, command));
    return exitCodes.ok;
  },
});

function findingsOf(site: SurveyedSite) {
  const { answering, silent, plan } = site;
  const { voters, copies } = plan;
  const [damage] = answering.flatMap((survey) => survey.damage ?? []);
  return {
    answering: answering.map(({ name }) => name),
    silent: silent.map(({ name }) => name),
    damage,
    voters,
    copies,
    problems: answering.flatMap(({ problems }) => problems),
    mayBeLost: describeLoss(voters.length > 0 && damage === undefined ? undefined : copies[0]?.copy, site),
  };
}

function describeFindings(found: ReturnType<typeof findingsOf>): string {
  const { silent, damage, voters, copies, problems, mayBeLost } = found;
  const sources = [...voters.map((node) => describeSource({ node })), ...copies.map(describeSource)];
  const warning = `
These nodes do not answer: ${silent.join(', ')}. First try to start them, which loses nothing.
Otherwise make sure that they are switched off. If they are only cut off, they can go on as a second site.
`;
  const cause = damage === undefined ? 'No node can read the catalog.' : `The catalog is damaged. ${damage}`;
  return `${cause} A recovery uses the newest of these that is intact:
${indented([...sources, ...problems])}
What may be lost: ${mayBeLost}
${silent.length === 0 ? '' : warning}`;
}

function describeSource({ node, copy }: Pick<Source, 'node' | 'copy'>): string {
  if (copy === undefined) return `the member of etcd on node ${node}`;
  return `the copy of ${new Date(copy.atMs).toISOString()} in ${copy.path} on node ${node}`;
}

function describeLoss(copy: Source['copy'], site: SurveyedSite): string {
  const objects = 'objects that had copies only on lost disks.';
  if (copy !== undefined) return `all changes after ${new Date(copy.atMs).toISOString()}; and ${objects}`;
  if (site.hasEveryCommit) return `only ${objects} Each of two members has every change that was acknowledged.`;
  const changes = 'the changes that the member had not received';
  return `${changes}, which are the last few unless it was off or cut off earlier; and ${objects}`;
}

type Result = { source: Source; mayBeLost: string; lost: readonly string[]; isServing: boolean };

function describeResult({ source, mayBeLost, lost, isServing }: Result, command: (words: string) => string): string {
  const steps = [
    ...(isServing ? [] : [`This node does not serve yet. \`${command('status')}\` says why.`]),
    `Run \`${command('catalog accept-old')}\`. Until then, no blocks are deleted and the catalog is not copied.`,
    ...(lost.length === 0
      ? []
      : [
          `Add machines with \`${command('node invite')}\`. Writes fail while too few nodes have disks.`,
          `Then replace each lost node that will not join again: \`${command('node replace LOST NEW')}\`.`,
        ]),
  ];
  return `Recovered the catalog from ${describeSource(source)}.
What may be lost: ${mayBeLost}
Next:
${indented(steps)}`;
}

function indented(lines: readonly string[]): string {
  return lines.map((line) => `  ${line}\n`).join('');
}

/** Resolves with false if the store takes too long to start. The recovery is complete in either case. */
async function untilServing(service: AdminService): Promise<boolean> {
  using limit = deadline(systemClock, startTimeoutMs, 'waiting for the store');
  while (!limit.signal.aborted) {
    if ((await service.status({}, limit).catch(throwIfBug))?.oldCatalog !== undefined) return true;
    await systemClock.sleep(pollMs);
  }
  return false;
}
