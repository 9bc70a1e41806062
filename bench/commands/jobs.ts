/** The files, and the rows of the table. The jobs run in this order, because later ones use the earlier uploads. */
import { randomFillSync, randomInt } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { assert } from '../../src/base/assert.ts';
import { run } from '../../test/store/cluster/machines/machine.ts';
import { type Tool, time } from './tools.ts';

export type Sizes = {
  readonly files: number;
  readonly perFolder: number;
  readonly minBytes: number;
  readonly maxBytes: number;
  readonly largeBytes: number;
};

/** `local` has the folders `small`, `large` and `medium`. `remote` is the prefix under which a tool stores them. */
export type Round = Sizes & { readonly local: string; readonly remote: string; readonly ofMinio: string };

/** Each round gets new content, because Copyset would not store the same blocks again. */
export function writeFiles(local: string, { files, perFolder, minBytes, maxBytes, largeBytes }: Sizes): void {
  const write = (name: string, bytes: number) => {
    mkdirSync(dirname(join(local, name)), { recursive: true });
    writeFileSync(join(local, name), randomFillSync(Buffer.allocUnsafe(bytes)));
  };
  for (let at = 0; at < files; at++)
    write(`small/class-${Math.floor(at / perFolder)}/sample-${at}.bin`, randomInt(minBytes, maxBytes + 1));
  write('large/file', largeBytes);
  write('medium/file', largeBytes / 4);
}

export type Job = {
  readonly title: string;
  /** The time of `mc` divided by ours that we want. */
  readonly goal?: number;
  /** A short job is run several times, and the median counts. */
  readonly isShort?: boolean;
  /** The jobs whose uploads it needs. */
  readonly needs?: readonly string[];
  /** Resolves with the seconds, or with undefined if the tool has no such command. */
  readonly run: (tool: Tool, round: Round) => Promise<number | undefined>;
};

type Folder = 'small' | 'large';

const seconds = async (tool: Tool, args: readonly string[]) => (await time(tool, args)).seconds;

const upload =
  (folder: Folder): Job['run'] =>
  (tool, { local, remote }) =>
    seconds(tool, tool.copy(`${local}/${folder}/`, `${remote}/${folder}/`));

const sync =
  (folder: Folder): Job['run'] =>
  (tool, { local, remote }) =>
    seconds(tool, tool.sync(`${local}/${folder}/`, `${remote}/${folder}/`));

const download =
  (folder: Folder): Job['run'] =>
  async (tool, { local, remote }) => {
    const target = `${local}/${tool.name}-${folder}/`;
    const took = await seconds(tool, tool.copy(`${remote}/${folder}/`, target));
    await run(['diff', '-r', `${local}/${folder}`, target]);
    if (folder === 'large') await rm(target, { recursive: true });
    return took;
  };

async function list(tool: Tool, folder: string, files: number): Promise<number> {
  const { seconds, lines } = await time(tool, tool.list(folder));
  assert(lines === files, `${tool.name} lists ${files} objects in ${folder}`);
  return seconds;
}

const [small, large] = [['up-small'], ['up-large']];

export const jobs: Readonly<Record<string, Job>> = {
  ls: { title: '`ls` of the buckets', isShort: true, run: (tool) => seconds(tool, tool.listBuckets) },
  'up-small': { title: 'upload small files', goal: 4, run: upload('small') },
  'down-small': { title: 'download small files', goal: 2, needs: small, run: download('small') },
  'sync-small': { title: '`sync` of them, nothing changed', goal: 1, isShort: true, needs: small, run: sync('small') },
  list: {
    title: 'list',
    goal: 2,
    isShort: true,
    needs: small,
    run: (tool, { remote, files }) => list(tool, `${remote}/small/`, files),
  },
  du: {
    title: '`du`',
    goal: 2,
    isShort: true,
    needs: small,
    run: (tool, { remote }) => seconds(tool, tool.du(`${remote}/small/`)),
  },
  'up-large': { title: 'upload a large file', goal: 1.2, run: upload('large') },
  'down-large': { title: 'download it', goal: 1, needs: large, run: download('large') },
  'sync-large': { title: '`sync` of it, nothing changed', isShort: true, needs: large, run: sync('large') },
  import: {
    title: '`import` of all this from MinIO, beside `mc mirror`',
    goal: 1.2,
    needs: [...small, ...large],
    async run(tool, { remote, ofMinio, files }) {
      if (tool.import === undefined) return undefined;
      const took = await seconds(tool, tool.import(`${ofMinio}/`, `${remote}-imported/`));
      await list(tool, `${remote}-imported/small/`, files);
      return took;
    },
  },
  'copy-small': {
    title: 'copy small objects',
    goal: 4,
    needs: small,
    async run(tool, { remote, files }) {
      const took = await seconds(tool, tool.copy(`${remote}/small/`, `${remote}-copied/`));
      await list(tool, `${remote}-copied/`, files);
      return took;
    },
  },
  cat: {
    title: '`cat` of a quarter of the large size',
    goal: 1,
    isShort: true,
    async run(tool, { local, remote, largeBytes }) {
      await time(tool, tool.sync(`${local}/medium/`, `${remote}-medium/`));
      const { seconds, bytes } = await time(tool, tool.cat(`${remote}-medium/file`));
      assert(bytes === largeBytes / 4, `${tool.name} writes the whole object`);
      return seconds;
    },
  },
};
