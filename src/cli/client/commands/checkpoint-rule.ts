/** Lists, stores and removes checkpoint rules. A rule is stored only after its effect has been shown. */

import { CopysetError } from '../../../base/errors.ts';
import { cmd } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import { type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { type Column, printBytes, printDuration } from '../../../clients/terminal/print.ts';
import { isDenied } from '../../../clients/transfer/denied.ts';
import { type CheckpointRule, defaultGraceMs } from '../../../contracts/checkpoints/contract.ts';
import { parentFolder } from '../../../contracts/checkpoints/last-files/names.ts';
import { mayOverlap, parsePattern } from '../../../contracts/checkpoints/pattern.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { parseS3Location, prefixBelow } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';
import { printCheckpoints } from './checkpoints.ts';

type Session = CommandContext & { readonly client: S3Client; readonly bucket: string; readonly force: boolean };

export const checkpointRule = defineCommand({
  name: 'checkpoint rule',
  text: 'say how many checkpoints some runs keep; without --yes, only show what the rule would delete',
  arguments: [{ name: 'pattern', text: "the runs, such as 's3://runs/*/'; s3://BUCKET alone lists its rules" }],
  options: [
    'keep',
    'every',
    'ruleSites',
    'graceMs',
    'allowSmaller',
    'ruleCold',
    'off',
    'yes',
    'force',
    ...endpointOptionNames,
  ],
  question: () => 'Turn this rule on?',
  previews: () => true,
  run: async (call, context) => {
    const { bucket, key } = parseS3Location(call.args[0] ?? '');
    const pattern = prefixBelow(key);
    const { keep, every, ruleSites: sites, graceMs, off, yes, force } = call.options;
    const allowsSmaller = call.options.allowSmaller || undefined;
    const cold = call.options.ruleCold || undefined;
    const isChange =
      off || graceMs !== defaultGraceMs || (keep ?? every ?? sites ?? allowsSmaller ?? cold) !== undefined;
    using client = await connectS3(call, context, 1);
    const session = { ...context, client, bucket, force };
    if (pattern === '' && !isChange) await listRules(session);
    else if (off) await removeRule(session, pattern);
    else await putRule(session, { pattern, keep, every, sites, graceMs, allowsSmaller, cold }, { yes });
    return exitCodes.ok;
  },
});

const columns: readonly Column<CheckpointRule & { readonly url: string }>[] = [
  { head: 'PATTERN', cell: ({ url }) => url },
  { head: 'KEEP', cell: ({ keep }) => String(keep ?? 'all'), right: true },
  { head: 'EVERY', cell: ({ every }) => String(every ?? '-'), right: true },
  { head: 'SITES', cell: ({ sites }) => String(sites ?? 'default'), right: true },
  { head: 'GRACE', cell: ({ graceMs = defaultGraceMs }) => printDuration(graceMs), right: true },
  { head: 'SMALLER', cell: ({ allowsSmaller }) => (allowsSmaller ? 'allowed' : 'refused') },
  { head: 'COLD', cell: ({ cold }) => (cold ? 'all but the newest' : '-') },
];

async function listRules({ client, bucket, output }: Session): Promise<void> {
  const rules = await client.listCheckpointRules(bucket);
  const rows = rules.map((rule) => ({ url: `s3://${bucket}/${rule.pattern}`, ...rule }));
  if (rows.length > 0) output.rows(rows, columns);
  else output.note(`Bucket ${bucket} has no checkpoint rules.`);
}

async function removeRule({ client, bucket, output, force }: Session, pattern: string): Promise<void> {
  const rules = await client.listCheckpointRules(bucket, { atHome: true });
  if (!rules.some((rule) => rule.pattern === pattern)) {
    const advice = `${cmd`copyset checkpoint rule s3://${bucket}`} lists its rules`;
    throw new CopysetError('request.invalid', `bucket ${bucket} has no rule with the pattern ${pattern}; ${advice}`);
  }
  const deleting = rules.filter((rule) => rule.pattern !== pattern && rule.keep !== undefined);
  const other = deleting.find((rule) => mayOverlap(parsePattern(rule.pattern), parsePattern(pattern)));
  if (other !== undefined && !force) {
    const risk = `the rule ${other.pattern} with --keep ${other.keep} may then delete checkpoints that this one keeps`;
    const advice = 'To keep them all, set this rule again without --keep. --force removes it anyway';
    throw new CopysetError('precondition_failed', `${risk}. ${advice}`);
  }
  await client.changeCheckpointRules(bucket, { remove: pattern });
  output.value({ bucket, pattern, isRemoved: true }, () => `Removed the rule s3://${bucket}/${pattern}\n`);
}

async function putRule(session: Session, rule: CheckpointRule, { yes }: { readonly yes: boolean }): Promise<void> {
  const { client, bucket, output, confirm, force } = session;
  const prefix = rule.pattern.includes('*')
    ? parentFolder(rule.pattern.slice(0, rule.pattern.indexOf('*') + 1))
    : rule.pattern;
  const { found, due, dueBytes, cold } = await printCheckpoints(client, { bucket, prefix, rule }, output);
  const warnings = await siteWarnings(session, rule);
  if (found === 0) warnings.push('these runs have no commits yet, and a rule deletes only committed checkpoints');
  for (const warning of warnings) output.note(`warning: ${warning}`);
  const lost = lostOptions(await client.listCheckpointRules(bucket, { atHome: true }), rule);
  if (lost.length > 0 && !force) {
    const risk = `this rule replaces one with ${lost.join(' ')}, and may delete checkpoints which that one keeps`;
    throw new CopysetError('precondition_failed', `${risk}. Repeat those options, or give them up with --force`);
  }
  const moves = rule.cold ? ` For the cold placement: ${counted(cold, 'checkpoint')}.` : '';
  const effect = `Due for deletion: ${due} of ${counted(found, 'checkpoint')}, ${printBytes(dueBytes)}.${moves}`;
  if (!yes && !(await confirm(effect))) {
    output.note(`${effect} Nothing was changed; --yes turns the rule on.`);
    return;
  }
  await client.changeCheckpointRules(bucket, { put: rule });
  output.note(
    `The rule is on. ${rule.keep === undefined ? `It has no --keep, so it deletes nothing.${moves}` : effect}`,
  );
}

/** Returns the protections of the replaced rule that are lost, as when the user types only the option to change. */
function lostOptions(rules: readonly CheckpointRule[], rule: CheckpointRule): string[] {
  const replaced = rules.find(({ pattern }) => pattern === rule.pattern);
  if (replaced === undefined || rule.keep === undefined) return [];
  const { every, sites = 1, graceMs = defaultGraceMs } = replaced;
  const lost: string[] = [];
  if (every !== undefined && (rule.every === undefined || every % rule.every !== 0)) lost.push(`--every ${every}`);
  if (sites > 1 && rule.sites === undefined) lost.push(`--sites ${sites}`);
  if (graceMs > defaultGraceMs && rule.graceMs === defaultGraceMs) lost.push(`--grace ${Math.ceil(graceMs / 1000)}s`);
  return lost;
}

async function siteWarnings({ client, bucket }: Session, { sites, keep, cold }: CheckpointRule): Promise<string[]> {
  if (sites === undefined || (keep ?? cold) === undefined) return [];
  try {
    const count = await client.countSites(bucket);
    const effect = cold ? 'deletes and moves' : 'deletes';
    return count < sites
      ? [`bucket ${bucket} is in only ${counted(count, 'site')}, so the rule ${effect} nothing`]
      : [];
  } catch (error) {
    // A key that may list only its own prefix cannot count the sites.
    if (isDenied(error)) return [];
    throw error;
  }
}
