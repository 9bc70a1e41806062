/** Sums up what has happened to the writes that were set aside. The command and the console share these words. */

import { counted } from '../../base/text/counted.ts';
import type { UnreplicatedWrite } from '../../contracts/admin/unreplicated-service.ts';
import { printBytes } from './print.ts';

type Outcome = UnreplicatedWrite['outcome'];

export class UnreplicatedSums {
  readonly counts: Record<Outcome, number> = { waiting: 0, discarded: 0, skipped: 0 };
  readonly #bytes = { ...this.counts };

  add({ outcome, bytes }: UnreplicatedWrite): void {
    this.counts[outcome] += 1;
    this.#bytes[outcome] += bytes;
  }

  describe(): string {
    const verbs: Record<Outcome, string> = { waiting: 'Found', discarded: 'Discarded', skipped: 'Skipped' };
    const sentences = (Object.keys(verbs) as Outcome[])
      .filter((outcome) => this.counts[outcome] > 0)
      .map((each) => `${verbs[each]} ${counted(this.counts[each], 'write')} (${printBytes(this.#bytes[each])}).`);
    return (
      sentences.join(' ') ||
      'This site has set no such writes aside. After an outage, `copyset failback` must run first.'
    );
  }
}
