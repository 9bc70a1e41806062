/** Tells the operator how far a migration has come. */
import type { Clock } from '../../base/clock.ts';
import type { Progress } from './catalog.ts';

const reportEveryMs = 2_000;

/** Returns a function that passes a sentence to `show` every two seconds, so a small store shows none. */
export function showingProgress(clock: Clock, show: (text: string) => void): (progress: Progress) => void {
  let shownAtMs = clock.monotonicMs();
  return (progress) => {
    if (clock.monotonicMs() - shownAtMs < reportEveryMs) return;
    shownAtMs = clock.monotonicMs();
    show(`The catalog is being migrated: ${describe(progress)}.`);
  };
}

function describe({ step, done, total }: Progress): string {
  if (done === undefined) return step;
  const number = (count: number) => count.toLocaleString('en-US');
  if (total === undefined) return `${step}, ${number(done)} records`;
  return `${step}, ${number(done)} of ${number(total)} records (${Math.floor((100 * done) / total)}%)`;
}
