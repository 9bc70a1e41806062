import { describe, expect, test } from 'vitest';
import type { CheckpointLayout } from '../../../src/base/checkpoints/contract.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { surveyRun } from '../../../src/features/checkpoints/resume/survey.ts';
import { findBucket } from '../../../src/store/catalog/buckets.ts';
import { bodyOf } from '../../support/bodies.ts';
import { putVersions } from '../../support/many-records.ts';
import { startMemoryStorage } from '../../support/memory-storage.ts';
import { checkpointPassesOf, putFiles, putRule } from './support.ts';

const folders = { pattern: '*/step-{step}/', lastFile: '.metadata' };
const files = { pattern: '*/step-{step}.pt', lastFile: undefined };
const lightning = { pattern: '*/step={step}.ckpt', lastFile: undefined };

const dcp = (...names: string[]) => names.map((name) => `${name}/__0_0.distcp ${name}/.metadata:9`).join(' ');
const sized = (...sizes: number[]) => sizes.map((bytes, at) => `step-${at + 1}.pt:${bytes}`).join(' ');
const full = 100_000;

/** `written` has the names in the order of their writes, each with an optional size after a colon. */
async function start(layout: CheckpointLayout, written: string) {
  const time = { wallMs: systemClock.wallMs() };
  const clock = { ...systemClock, wallMs: () => time.wallMs++ };
  const { store, context } = await startMemoryStorage({ volumes: 3, clock });
  await store.createBucket('runs');
  await putRule(store, layout);
  const write = async (names: string, fill = 0) => {
    for (const [name, bytes = 1000] of names.split(' ').map((each) => each.split(':')))
      await putFiles(store, [`r/${name}`], Number(bytes), fill);
  };
  const latest = async (run = 'r/') => {
    const answer = await store.latestCheckpoint('runs', run);
    const result = answer.outcome === 'found' ? answer.checkpoint.url : answer.outcome;
    const texts = 'warnings' in answer ? answer.warnings : 'problem' in answer ? [answer.problem] : [];
    return [result, ...texts].join(': ').replaceAll('s3://runs/r/', '');
  };
  const list = async () =>
    (await store.listCheckpoints('runs', { prefix: '' })).checkpoints.map(
      ({ step, state, keptBecause = 'due' }) => `${step} ${state} ${keptBecause}`,
    );
  await write(written);
  return { store, context, time, write, latest, list };
}

const answerTo = async (layout: CheckpointLayout, written: string) => (await start(layout, written)).latest();

describe('a run without a recognized checkpoint', () => {
  test('starts anew after an interrupted upload, whatever the name of the last file', async () => {
    const { store, latest } = await start({ ...folders, lastFile: 'rank=0/done' }, 'config.json');
    const headers = { metadata: { 'copyset-last-file': 'rank%3D0%2Fdone' } };
    await store.put('runs', 'r/step-1/.metadata', { headers, body: bodyOf(new Uint8Array(9)) });
    expect(await latest()).toBe('none');
  });

  test.each([
    [dcp('step_100', 'step_500'), folders, 'step_500/'],
    [dcp('checkpoints/step-100'), folders, 'checkpoints/step-100/'],
    [dcp('100'), folders, '100/'],
    [dcp('step-1.pt'), files, 'step-1.pt/'],
    ['step-100.pt', folders, 'step-100.pt'],
    ['step-100', folders, 'step-100'],
    ['iter_100.xyz', files, 'iter_100.xyz'],
    ['step=9-val_loss=0.31.ckpt step=40-val_loss=0.25.ckpt', lightning, 'step=40-val_loss=0.25.ckpt'],
    ['lightning_logs/version_0/checkpoints/step=4.ckpt', lightning, 'lightning_logs/version_0/checkpoints/step=4.ckpt'],
  ])('does not start anew beside %s, and the advice works', async (written, layout, right) => {
    const { store, latest } = await start(layout, written);
    const answer = await latest();
    expect(answer).toContain(`unclear: ${right}`);
    const [, pattern, lastFile] = /rule '(.+?)'(?: --last-file '(.+?)')?/.exec(answer) ?? [];
    await putRule(store, { pattern: `r/${pattern}`, lastFile });
    expect(await latest(`r/${/ask for the run (\S+)\./.exec(answer)?.[1] ?? ''}`)).toBe(right);
  });

  test.each([
    dcp('step-100/model'),
    'step-1/a step-1/_SUCCESS:0',
    'step-1/__0_0.distcp step-1/__0.metadata',
    'step-1/model.safetensors step-2/model.safetensors',
    'step-1/a step-2/a step-3/a',
    'step-9000/trainer_state.json step-9000/model.safetensors',
    'hf_format/samples_12800/model.safetensors',
    'data/checkpoints/step-5/__0_0.distcp',
    'base/step-5.pt',
    'base/last.pt',
    'base/gpt-00500.pt',
    'teacher/ep3.pt',
    'checkpoint/part-0 checkpoint/_SUCCESS:0',
    'last.ckpt',
    'step-4-eval_f1=0.3.pt',
    'step=4-eval/loss=nan.ckpt',
    'gpt-00500.bin',
    'final/pytorch_model.bin',
    'model-00001-of-00002.safetensors',
  ])('does not start anew beside %s', async (written) => {
    const key = written.split(' ').at(-1)?.split(':')[0];
    expect(await answerTo(folders, written)).toContain(`unclear: ${key} looks like`);
  });

  test.each([
    'config.yaml train.log logs/step-1.log 0/stdout.log slurm-123.out 123/args.json samples/step-5.png',
    'lightning_logs/version_0/hparams.yaml lightning_logs/version_0/events.out.tfevents.17.host.1.0',
    'wandb/run-20260101_1-a1/run-a1.wandb wandb/latest-run tensorboard/1/events.out.tfevents.1 logs/7/stdout',
    'tokenizer.model tokenizer.json training_args.bin data/train-0001.bin eval/step-0/results.json',
    ':0 step_1/:0 step-1/:0 checkpoints/:0',
    'step-1/__0_0.distcp step-1/.metadata.tmp',
    'base_model/model.safetensors pretrained/pytorch_model.bin init.pt teacher/model-00001-of-00002.safetensors',
    'tokenized/part-0.parquet tokenized/_SUCCESS:0',
    'model_1.3b.yaml results_step_0.json',
    'mlruns/0/a1/params/model_name 4711/stdout',
    'step-1.pt.tmp step-2.pt.part tmp-checkpoint-5/model.safetensors 5.orbax-checkpoint-tmp-0/state',
  ])('starts anew beside %s', async (written) => {
    expect(await answerTo(folders, written)).toBe('none');
  });

  test.each([
    ['step-1/__0_0.distcp step-2/__0_0.distcp:10 step-3/__0_0.distcp step-3/.metadata.tmp', folders],
    [sized(0, 0), files],
    ['step-1/model.safetensors', folders],
  ])('starts anew with a warning after the failed saves %s', async (written, layout) => {
    expect(await answerTo(layout, written)).toMatch(/^none: The job starts from scratch/);
  });

  test('starts anew if the first save has ended between two of its parts', async () => {
    expect(await answerTo({ ...folders, lastFile: 'optimizer/.metadata' }, dcp('step-1/model'))).toMatch(/^none: /);
  });

  test('does not start anew beside a folder that has the last file of another rule', async () => {
    const { store, latest } = await start(folders, dcp('checkpoint-8000', 'checkpoint-9000'));
    await putRule(store, { pattern: '*/checkpoint-{step}/', lastFile: '_SUCCESS' });
    expect(await latest()).toMatch(/^unclear: checkpoint-9000\/.metadata .* last file _SUCCESS\./);
  });

  test('is searched beyond a folder that has too many files', async () => {
    const { kv, clock } = (await start(folders, 'z/last.ckpt')).context;
    const logs = Array.from({ length: 1000 }, (_, at) => `r/logs/${at}.log`);
    await putVersions(kv, 'runs', logs);
    const run = { folder: 'r/', rules: [folders], checkpoints: [] };
    const survey = await surveyRun(kv, (await findBucket(kv, 'runs')).record, run, { clock, keysPerPage: 2 });
    expect([...survey.families.keys(), survey.gapAfter]).toEqual(['z/last.ckpt', expect.stringContaining('r/logs/')]);
  });
});

describe('other files beside checkpoints', () => {
  test.each([
    [dcp('step-1', 'step_2'), folders, /^unclear: step_2/],
    [dcp('step_9', 'step-1'), folders, /^unclear: step_9/],
    [dcp('step-9', 'step_2'), folders, /^unclear: step_2/],
    [dcp('step-1', 'step-2/model'), folders, /^unclear: step-2\/model/],
    ['step-4.pt step-4-v1.pt', files, /^unclear: step-4-v1/],
    ['step=4.ckpt step=5-loss=nan.ckpt', lightning, /^unclear: step=5/],
    [dcp('step_1', 'step-2'), folders, /^step-2\/$/],
    ['step=4.ckpt last.ckpt last-v1.ckpt best.ckpt best-step=2.ckpt', lightning, /^step=4.ckpt$/],
    ['step-4.pt final/model.safetensors step-4.json step-4.safetensors eval/step-9/out.pt', files, /^step-4.pt$/],
    ['step-4.pt export/step-5/model.safetensors', files, /^step-4.pt: export/],
    ['step-4.optim.pt step-4.pt step-5.optim.pt', files, /^step-4.pt: step-5.optim/],
    ['step-4.optim.pt step-4.pt step-6.optim.pt step-5.optim.pt step-5.pt', files, /^step-5.pt: step-6.optim/],
    [dcp('step-1/ema', 'step-1', 'step-2/ema'), folders, /^step-1\/$/],
    ['step=40.ckpt epoch=3-val_loss=0.2.ckpt', lightning, /^step=40.ckpt: epoch=3/],
    ['step=40.ckpt hpc_ckpt_1.ckpt', lightning, /^step=40.ckpt: hpc/],
    ['step-4.pt results_step_5.json generations_step_5.parquet 4711/stderr', files, /^step-4.pt$/],
  ])('%s', async (written, layout, answer) => {
    expect(await answerTo(layout, written)).toMatch(answer);
  });

  test('a much later last.ckpt gets a warning', async () => {
    const { time, write, latest } = await start(lightning, 'step=4.ckpt');
    time.wallMs += 3_600_000;
    await write('last.ckpt');
    expect(await latest()).toMatch(/^step=4.ckpt: last.ckpt/);
  });

  test('Lightning may save its step again with the next epoch, but another seed is another job', async () => {
    const { write, latest } = await start({ ...files, pattern: '*/epoch={n}-step={step}.ckpt' }, 'epoch=0-step=4.ckpt');
    for (const name of ['epoch=0-step=4-v1.ckpt', 'epoch=1-step=4.ckpt', 'epoch=1-step=4-v1.ckpt']) {
      await write(name);
      expect(await latest()).toContain(`${name} has replaced`);
    }
    expect(await answerTo({ ...files, pattern: '*/seed={n}-{step}.ckpt' }, 'seed=0-4.ckpt seed=1-4.ckpt')).toMatch(
      /^unclear/,
    );
  });

  test('a rollback of Lightning never leads back to the abandoned step', async () => {
    const { write, latest } = await start(lightning, 'step=20.ckpt step=30.ckpt step=40.ckpt step=30-v1.ckpt');
    expect(await latest()).toMatch(/^unclear: step=30-v1.ckpt was written after step=40.ckpt/);
    await write('step=40-v1.ckpt');
    expect(await latest()).toMatch(/^step=40-v1.ckpt: .* has replaced/);
    await write('step=50.ckpt:0 step=50-v1.ckpt');
    expect(await latest()).toBe('step=50-v1.ckpt');
  });
});

describe('sizes', () => {
  test.each([
    [[full, 674], 1],
    [[full, 0], 1],
    [[full, 70_000], 1],
    [[full, full, 97_000], 2],
    [[full, 674, 674, 674], 1],
    [[full, full, 30_000, 70_000], 2],
    [[674, full, 674], 2],
    [[60 * full, 5000, 5000], 1],
  ])('after saves of %j bytes, a job goes back to step %i with a warning', async (sizes, step) => {
    expect(await answerTo(files, sized(...sizes))).toMatch(new RegExp(`^step-${step}.pt: .*checkpoint accept step-`));
  });

  test.each([
    [full, full, full - 64],
    [full, 3 * full, full],
    [full, 92_000, full, 70_000],
    [full, 20_000, 20_000],
    [full, 20_000, 22_000, 19_000],
  ])('a run that really shrinks makes progress: %i, %i, %i', async (...sizes) => {
    expect(await answerTo(files, sized(...sizes))).toMatch(new RegExp(`^step-${sizes.length}.pt`));
  });

  test.each([
    ['step-2.pt:9000', sized(full), files, /^step-2/],
    ['step-2.pt:674', sized(full), files, /^step-1/],
    ['step-2/a:100 step-2/.metadata:9', dcp('step-1'), folders, /^step-2/],
    ['step-2/.metadata', dcp('step-1'), folders, /^step-1/],
  ])('each restart saves only %s', async (save, earlier, layout, answer) => {
    const { write, latest } = await start(layout, `${earlier} ${save}`);
    expect(await latest()).toMatch(/^step-1/);
    for (let attempt = 0; attempt < 2; attempt++) {
      await write(save, 1);
      expect(await latest()).toMatch(answer);
    }
  });

  test('a repeated upload of a truncated file does not confirm it', async () => {
    const { list } = await start(files, `${sized(full, 70_000)} step-2.pt:70000`);
    expect(await list()).toEqual(['1 complete newest', '2 undersized newest']);
  });

  test.each([
    ['step-2.pt:5000 step-1.pt:6000000 step-3.pt:6000000', 'due'],
    ['step-2.pt:600 step-1.pt step-3.pt', 'conflict'],
    [`step-02.pt:${full} step-2.pt:80000 step-3.pt:${full}`, 'conflict'],
  ])('only a stub is exempt from conflicts: %s', async (written, reason) => {
    expect(await (await start(files, written)).list()).toContain(`2 undersized ${reason}`);
  });

  test('going back from a smaller save does not look like a rollback at the next restarts', async () => {
    const { write, latest } = await start(files, `step-100.pt:${full} step-250.pt:20000`);
    for (const step of [200, 220, 300]) {
      await write(`step-${step}.pt:20000`);
      expect(await latest()).toMatch(new RegExp(`^step-${step}.pt`));
    }
  });

  test('a broken step is no rival of a later, lower one, and all answers agree', async () => {
    const { store, latest, list } = await start(files, `step-450.pt:674 step-400.pt:${full}`);
    expect(await latest()).toMatch(/^step-400.pt: /);
    expect(await list()).toEqual(['400 complete newest', '450 undersized newest']);
    expect(await store.checkpointProgress('runs', 'r/step-450.pt')).toMatchObject({ isSafe: false });
  });

  test.each([
    [[full, full, 95_000], 2, 3],
    [[full, 674, full], 3, 1],
    [[full, 9000, 9000, 9000, 9000], 5, 3],
  ])('deletion does not change the answer after saves of %j bytes', async (sizes, step, left) => {
    const { context, latest, list } = await start(files, sized(...sizes));
    for (let pass = 0; pass < 2; pass++) await checkpointPassesOf(context).round();
    expect(await latest()).toMatch(new RegExp(`^step-${step}.pt`));
    expect(await list()).toHaveLength(left);
  });
});

test.each([
  [
    `${dcp('step-400', 'step-700', 'step-1000')} step-400/eval.json step-700/eval.json step-1000/eval.json`,
    /^step-100\/: .*back 900 steps.*eval.json was written after.*accept step-1000\//,
  ],
  ['step-200/a step-300/a', /^step-100\/: .*back 200 steps.*lacks its last file/],
  ['step-200/a', /^step-100\/$/],
  ['step-50/a', /^step-100\/: .*After a rollback/],
  [`${dcp('step-50')} step-50/eval.json`, /^unclear: .*rollback/],
])('what speaks against step 100 is reported: %s', async (written, answer) => {
  expect(await answerTo(folders, `${dcp('step-100')} ${written}`)).toMatch(answer);
});
