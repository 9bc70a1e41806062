/** Stock clients with default settings use a mirror whose upstream records its requests, and is then cut off. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, type TestContext, test } from 'vitest';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import { type PythonTool, run } from '../../api/s3/stock-clients/python-tool.ts';
import type { Missing } from '../../api/s3/stock-clients/support/presence.ts';
import { programsOf } from '../../project/deploy/conda.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { runWithText } from '../../support/run-command.ts';
import { datasetsClient, hubEnvironment, kernelsClient, transformersClient } from './clients.ts';
import { patiently, startUpstream } from './mirror-setup.ts';

async function need<Tool extends object>(skip: TestContext['skip'], install: () => Promise<Tool | Missing>) {
  const tool = await install();
  return 'missing' in tool ? skip(tool.missing) : tool;
}

async function startMirror() {
  await using starting = new AsyncDisposableStack();
  const upstream = starting.use(await startUpstream());
  const site = starting.use(await TestSite.start('mirror', { ...upstream.settings, hubRefreshMs: 0 }));
  const folder = await mkdtemp(join(tmpdir(), 'copyset-offline-'));
  starting.defer(() => rm(folder, { recursive: true }));
  await site.client().createBucket({ Bucket: 'hub' });
  const token = (await runWithText(['hub', 'token', 'hub', '--dir', site.directory])).out.trim();
  const mirror = { endpoint: hubEndpoint(site.server.endpoint, 'hub'), token };
  /** Each client has an empty cache. */
  const client = async (
    program: string,
    args: readonly string[],
    access: { endpoint: string; token?: string } = mirror,
  ) => {
    const home = await mkdtemp(join(folder, 'home-'));
    return await run(program, args, hubEnvironment({ endpoint: access.endpoint, token: access.token, home }));
  };
  const python = async (tool: PythonTool, program: string, access = mirror) => {
    const { code, out, err } = await client(tool.python, ['-c', program], access);
    expect(code, err).toBe(0);
    return out.trim();
  };
  const running = starting.move();
  return { upstream, site, mirror, client, python, [Symbol.asyncDispose]: () => running.disposeAsync() };
}

const publish = `
import huggingface_hub as hub, tokenizers, transformers as t
words = tokenizers.Tokenizer(tokenizers.models.WordLevel({f'w{n}': n for n in range(1000)}, 'w0'))
t.PreTrainedTokenizerFast(tokenizer_object=words, eos_token='w0').push_to_hub('acme/tiny')
config = t.GPT2Config(n_layer=1, n_embd=256, n_head=2, vocab_size=1000, bos_token_id=0, eos_token_id=0)
t.GPT2LMHeadModel(config).push_to_hub('acme/tiny')
card = b'---\\nlicense: mit\\nbase_model: acme/base\\ntags: [tiny]\\n---\\n'
print(hub.upload_file(path_or_fileobj=card, path_in_repo='README.md', repo_id='acme/tiny').oid)`;

const useOffline = (commit: string) => `
import os, huggingface_hub as hub, transformers as t
generator = t.pipeline(model='acme/tiny')
print(generator.task, len(generator('w1', max_new_tokens=2)))
print(*sorted(os.listdir(hub.snapshot_download('acme/tiny'))))
t.AutoModelForCausalLM.from_pretrained('acme/tiny', revision='${commit.slice(0, 7)}')
info = hub.model_info('acme/tiny')
print(info.library_name, info.card_data.license, info.card_data.base_model, 'tiny' in info.tags)
generator.model.push_to_hub('lab/draft')
generator.tokenizer.push_to_hub('lab/draft')
hub.move_repo('lab/draft', 'lab/writer')
hub.update_repo_settings('lab/writer', private=True)
print(t.pipeline(model='lab/writer').task, hub.model_info('lab/writer').private, hub.repo_exists('lab/draft'))`;

const pushDataSet = `
import datasets
datasets.Dataset.from_dict({'text': ['good']}).push_to_hub('team/reviews')
datasets.Dataset.from_dict({'text': ['bad']}).push_to_hub('team/more')
print(datasets.load_dataset('team/reviews')['train'][0]['text'])`;

test('after from_pretrained, pipelines, snapshots and uploads work without the upstream', async ({ skip }) => {
  const [transformers, datasets] = [await need(skip, transformersClient), await need(skip, datasetsClient)];
  await using setup = await startMirror();
  const { upstream, site, python } = setup;
  const commit = await python(transformers, publish, upstream.uploader);
  await python(transformers, "import transformers as t; t.AutoModelForCausalLM.from_pretrained('acme/tiny')");
  const missingFiles = async () =>
    JSON.parse((await runWithText(['hub', 'ls', '--json', '--dir', site.directory])).out).missingFiles;
  await expect.poll(missingFiles, patiently).toBe(0);

  upstream.relay.failure = 'reset';
  expect((await python(transformers, useOffline(commit))).split('\n')).toEqual([
    'text-generation 1',
    expect.stringMatching(/^README.md config.json .*model.safetensors tokenizer.json/),
    'transformers mit acme/base True',
    'text-generation True False',
  ]);
  expect(await python(datasets, pushDataSet)).toBe('good');
  // Only the question before the first repository of a namespace that nobody has declared leaves the store.
  const named = upstream.relay.requests.map(({ path }) => path).filter((path) => /\/(?:lab|team)\//.test(path));
  expect(new Set(named)).toEqual(new Set(['/api/datasets/team/reviews/revision/main']));
});

const uploadGguf = `
import gguf, huggingface_hub as hub, numpy, os
path = os.path.expanduser('~/tiny-Q4_K_M.gguf')
file = gguf.GGUFWriter(path, 'llama')
file.add_context_length(256); file.add_embedding_length(64); file.add_block_count(1); file.add_feed_forward_length(64)
file.add_head_count(2); file.add_layer_norm_rms_eps(1e-5); file.add_tokenizer_model('llama')
file.add_token_list(['<unk>', '<s>', '</s>'] + [f'<0x{n:02X}>' for n in range(256)])
file.add_token_types([2, 3, 3] + [6] * 256)
shapes = {'token_embd': (259, 64), 'output_norm': 64, 'blk.0.attn_norm': 64, 'blk.0.ffn_norm': 64}
for name in 'attn_q attn_k attn_v attn_output ffn_gate ffn_up ffn_down'.split(): shapes[f'blk.0.{name}'] = (64, 64)
for name, shape in shapes.items(): file.add_tensor(f'{name}.weight', numpy.full(shape, 0.01, numpy.float32))
file.write_header_to_file(); file.write_kv_data_to_file(); file.write_tensors_to_file(); file.close()
hub.create_repo('team/tiny', private=True)
hub.upload_file(path_or_fileobj=path, path_in_repo=os.path.basename(path), repo_id='team/tiny')`;

test('llama.cpp loads a private GGUF file', async ({ skip }) => {
  const gguf = await need(skip, kernelsClient);
  const { bin } = await need(skip, () => programsOf('llama.cpp', ['llama.cpp=*=cpu*']));
  await using setup = await startMirror();
  await setup.python(gguf, uploadGguf);
  const load = (access: { endpoint: string }) =>
    setup.client(join(bin, 'llama-completion'), ['-hf', 'team/tiny', '-p', 'a', '-n', '2'], access);
  const { code, err } = await load(setup.mirror);
  expect(code, err).toBe(0);
  expect((await load({ endpoint: setup.mirror.endpoint })).code).not.toBe(0);
  expect(setup.upstream.relay.requests).toEqual([]);
});

test('get_kernel loads a version of a kernel, also without the upstream', async ({ skip }) => {
  const kernels = await need(skip, kernelsClient);
  await using setup = await startMirror();
  const metadata = {
    id: 'fast_1',
    name: 'fast',
    version: 1,
    license: 'MIT',
    'python-depends': [],
    backend: { type: 'cpu' },
  };
  const files = {
    'build/torch-cpu/__init__.py': 'answer = 42',
    'build/torch-cpu/metadata.json': JSON.stringify(metadata),
  };
  await setup.upstream.add('kernels/makers/fast@v1', files);
  setup.upstream.relay.publishers.add('makers');
  const load = () =>
    setup.python(kernels, "import kernels; print(kernels.get_kernel('makers/fast', version=1).answer)");
  expect(await load()).toBe('42');
  setup.upstream.relay.failure = 'reset';
  expect(await load()).toBe('42');
});
