/** Prints an alert rule and a runbook for each code of `status`. */
import { posix } from 'node:path';
import { issueCodes } from '../../src/contracts/admin/issue-codes.ts';

const installedRunbooks = '/usr/share/doc/copyset/docs/reference/status-codes.md';

/** Returns `CopysetNodeLeftOut` for `node.left_out`. */
function alertName(code: string): string {
  const words = code.split(/[._]/).map((word) => word.charAt(0).toUpperCase() + word.slice(1));
  return `Copyset${words.join('')}`;
}

/** Returns the entries of a list of rules, with the indentation that they have in alerts.yaml. */
export function printAlertRules(): string {
  const rules = Object.entries(issueCodes).map(([code, { meaning, remedy, alert, after, per, unless }]) => {
    // Leaving out `instance` makes one alert of the reports of all nodes.
    const subject = ['job', ...per].join(', ');
    const exception = unless ? ` unless on (${subject}) copyset_issue{code=~"${unless.join('|')}"}` : '';
    return [
      `- alert: ${alertName(code)}`,
      `  expr: max by (code, ${subject}) (copyset_issue{code="${code}"}) > 0${exception}`,
      `  for: ${after}`,
      `  labels: { severity: ${alert} }`,
      '  annotations:',
      `    summary: ${JSON.stringify(meaning)}`,
      `    description: ${JSON.stringify(remedy)}`,
      `    runbook: ${installedRunbooks}#${code.replace('.', '')}`,
    ];
  });
  return rules.map((lines) => lines.map((line) => `      ${line}`).join('\n')).join('\n\n');
}

/** Returns the sections of docs/reference/status-codes.md. */
export function printRunbooks(): string {
  const sections = Object.entries(issueCodes).map(([code, { severity, meaning, remedy, alert, after, see }]) => {
    const details = see === undefined ? '' : ` [Details](${posix.join('../operating', see)})`;
    const delay = after === '0m' ? 'at once' : `after ${after.replace('m', ' min').replace('h', ' h')}`;
    return (
      `### \`${code}\`\n\n**${severity === 'problem' ? 'Problem' : 'Warning'}.** ${meaning} ${remedy}${details}\n\n` +
      `Alert: \`${alertName(code)}\` (${alert}, ${delay})\n`
    );
  });
  return sections.join('\n');
}
