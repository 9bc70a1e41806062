/**
 * Counts the bytes that new versions of distilgpt2 cost: `npm run bench -- weights [--only steps|tensors] [--quick]`.
 * `steps` prints the figures of docs/ml-teams.md, and `tensors` those of docs/decisions/tensors.md.
 * The first run installs PyTorch and downloads the model. `--quick` uses small, made-up weights, and needs neither.
 */
import { mkdtempDisposable, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { hubClient } from '../../test/features/hub/clients.ts';
import {
  growthAfterHfUploads,
  growthOnVolumes,
  madeUpVariants,
  variantsOf,
} from '../../test/features/hub/tensors/variants.ts';
import { realModel } from '../../test/support/real-model.ts';
import { markdownTable } from '../../tools/docs/table.ts';
import { commonOptions, installed, optionsOrExit } from '../command-line.ts';
import { formatWhole } from '../statistics.ts';
import { readInFleet, replicateSteps, uploadShards } from './steps.ts';
import { madeUpTraining, train } from './training.ts';

const { quick, only } = optionsOrExit((args) => {
  const { values } = parseArgs({ args, options: { quick: commonOptions.quick, only: { type: 'string' } } });
  if (![undefined, 'steps', 'tensors'].includes(values.only)) throw new Error('--only takes steps or tensors');
  return values;
});
const client = installed(await hubClient());

async function measureSteps(): Promise<string> {
  await using folder = await mkdtempDisposable(join(tmpdir(), 'copyset-weights-'));
  const training = quick ? await madeUpTraining(folder.path) : installed(await train());
  const rows = [
    ...(await replicateSteps(training, ['safetensors'])),
    // These files have similar sizes, so each has to find its base among the others.
    ...(await replicateSteps(training, ['pt', 'dcp', 'gguf'])),
    ...(await replicateSteps(training, ['optimizer'])),
    ...(await uploadShards(training, client)),
    ...(await readInFleet(training)),
  ];
  return markdownTable(['what is saved', 'share that crosses the link'], rows);
}

async function realVariants() {
  const model = await readFile(installed(await realModel()).path);
  return variantsOf(model, ['transformer.h.3.mlp.c_fc.weight', 'transformer.h.3.ln_1.bias']);
}

async function measureTensors(): Promise<string> {
  const variants = quick ? madeUpVariants : realVariants;
  const onVolumes = await growthOnVolumes(await variants());
  const onLink = await growthAfterHfUploads(await variants(), client);
  const rows = onVolumes.map(({ name, changedBytes, addedBytes }) => {
    const sizes = [changedBytes, addedBytes, onLink.find((each) => each.name === name)?.addedBytes];
    return [name, ...sizes.map((bytes) => (bytes === undefined ? '' : `${formatWhole(bytes / 1000)} KB`))];
  });
  const heads = ['variant', 'changed', 'on the volumes, after an S3 upload', 'on a link, after `hf upload`'];
  return markdownTable(heads, rows);
}

if (only !== 'tensors') console.log(`${await measureSteps()}\n`);
if (only !== 'steps') console.log(await measureTensors());
