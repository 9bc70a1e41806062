/**
 * Sums up floods of refusals. A *sender* is a verified team, or else an address. Each sender gets some lines in full,
 * and the rest is counted. A sender that varies its requests makes only its own sums coarser.
 */
import { type AuditEntry, boundedEntry } from '../../base/observe/audit.ts';

/** These two limits apply from one `beginPeriod` to the next. */
const maxLinesOfSender = 200;
const maxLinesOfStrangers = 1_000;
/** Only administrators create teams, so their number needs no limit. */
const maxAddresses = 1_024;
/** A sender has this many sums with all fields. A team then gets further ones that name only the access key. */
const maxExactSums = 8;
const maxSumsOfTeam = 256;
const various = '*';

/** The key of a sum is its entry as JSON, without the count. */
type Sender = { lines: number; readonly sums: Map<string, number> };

export class NoteSums {
  readonly #write: (entry: AuditEntry) => boolean;
  readonly #teams = new Map<string, Sender>();
  readonly #addresses = new Map<string, Sender>();
  #linesOfStrangers = 0;

  /** `write` returns false if the log has no space for the line. */
  constructor(write: (entry: AuditEntry) => boolean) {
    this.#write = write;
  }

  add(given: AuditEntry, team: string | undefined): void {
    const entry = boundedEntry(given);
    const isStranger = team === undefined;
    const senders = isStranger ? this.#addresses : this.#teams;
    const name = team ?? (senders.has(entry.source) || senders.size < maxAddresses ? entry.source : various);
    const sender = senders.getOrInsertComputed(name, () => ({ lines: 0, sums: new Map() }));
    const hasLine = sender.lines < maxLinesOfSender && (!isStranger || this.#linesOfStrangers < maxLinesOfStrangers);
    if (hasLine && this.#write(entry)) {
      sender.lines += 1;
      if (isStranger) this.#linesOfStrangers += 1;
      return;
    }
    const { sums } = sender;
    const { who, action, result, code, source, via_site, count = 1 } = entry;
    // Only administrators create sites and edges, so a sender cannot invent values of `via_site`.
    const coarse = { who: various, team, action: various, result, source: isStranger ? name : various, via_site };
    const keyWithin = (limit: number, sum: AuditEntry) => {
      const key = JSON.stringify(sum);
      return sums.has(key) || sums.size < limit ? key : undefined;
    };
    const key =
      keyWithin(maxExactSums, { who, team, action, result, code, source, via_site }) ??
      keyWithin(isStranger ? 0 : maxSumsOfTeam, { ...coarse, who }) ??
      JSON.stringify(coarse);
    sums.set(key, (sums.get(key) ?? 0) + count);
  }

  /** Writes the sums, those of teams first. A sum for which there is no space goes on counting. */
  beginPeriod(write = this.#write): void {
    this.#linesOfStrangers = 0;
    for (const senders of [this.#teams, this.#addresses])
      for (const [name, { sums }] of senders) {
        for (const [key, count] of sums) {
          if (!write({ ...JSON.parse(key), count })) return;
          sums.delete(key);
        }
        senders.delete(name);
      }
  }
}
