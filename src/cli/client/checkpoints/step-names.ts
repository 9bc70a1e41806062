/** Reads steps from the names of checkpoints, by a template such as `step-{step}/` or `epoch={n}-step={step}.ckpt`. */
import { CopysetError } from '../../../base/errors.ts';

/**
 * Returns a function that gives the step in a name, or undefined if the name does not fit. `{n}` stands for any other
 * number. Throws `request.invalid` if the template is malformed.
 */
export function stepReader(template: string): (name: string) => number | undefined {
  const problem = problemOf(template);
  if (problem !== undefined) throw new CopysetError('request.invalid', `--each ${template} is not valid: ${problem}`);
  const source = RegExp.escape(template)
    .replace(RegExp.escape('{step}'), '(\\d{1,15})')
    .replaceAll(RegExp.escape('{n}'), '\\d+');
  // Harmless pattern: it has only literal text and runs of digits, and no digit follows such a run.
  const pattern = new RegExp(`^${source}$`);
  return (name) => {
    const digits = pattern.exec(name)?.[1];
    return digits === undefined ? undefined : Number(digits);
  };
}

function problemOf(template: string): string | undefined {
  if (template.split('{step}').length !== 2) return 'it must contain {step} once, as in step-{step}/';
  if (template.slice(0, -1).includes('/')) return 'it names the objects or the subfolders of one run';
  if (/[{}*]/.test(template.replace(/\{step\}|\{n\}/g, ''))) return 'the only placeholders are {step} and {n}';
  // A name could otherwise be read in several ways.
  if (/\}[\d{]/.test(template)) return 'a digit or another placeholder must not follow a placeholder';
  return undefined;
}
