/**
 * The product's main promise as one scenario. `aws s3 sync` uploads a model repository. Halfway, one of four volumes is
 * deleted and 100 blocks of another are corrupted. No client may receive a wrong byte, the complete repository can be
 * downloaded, and the store restores all copies automatically.
 */
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { mkdtemp, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { seededRandom } from '../../../src/base/random.ts';
import type { BlockCopies } from '../../../src/contracts/admin/object-data.ts';
import { awsEnvironment, pythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { runHere } from '../../support/run-command.ts';
import { copiesOn, isIntact } from '../../support/segment-frames.ts';
import { blocksOf } from './blocks.ts';
import { countUnrepaired, type Damaged, damageCopies, findWithManifest } from './corrupt-copies.ts';
import { RandomReader } from './random-reader.ts';
import { type ModelSize, writeModel } from './repository.ts';
import { readStatus, watchRepair } from './watch-repair.ts';

export type ModelPlan = {
  readonly size: ModelSize;
  readonly blockBytes: number;
  /** Limits the upload speed, so that the faults occur during the upload; a setting of `aws`. */
  readonly maxBandwidth: string;
};

const [aws, safetensors] = [await pythonTool('awscli'), await pythonTool('safetensors')];
const openShard = fileURLToPath(new URL('./open_shard.py', import.meta.url));
const bucket = 'models';
const copies = 3;
const [damagedBlocks, damagedSmall] = [100, 40];
const pollMs = 50;

export function modelLife(name: string, plan: ModelPlan): void {
  const title = 'missing' in aws ? `${name}, skipped: ${aws.missing}` : name;
  test.skipIf('missing' in aws)(title, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'copyset-model-'));
    try {
      await using life = await ModelLife.begin(folder, plan);
      await life.upload();
      await life.download();
      await life.waitForRepair();
      await life.inspect();
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
}

type Begun = {
  readonly folder: string;
  readonly files: readonly string[];
  readonly blocks: ReadonlyMap<string, string>;
  readonly dev: DevProcess;
};

class ModelLife {
  readonly #folder: string;
  readonly #dev: DevProcess;
  readonly #client: S3Client;
  readonly #reader: RandomReader;
  readonly #files: readonly string[];
  /** The blocks of all files, each with its file. */
  readonly #blocks: ReadonlyMap<string, string>;
  readonly #plan: ModelPlan;
  /** Started with the faults; returns how long the repair took. */
  #repair: Promise<number> | undefined;

  private constructor(plan: ModelPlan, { folder, files, blocks, dev }: Begun) {
    this.#plan = plan;
    this.#folder = folder;
    this.#files = files;
    this.#blocks = blocks;
    this.#dev = dev;
    this.#client = new S3Client(dev.ready);
    this.#reader = new RandomReader(this.#client, bucket, this.#source);
  }

  static async begin(folder: string, plan: ModelPlan): Promise<ModelLife> {
    const source = join(folder, 'model');
    const files = await writeModel(source, plan.size, 1);
    const blocks = await blocksOf(source, files, plan.blockBytes);
    const dev = await startDev(
      join(folder, 'store'),
      '--block-bytes',
      `${plan.blockBytes}B`,
      '--verify-reads',
      'always',
    );
    return new ModelLife(plan, { folder, files, blocks, dev });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client[Symbol.dispose]();
    await this.#dev.end();
  }

  /** Uploads with `aws s3 sync`. Halfway, the faults begin, and readers check the files that are already there. */
  async upload(): Promise<void> {
    await this.#client.createBucket(bucket);
    const startMs = performance.now();
    const stop = new AbortController();
    const sync = this.#sync(this.#source, `s3://${bucket}`, this.#plan.maxBandwidth).finally(() => stop.abort());
    const present = await this.#halfPresent(stop.signal);
    await this.#harm(new Set(present));
    await this.#reader.run(present, stop.signal);
    await sync;
    print(`in after ${seconds(startMs)}: ${this.#files.length} files, ${await this.#countBytes()} bytes`);
    expect(this.#reader.report).toMatchObject({ wrong: [], refused: [] });
  }

  /** Downloads everything while the store repairs itself. */
  async download(): Promise<void> {
    const startMs = performance.now();
    const stop = new AbortController();
    const sync = this.#sync(`s3://${bucket}`, this.#target).finally(() => stop.abort());
    await this.#reader.run(this.#files, stop.signal);
    await sync;
    for (const file of this.#files) {
      expect(await sha256Of(join(this.#target, file)), file).toBe(await sha256Of(join(this.#source, file)));
    }
    const { reads, bytes, wrong, refused } = this.#reader.report;
    print(`back after ${seconds(startMs)}; ${reads} other reads of ${bytes} bytes, all right`);
    expect({ wrong, refused }).toEqual({ wrong: [], refused: [] });
    await this.#openFirstShard();
  }

  /** Waits for the automatic repair. */
  async waitForRepair(): Promise<void> {
    const healedAfterMs = await this.#repair;
    expect(await readStatus(this.#store)).toMatchObject({
      state: 'serving',
      problems: [expect.stringContaining(`${this.#lost} is lost`)],
      underReplicatedBlocks: 0,
    });
    print(`repaired ${((healedAfterMs ?? Number.NaN) / 1000).toFixed(1)} s after the faults`);
  }

  /** Checks the result with Copyset's own commands and with the independent code of this test. */
  async inspect(): Promise<void> {
    const manifests = await this.#verifyObjects(this.#files.filter((file) => !file.includes('/')));
    expect(manifests.size).toBe(this.#plan.size.shards);
    const blocks = [...this.#blocks.keys(), ...manifests];
    for (const volume of this.#kept) {
      const found = await copiesOn(volume);
      for (const block of blocks) {
        const copy = found.get(block);
        expect(copy !== undefined && (await isIntact(block, copy)), `${block} on ${volume}`).toBe(true);
      }
    }
    print(`${this.#blocks.size} blocks of data and ${manifests.size} of manifests have ${copies} good copies each`);
  }

  get #source(): string {
    return join(this.#folder, 'model');
  }

  get #target(): string {
    return join(this.#folder, 'back');
  }

  get #store(): string {
    return join(this.#folder, 'store');
  }

  /** All volumes except the one that will be deleted, which has a journal. */
  get #kept(): readonly string[] {
    return this.#dev.ready.volumes.map(({ path }) => path).filter((path) => path !== this.#lost);
  }

  get #lost(): string {
    return this.#dev.ready.volumes[1]?.path ?? '';
  }

  async #sync(from: string, to: string, maxBandwidth?: string): Promise<void> {
    if ('missing' in aws) throw new Error(aws.missing);
    const config = join(this.#folder, 'aws-config');
    await writeFile(config, maxBandwidth === undefined ? '' : `[default]\ns3 =\n  max_bandwidth = ${maxBandwidth}\n`);
    const environment = { ...awsEnvironment(this.#dev.ready), AWS_CONFIG_FILE: config };
    const args = ['-m', 'awscli', 's3', 'sync', '--only-show-errors', from, to];
    expect(await run(aws.python, args, environment)).toEqual({ code: 0, out: '', err: '' });
  }

  /** Waits until half of the shards are uploaded, and returns the files in the store. */
  async #halfPresent(ended: AbortSignal): Promise<string[]> {
    for (;;) {
      const keys = (await this.#client.list(bucket)).map(({ key }) => key);
      const shards = keys.filter((key) => key.startsWith('model-')).length;
      if (shards >= this.#plan.size.shards / 2) return keys;
      if (ended.aborted) throw new Error('the client ended before half of the shards were there');
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
  }

  async #harm(present: ReadonlySet<string>): Promise<void> {
    const blocks = new Map([...this.#blocks].filter(([, file]) => present.has(file)));
    const volume = await findWithManifest(this.#kept);
    const others = this.#kept.filter((path) => path !== volume);
    const [damaged] = await Promise.all([
      damageCopies({ volume, others, blocks, count: damagedBlocks, smallCount: damagedSmall }, seededRandom(1)),
      rm(this.#lost, { recursive: true, maxRetries: 10 }),
    ]);
    this.#repair = this.#watchRepair(volume, damaged);
    const { manifests, small, shards } = damaged;
    print(`harm: a volume deleted; ${damaged.copies.size} blocks damaged on another: ${manifests} of manifests,`);
    print(`  ${small} of small objects, the others of ${shards} shards`);
    expect(damaged.copies.size).toBe(damagedBlocks);
    expect([manifests > 0, small, shards > 1]).toEqual([true, damagedSmall, true]);
  }

  #watchRepair(volume: string, damaged: Damaged): Promise<number> {
    const repair = watchRepair(this.#store, async () => (await countUnrepaired(volume, damaged)) === 0);
    repair.catch(() => undefined); // awaited in `waitForRepair`; an earlier failure is reported first
    return repair;
  }

  async #countBytes(): Promise<string> {
    const sizes = await Promise.all(this.#files.map(async (file) => (await stat(join(this.#source, file))).size));
    return sizes.reduce((sum, size) => sum + size, 0).toLocaleString('en-US');
  }

  /** Opens a downloaded shard with the safetensors library. */
  async #openFirstShard(): Promise<void> {
    if ('missing' in safetensors) return print(`not opened with safetensors: ${safetensors.missing}`);
    const [shard = ''] = this.#files;
    const opened = await run(safetensors.python, [openShard, this.#target, shard]);
    expect(opened).toEqual({ code: 0, out: 'as the index says\n', err: '' });
  }

  /** Runs `copyset object verify` and returns the names of the manifests. */
  async #verifyObjects(files: readonly string[]): Promise<Set<string>> {
    const manifests = new Set<string>();
    for (const file of files) {
      const verified = await runHere('object', 'verify', `${bucket}/${file}`, '--json', '--dir', this.#store);
      expect({ file, code: verified.code }, verified.err).toEqual({ file, code: 0 });
      for (const line of verified.out.trimEnd().split('\n')) {
        const { block, holds, copies: found } = JSON.parse(line) as BlockCopies;
        expect(found.map(({ state }) => state)).toEqual(Array.from({ length: copies }, () => 'good'));
        if (holds === 'manifest') manifests.add(block);
        else expect(this.#blocks.get(block)).toBe(file);
      }
    }
    return manifests;
  }
}

async function sha256Of(path: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(path) as AsyncIterable<Buffer>) hash.update(chunk);
  return hash.digest('hex');
}

function seconds(startMs: number): string {
  return `${((performance.now() - startMs) / 1000).toFixed(1)} s`;
}

function print(text: string): void {
  console.log(text);
}
