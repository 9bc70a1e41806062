/** Kills the first start of this program at random moments, each time on a fresh copy of the store. */
import { readdirSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { whyNoEtcd } from '../../../../tools/engines/etcd.ts';
import { whyNoPostgres } from '../../../../tools/engines/postgres.ts';
import { type CopysetProgram, copyset, whenReady } from '../../../support/dev-process.ts';
import { keptLines } from '../../../support/earlier-catalog.ts';
import { sized } from '../../../support/size.ts';
import { until } from '../../../support/until.ts';
import { whyNoProgram } from '../releases/releases.ts';
import { bucket, clientOf, keyAt, LargeStore, parts } from './large-store.ts';

const objects = 20_000;
const kills = sized({ sample: 3, full: 10 });
const missing = { sqlite: undefined, etcd: whyNoEtcd(), postgres: whyNoPostgres() };

/** The time until Node has loaded the program is of no interest. */
async function launchMigration(store: LargeStore): Promise<CopysetProgram> {
  const program = store.launch();
  await until('the start', async () => readdirSync(store.directory).includes('run.json'), {
    withinMs: 60_000,
    pollMs: 5,
  });
  return program;
}

async function expectWhole(store: LargeStore, program: CopysetProgram): Promise<unknown> {
  await using server = await whenReady(program);
  using client = clientOf(server.ready);
  const listed = await client.list(bucket);
  expect(listed.map(({ key }) => key)).toEqual(Array.from({ length: objects }, (_, index) => keyAt(index)));
  // A record that was left out would have lost the boundary between its parts.
  for (let index = 0; index < objects; index += 80) {
    const { body } = await client.ask({ method: 'GET', target: `/${bucket}/${keyAt(index)}?partNumber=2` });
    expect(Buffer.from(body)).toEqual(Buffer.from(parts[1]));
  }
  expect(await client.put(bucket, 'later', new Uint8Array(0))).toContain('d41d8cd98f00b204e9800998ecf8427e');
  expect(await copyset('catalog', 'verify', '--dir', store.directory)).toMatchObject({ code: 0 });
  expect(keptLines(store.directory).filter((line) => line.startsWith('4f'))).toHaveLength(objects);
  const { out } = await copyset('bucket', 'ls', '--json', '--dir', store.directory);
  return [listed, JSON.parse(out)];
}

test.for([
  ['6abb0f50', 'sqlite'],
  ['6abb0f50', 'etcd'],
  ['6abb0f50', 'postgres'],
  ['dfbf5e47', 'sqlite'],
] as const)('a store of %s in %s', { timeout: 1_800_000 }, async ([release, kind], { skip }) => {
  const reason = whyNoProgram(release) ?? missing[kind];
  skip(reason !== undefined, reason);
  await using original = await LargeStore.create(release, objects);
  await using unharmed = await original.copyWith(kind);
  const first = await launchMigration(unharmed);
  const startMs = performance.now();
  await first.printed('\n');
  const durationMs = performance.now() - startMs;
  const expected = await expectWhole(unharmed, first);

  for (let round = 0; round < kills; round++) {
    await using store = await original.copyWith(kind);
    const program = await launchMigration(store);
    const afterMs = (durationMs * (round + Math.random())) / kills;
    await sleep(afterMs);
    program.signal('SIGKILL');
    await program.ended;
    const stage = ['being migrated. Delete', 'has been migrated'].filter((text) => program.err.includes(text)).length;
    const when = ['before the changes', 'during the changes', 'after the end'][stage];
    const moment = `${release}, ${kind}: killed after ${Math.round(afterMs)} of ${Math.round(durationMs)} ms, ${when}`;
    console.log(moment);
    expect(await expectWhole(store, store.launch()), moment).toEqual(expected);
  }
});
