/**
 * Parts of the store are lost, damaged or restored from an older copy under load, and the process is killed. Whichever
 * part it is, the store must serve every acknowledged object unchanged, or refuse to start.
 */
import { cp, mkdtemp, open, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { type LoadReport, loadBucket } from '../../../support/load/load.ts';
import { runHere } from '../../../support/run-command.ts';
import { longestLog, Trial, wait } from './trial.ts';

export type LostPartsOptions = {
  /** Rounds of each scenario, each with its own store and seed. */
  readonly rounds: number;
  readonly writes: number;
};

const scenarios: Readonly<Record<string, (trial: Trial) => Promise<void>>> = {
  "a volume with a journal and the catalog's database are deleted": async (trial) => {
    const [, carrier = ''] = await trial.carriers();
    await trial.underLoad(() => Promise.all([remove(carrier), trial.removeDatabase()]));
    await trial.goOn();
    await restart(trial);
  },

  'each volume is deleted in turn, and another one added': async (trial) => {
    for (const { path } of trial.dev.ready.volumes) {
      await trial.underLoad(() => remove(path));
      await trial.goOn();
      await restart(trial);
      expect(await runHere('volume', 'add', `${path}-new`, '--dir', trial.directory)).toMatchObject({
        code: 0,
        out: expect.not.stringContaining('findings'),
      });
      await trial.healed();
    }
  },

  'an old copy of one journal is put back': async (trial) => {
    const [carrier = ''] = await trial.carriers();
    const [journal, old] = [join(carrier, 'journal'), join(trial.directory, 'old')];
    await trial.underLoad(() => cp(journal, old, { recursive: true }));
    await trial.goOn();
    await trial.kill();
    await remove(journal);
    await rename(old, journal);
    await trial.removeDatabase();
    await trial.start();
    expect(await trial.verify()).toEqual([]);
    await trial.healed();
  },

  'a journal is damaged in the middle: it is healed from the others': async (trial) => {
    const [carrier = ''] = await trial.carriers();
    await trial.underLoad(async () => damageMiddle(await longestLog(carrier)));
    await trial.goOn();
    await trial.kill();
    await trial.removeDatabase();
    await trial.start();
    expect(await trial.verify()).toEqual([]);
    await trial.healed();
    expect(await runHere('catalog', 'verify', '--dir', trial.directory)).toMatchObject({
      code: 0,
      out: expect.not.stringContaining('findings'),
    });
  },

  'all journals are damaged in the middle: refused, never shortened, and it goes on with one that is whole': async (
    trial,
  ) => {
    const carriers = await trial.carriers();
    await trial.goOn();
    await trial.kill();
    for (const carrier of carriers) await cp(join(carrier, 'journal'), join(carrier, 'kept'), { recursive: true });
    for (const carrier of carriers) await damageMiddle(await longestLog(carrier));
    await trial.removeDatabase();
    await refuses(trial, 'journal.damaged', async ([needed = '']) => {
      expect(carriers.map((carrier) => join(carrier, 'journal'))).toContain(needed);
      await remove(needed);
      await rename(join(needed, '..', 'kept'), needed);
    });
  },

  'too few journals: refused, the missing ones named, and it goes on when they return': async (trial) => {
    const away = (await trial.carriers()).slice(0, 2);
    await trial.goOn();
    await trial.kill();
    await trial.removeDatabase();
    for (const path of away) await rename(path, `${path}-away`);
    await refuses(trial, 'journal.missing', async (needed) => {
      expect(needed).toEqual(away.map((path) => join(path, 'journal')));
      for (const path of away) await rename(`${path}-away`, path);
    });
  },

  'too few journals while it serves: writes wait, reads do not, and they go on when the journals return': async (
    trial,
  ) => {
    const journals = (await trial.carriers()).slice(0, 2).map((carrier) => join(carrier, 'journal'));
    await trial.underLoad(async () => {
      for (const journal of journals) await rename(journal, `${journal}-away`);
      await trial.client.list(loadBucket);
      await wait(500);
      for (const journal of journals) await rename(`${journal}-away`, journal);
    });
    await trial.goOn();
    await restart(trial);
  },
};

export function lostParts(name: string, { rounds, writes }: LostPartsOptions): void {
  describe(name, () => {
    test.each(Object.entries(scenarios))('%s', async (title, scenario) => {
      const totals = { acknowledged: 0, verified: 0 };
      for (let round = 1; round <= rounds; round++) {
        const { acknowledged, verified } = await runRound(scenario, { seed: round, writes });
        totals.acknowledged += acknowledged;
        totals.verified += verified;
      }
      const { acknowledged, verified } = totals;
      console.log(
        `${title}: ${rounds} times, ${acknowledged} writes acknowledged, ${verified} objects compared, 0 wrong`,
      );
    });
  });
}

type Round = { readonly seed: number; readonly writes: number };

async function runRound(scenario: (trial: Trial) => Promise<void>, { seed, writes }: Round): Promise<LoadReport> {
  const directory = await mkdtemp(join(tmpdir(), 'copyset-lost-'));
  try {
    await using trial = await Trial.begin({ directory, seed, writes });
    await scenario(trial);
    expect(await trial.verify()).toEqual([]);
    return trial.load.report;
  } finally {
    await remove(directory);
  }
}

async function restart(trial: Trial): Promise<void> {
  await trial.kill();
  await trial.start();
  expect(await trial.verify()).toEqual([]);
}

/**
 * The start names the journals that it needs and waits. `mend` gets their paths, and the start then continues by
 * itself.
 */
async function refuses(trial: Trial, code: string, mend: (needed: readonly string[]) => Promise<void>): Promise<void> {
  const program = trial.launch();
  // This wait includes the start of a process.
  await expect.poll(() => program.err, { timeout: 120_000 }).toContain('Startup blocked');
  const { error } = JSON.parse(program.err.split('\n').find((line) => line.includes('Startup blocked')) ?? '') as {
    error: Refusal;
  };
  expect(error.code).toBe(code);
  await wait(1_500);
  expect(program.out).toBe('');
  await mend(error.paths);
  await trial.start(program);
}

type Refusal = { readonly code: string; readonly paths: readonly string[] };

async function damageMiddle(path: string): Promise<void> {
  const file = await open(path, 'r+');
  try {
    const { size } = await file.stat();
    const bytes = Buffer.alloc(64);
    const at = Math.floor(size / 2);
    const { bytesRead } = await file.read(bytes, 0, bytes.byteLength, at);
    await file.write(
      bytes.subarray(0, bytesRead).map((byte) => byte ^ 0xff),
      0,
      bytesRead,
      at,
    );
  } finally {
    await file.close();
  }
}

async function remove(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
}
