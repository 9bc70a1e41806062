/**
 * Collects what an import or export reports besides its progress. Findings are printed as JSON lines, or as totals with
 * a few examples.
 */
import { counted } from '../../../base/text/counted.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import { printBytes, printLine } from '../../../clients/terminal/print.ts';

const texts = {
  conflict:
    'written by other programs or imported from elsewhere, and kept (--overwrite takes the version of the source)',
  overwritten: 'written by other programs or imported from elsewhere, and replaced (--overwrite)',
  newer: 'changed later in the target than on the other side, and kept despite --overwrite',
  otherTags: 'whose tags differ between the sides; those of the target were kept',
  hidden: 'deleted in the target, but present at the source (--overwrite restores them)',
  gone: 'deleted at the source, but still in the target (--delete deletes them there)',
  deleted: 'deleted at the source, and now in the target (--delete)',
  unlisted: 'missing in the listing of the source, but still there; kept in the target, without later changes',
  foreign: 'not at the source, and kept because this import did not write them; move or delete them',
  openUpload: 'with an unfinished upload, which counts against the quota; abort it if no client is writing',
  retagged: 'got the tags that they have at the source',
  compliance: 'with compliance retention, which nobody can shorten or remove afterwards',
  governance: 'with governance retention',
  legalHold: 'with a legal hold',
  otherLock: 'with a stricter lock or another mode in the target, which was kept; change it there if it is wrong',
  addedMeanwhile: 'added at the source while this was running; run it again to copy them',
  changedMeanwhile: 'changed at the source while this was running; run it again to copy the changes',
  deletedMeanwhile: 'deleted at the source while this was running',
} as const;

export type FindingKind = keyof typeof texts;

const maxExamples = 3;
const ofVersions: readonly FindingKind[] = ['compliance', 'governance', 'legalHold', 'otherLock'];

export class Findings {
  readonly #output: CommandContext['output'];
  readonly #examples = new Map<FindingKind, string[]>();
  readonly #counts = new Map<FindingKind, number>();
  readonly #latestMs = new Map<FindingKind, number>();
  #bytesReadTwice = 0;

  constructor({ output }: Pick<CommandContext, 'output'>) {
    this.#output = output;
  }

  /** `untilMs` is the end of a retention. */
  add(kind: FindingKind, object: string, untilMs?: number): void {
    if (untilMs !== undefined) this.#latestMs.set(kind, Math.max(untilMs, this.#latestMs.get(kind) ?? 0));
    this.#counts.set(kind, this.count(kind) + 1);
    const examples = this.#examples.get(kind) ?? [];
    if (examples.length < maxExamples) this.#examples.set(kind, [...examples, object]);
    if (this.#output.lines) this.#output.value({ state: kind, object, until: dateOf(untilMs) }, String);
  }

  /** When the last of the copied retentions ends. */
  get retainedUntil(): string | undefined {
    return this.#latestMs.size === 0 ? undefined : dateOf(Math.max(...this.#latestMs.values()));
  }

  get bytesReadTwice(): number {
    return this.#bytesReadTwice;
  }

  addSecondRead(bytes: number): void {
    this.#bytesReadTwice += bytes;
  }

  count(kind: FindingKind): number {
    return this.#counts.get(kind) ?? 0;
  }

  /** The number of findings of each kind, for the final JSON line. */
  counts(): Readonly<Record<FindingKind, number>> {
    const kinds = Object.keys(texts) as FindingKind[];
    return Object.fromEntries(kinds.map((kind) => [kind, this.count(kind)])) as Record<FindingKind, number>;
  }

  /** Summarizes the findings as text, with one line for each kind. */
  describe(): string {
    const twice = `  ${printBytes(this.#bytesReadTwice)} had to be read twice to verify the copies\n`;
    return [...this.#counts]
      .map(([kind, count]) => {
        const examples = (this.#examples.get(kind) ?? []).map(printLine).join(', ');
        const more = count > maxExamples ? ', …' : '';
        const latest = this.#latestMs.has(kind) ? ` (the last ends ${dateOf(this.#latestMs.get(kind))})` : '';
        const amount = counted(count, ofVersions.includes(kind) ? 'version' : 'object');
        return `  ${amount} ${texts[kind]}${latest}: ${examples}${more}\n`;
      })
      .concat(this.#bytesReadTwice > 0 ? twice : [])
      .join('');
  }
}

function dateOf(atMs: number | undefined): string | undefined {
  return atMs === undefined ? undefined : new Date(atMs).toISOString();
}
