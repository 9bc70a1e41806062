/** Compares erasure codes with copies by cost, durability and repair time, and recommends one of them. */
import { parseCode } from '../src/contracts/storage/erasure-code.ts';
import type { Failure } from './failures.ts';
import { indexBytesOf } from './memory.ts';
import { type Design, dataAtEnd, designWith, designWithCopies, failuresOf, type Question } from './plan.ts';
import { isCode, spaceOf } from './redundancy.ts';

export type Choice = Design & {
  /** The bytes on the disks of one site for each byte of data. */
  readonly space: number;
  readonly failures: readonly Failure[];
  /** The time to restore what a disk held; undefined if nothing is left to restore it from. */
  readonly diskRepairSec: number | undefined;
  /** The memory in which each server remembers where its copies or fragments are. */
  readonly indexBytes: number;
};

export type Comparison = {
  /** Undefined if no hardware can hold the data in copies. */
  readonly copies: Choice | undefined;
  /** Each code has the smallest site that the store accepts for it. The cheapest comes first. */
  readonly codes: readonly Choice[];
  /** The cheapest code that is safe enough. */
  readonly bestCode: Choice | undefined;
  readonly recommended: Choice | undefined;
};

const offeredCodes = ['8+3', '4+2', '5+3', '5+4', '3+3'].map(parseCode);
/** Copies need less processor time and less traffic for repair, so a code must save this share of the cost. */
const minSaving = 0.1;

export function compareCodes(question: Question, planned: Design): Comparison {
  const asked = isCode(planned.redundancy) ? [planned.redundancy] : [];
  const withCopies = asked.length === 0 ? planned : designWithCopies(question);
  const copies = withCopies && choiceOf(withCopies);
  // Fragments are never stored in a storage engine.
  const hasEngine = question.sites.some(({ values }) => values.engineCopies !== 1);
  const codes = [...new Set([...asked, ...(hasEngine ? [] : offeredCodes)])]
    .flatMap((code) => designWith(code, question.sites, question.survive) ?? [])
    .map(choiceOf)
    .toSorted((left, right) => left.usdPerMonth - right.usdPerMonth || left.space - right.space);
  // As with copies, the existing hardware is preferred: if only codes fit on it, the safest of them is good enough.
  const fitting = copies?.newServers === 0 ? [] : codes.filter(({ newServers }) => newServers === 0);
  const [safestFitting] = fitting.toSorted((left, right) => left.risks.hardware - right.risks.hardware);
  const isSafe = (code: Choice) => isSafeEnough(code, copies);
  const bestCode = fitting.find(isSafe) ?? safestFitting ?? codes.find(isSafe);
  const maxUsd = (1 - minSaving) * (copies?.usdPerMonth ?? Number.POSITIVE_INFINITY);
  const isWorthIt = bestCode !== undefined && bestCode.usdPerMonth <= maxUsd;
  return { copies, codes, bestCode, recommended: isWorthIt ? bestCode : copies };
}

function choiceOf(design: Design): Choice {
  const { sites, redundancy } = design;
  const [site] = sites;
  const data = dataAtEnd(sites);
  const failures = failuresOf(design, data);
  return {
    ...design,
    space: spaceOf(redundancy, site.values),
    failures,
    diskRepairSec: failures.find(({ level }) => level === 'disk')?.repair?.seconds,
    indexBytes: indexBytesOf(site, redundancy, data),
  };
}

/** A code must be safer than mistakes or as safe as the copies, and stay readable in each failure in which they do. */
function isSafeEnough({ risks, failures }: Choice, copies: Choice | undefined): boolean {
  const survived = copies?.failures.filter(({ reads }) => reads === 'continue').map(({ level }) => level) ?? [];
  const stopsSooner = failures.some(({ level, reads }) => reads === 'stop' && survived.includes(level));
  return !stopsSooner && risks.hardware <= Math.max(risks.mistakes, 1.1 * (copies?.risks.hardware ?? 0));
}
