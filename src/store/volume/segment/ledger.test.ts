import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { compareBytes, hex } from '../../../base/bytes.ts';
import { systemClock } from '../../../base/clock.ts';
import { sha256 } from '../../../base/hash/hash.ts';
import { addressKey } from '../../../contracts/storage/block-address.ts';
import { BlockIndex } from './block-index.ts';
import { type Frame, type FrameKind, frameBytesOf, RecordList, segmentHeaderBytes } from './format.ts';
import { IndexSteps } from './index-steps.ts';
import { garbageBytesOf, Ledger, LedgerLoader } from './ledger.ts';

/** Few enough to collide, spread over partitions as hashes are. */
const addresses = Array.from({ length: 6 }, (_, number) => {
  const address = new Uint8Array(36);
  address.set(sha256(Uint8Array.of(number)));
  return address;
});

/** Every frame that lies in some segment: what a start would find. */
class Files {
  readonly frames = new Map<number, Frame[]>();
  sequence = 0;

  append(segment: number, kind: FrameKind, address: Uint8Array): Frame {
    return this.add({ kind, address, segment, sequence: ++this.sequence });
  }

  copy(from: Frame, segment: number): Frame {
    return this.add({ ...from, segment });
  }

  private add(frame: Pick<Frame, 'kind' | 'address' | 'segment' | 'sequence'>): Frame {
    const storedBytes = frame.kind === 'put' ? 100 + frame.sequence : 0;
    const whole = { writtenAtMs: frame.sequence, storedBytes, ...frame, position: this.end(frame.segment) };
    this.frames.set(frame.segment, [...(this.frames.get(frame.segment) ?? []), whole]);
    return whole;
  }

  end(segment: number): number {
    const last = this.frames.get(segment)?.at(-1);
    return last === undefined ? segmentHeaderBytes : last.position + frameBytesOf(last);
  }

  /** As a start builds it. */
  async ledger(): Promise<Ledger> {
    const loader = new LedgerLoader(systemClock);
    for (const [segment, frames] of this.frames) {
      const list = new RecordList();
      for (const frame of frames) list.add(frame);
      const account = { segment, bytes: this.end(segment), sidecarBytes: 0, sealed: true };
      await loader.add({ account, records: list.bytes });
    }
    return loader.finish();
  }
}

/** Everything that a ledger tells. */
function told(ledger: Ledger) {
  return {
    blocks: ledger.blocks,
    storedBytes: ledger.storedBytes,
    usedBytes: ledger.usedBytes,
    neededBytes: ledger.neededBytes,
    garbageBytes: ledger.garbageBytes,
    reclaimableBytes: ledger.reclaimableBytes,
    tombstones: ledger.tombstones,
    found: addresses.map((address) => ledger.find(address)),
    segments: ledger.segments
      .map(({ segment, bytes, liveBytes }) => ({ segment, bytes, liveBytes }))
      .sort((left, right) => left.segment - right.segment),
  };
}

type Step = { readonly what: 'put' | 'delete' | 'roll' | 'compact'; readonly number: number };

const steps: fc.Arbitrary<Step[]> = fc.array(
  fc.record({
    what: fc.constantFrom('put', 'put', 'delete', 'delete', 'roll', 'compact'),
    number: fc.nat(addresses.length - 1),
  }),
  { minLength: 1, maxLength: 60 },
);

/** A volume without bytes: files, and the ledger that is told of every change. */
class Model {
  readonly files = new Files();
  readonly ledger = new Ledger(new BlockIndex(), new IndexSteps(systemClock));
  active = 1;

  constructor() {
    this.begin(1);
  }

  begin(segment: number): void {
    this.active = segment;
    this.files.frames.set(segment, []);
    this.ledger.segmentOpened(segment);
  }

  async take({ what, number }: Step): Promise<void> {
    const address = addresses[number] as Uint8Array;
    if (what === 'put') this.ledger.appended(this.files.append(this.active, 'put', address));
    if (what === 'delete') this.ledger.appended(this.files.append(this.active, 'tombstone', address));
    if (what === 'roll') this.begin(this.active + 1);
    if (what === 'compact') await this.compact(1 + (number % this.active));
  }

  async compact(segment: number): Promise<void> {
    const frames = this.files.frames.get(segment);
    if (frames === undefined || segment === this.active) return;
    for (const frame of frames.filter((each) => this.ledger.isNeeded(each))) {
      this.ledger.moved(frame, this.files.copy(frame, this.active));
    }
    this.files.frames.delete(segment);
    await this.ledger.segmentRemoved(segment, frames);
  }
}

describe('the ledger', () => {
  test('always matches what a restart would find', async () => {
    await fc.assert(
      fc.property(steps, async (list) => {
        const model = new Model();
        for (const step of list) await model.take(step);
        expect(told(model.ledger)).toEqual(told(await model.files.ledger()));
      }),
      { numRuns: 300 },
    );
  });

  test('finds the last put of each block that was not deleted, regardless of compaction', async () => {
    await fc.assert(
      fc.property(steps, async (list) => {
        const model = new Model();
        const present = new Set<number>();
        for (const step of list) {
          await model.take(step);
          if (step.what === 'put') present.add(step.number);
          if (step.what === 'delete') present.delete(step.number);
        }
        const restarted = await model.files.ledger();
        const found = addresses.map((address) => restarted.find(address) !== undefined);
        expect(found).toEqual(addresses.map((_, number) => present.has(number)));
      }),
      { numRuns: 300 },
    );
  });

  test('is empty when everything is deleted and compacted', async () => {
    await fc.assert(
      fc.property(steps, async (list) => {
        const model = new Model();
        for (const step of list) await model.take(step);
        for (const number of addresses.keys()) await model.take({ what: 'delete', number });
        model.begin(model.active + 1);
        for (let segment = 1; segment < model.active; segment++) await model.compact(segment);
        model.begin(model.active + 1);
        await model.compact(model.active - 1);
        expect(model.ledger.neededBytes).toBe(0);
        expect(model.ledger.garbageBytes).toBe(0);
      }),
    );
  });

  test('lists existing blocks in ascending order', async () => {
    const { ledger, files } = new Model();
    for (const address of addresses) ledger.appended(files.append(1, 'put', address));
    ledger.appended(files.append(1, 'tombstone', addresses[2] as Uint8Array));
    const expected = addresses.filter((_, number) => number !== 2).sort(compareBytes);
    expect((await ledger.list({ limit: 9 })).map(({ address }) => addressKey(address))).toEqual(expected.map(hex));
  });

  test('a copy is garbage if its frame was replaced or deleted meanwhile', async () => {
    for (const kind of ['put', 'tombstone'] as const) {
      const model = new Model();
      const address = addresses[0] as Uint8Array;
      const old = model.files.append(1, 'put', address);
      model.ledger.appended(old);
      model.begin(2);
      const newest = model.files.append(2, kind, address);
      model.ledger.appended(newest);
      model.ledger.moved(old, model.files.copy(old, 2));
      expect(told(model.ledger)).toEqual(told(await model.files.ledger()));
      expect(model.ledger.isNeeded(newest)).toBe(true);
    }
  });

  test('removes exactly the blocks of a lost segment', async () => {
    const model = new Model();
    const [lost, kept] = addresses as [Uint8Array, Uint8Array];
    model.ledger.appended(model.files.append(1, 'put', lost));
    model.begin(2);
    model.ledger.appended(model.files.append(2, 'put', kept));
    await model.ledger.segmentLost(1);
    model.files.frames.delete(1);
    expect(told(model.ledger)).toEqual(told(await model.files.ledger()));
  });

  test('counts one copy if a crash left both copies of a frame', async () => {
    const files = new Files();
    files.frames.set(1, []);
    const frame = files.append(1, 'put', addresses[0] as Uint8Array);
    const copy = files.copy(frame, 2);
    const ledger = await files.ledger();
    expect([ledger.blocks, ledger.isNeeded(copy), ledger.isNeeded(frame)]).toEqual([1, true, false]);
    expect(ledger.segments.map(garbageBytesOf)).toEqual([frameBytesOf(frame), 0]);
  });
});
