/** Tests of `verify` and `confirmReads` on an intact store. Each driver tests damage to its own files. */
import { expect, test } from 'vitest';
import { utf8 } from '../../../base/bytes.ts';
import type { Kv } from '../kv.ts';
import { bytes, put, refused, type WithKv } from './support.conformance.ts';

const groups = 12;

/** Writes more records than a verification reads at once. */
async function fill(kv: Kv): Promise<void> {
  for (let group = 0; group < groups; group++)
    await kv.commit({ put: Array.from({ length: 100 }, (_, at) => put(`${group} ${at}`, 'first')) });
}

export function verificationConformance(withKv: WithKv): void {
  test(
    'verification counts the records of all prefixes, after overwrites, deletes and a trim',
    withKv(async (kv) => {
      expect(await kv.verify()).toMatchObject({ records: 0, problems: [] });
      await fill(kv);
      await kv.trim((await kv.status()).revision);
      const outermost = [bytes([0]), bytes([0xff, 0xff])].map((key) => ({ key, value: bytes([]) }));
      await kv.commit({ put: [...outermost, put('0 0', 'second')], delete: [utf8('0 1'), utf8('absent')] });
      expect(await kv.verify()).toMatchObject({ records: groups * 100 + 1, problems: [] });
      await refused(kv.verify({ signal: AbortSignal.abort() }), 'request.aborted');
    }),
  );

  test(
    'reads are confirmed while the records change',
    withKv(async (kv) => {
      await fill(kv);
      const { revision } = await kv.status();
      const write = async (group: number) => {
        for (let at = 1; at <= 10; at++) {
          const puts = [put(`${group} 0`, String(at)), put(`${group} new ${at}`, '')];
          await kv.commit({ put: puts, delete: [utf8(`${group} ${at}`)] });
        }
      };
      const confirmed = Promise.all([kv.confirmReads(revision), kv.confirmReads(revision)]);
      await Promise.all([expect(confirmed).resolves.toHaveLength(2), write(0), write(5), write(9)]);
    }),
  );
}
