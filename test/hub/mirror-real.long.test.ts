/** Mirrors a real model from huggingface.co for the real clients. It downloads 353 MB. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { hubEndpoint } from '../../src/hub-format/layout.ts';
import { makeToken } from '../../src/hub-format/tokens.ts';
import { isFullRun } from '../../tools/long-share.ts';
import { type PythonTool, run } from '../clients/python-tool.ts';
import { TestSite } from '../support/joined-sites.ts';
import { hubClient, hubEnvironment, transformersClient } from './clients.ts';
import { UpstreamRelay } from './upstream-relay.ts';

const upstream = 'https://huggingface.co';
const model = 'distilbert/distilgpt2';
const files = 'config.json generation_config.json merges.txt model.safetensors tokenizer.json tokenizer_config.json vocab.json'.split(' ');

const download = `
import hashlib, huggingface_hub as hub
files = ${JSON.stringify(files)}
folder = hub.snapshot_download('${model}', allow_patterns=files)
print([hashlib.file_digest(open(f'{folder}/{name}', 'rb'), 'sha256').hexdigest() for name in files])
`;

const generate = `
import hashlib, torch, transformers as t
tokenizer = t.AutoTokenizer.from_pretrained('${model}')
model = t.AutoModelForCausalLM.from_pretrained('${model}')
prompt = tokenizer('A replicated store', return_tensors='pt')
print(hashlib.sha256(repr(model(**prompt).logits[0, -1].tolist()).encode()).hexdigest())
print(tokenizer.decode(model.generate(**prompt, max_new_tokens=10, do_sample=False)[0]))
`;

test('eight clients cause one fetch of each file, and the model loads without the upstream', async ({ skip }) => {
  if (!isFullRun) return skip('only in a full run');
  const probe = await fetch(`${upstream}/api/models/${model}`).catch(() => undefined);
  if (probe?.ok !== true) return skip(`${upstream} cannot be reached`);
  const [hub, transformers] = [await hubClient(), await transformersClient()];
  if ('missing' in hub) return skip(hub.missing);
  if ('missing' in transformers) return skip(transformers.missing);
  const folder = await mkdtemp(join(tmpdir(), 'copyset-mirror-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  await using site = await TestSite.start('mirror', { hubUpstream: upstream, threads: process.platform === 'linux' ? 2 : 0 });
  await site.client().createBucket({ Bucket: 'hub' });
  const runPython = async ({ python }: PythonTool, program: string, home: string, more: NodeJS.ProcessEnv = {}) => {
    const { endpoint, credentials } = site.server;
    const token = makeToken(credentials, credentials.secretAccessKey, 'hub');
    const environment = hubEnvironment({ endpoint: hubEndpoint(endpoint, 'hub'), token, home: join(folder, home) });
    const { code, out, err } = await run(python, ['-c', program], { ...environment, ...more });
    expect(code, err).toBe(0);
    return out;
  };

  const hashes = await Promise.all(Array.from({ length: 8 }, (_, at) => runPython(hub, download, `client-${at}`)));
  expect(new Set(hashes).size).toBe(1);
  const { Contents = [] } = await site.client().listObjectsV2({ Bucket: 'hub', Prefix: `models/${model}/` });
  const stored = Contents.filter(({ Key = '' }) => !Key.includes('/.hub/'));
  expect(stored.map(({ Key = '' }) => Key.split('/').at(-1))).toEqual(files);
  const metrics = await (await fetch(`${(await site.admin.status()).metrics}/metrics`)).text();
  const bytes = stored.reduce((sum, { Size = 0 }) => sum + Size, 0);
  expect(metrics).toContain(`copyset_hub_fetched_bytes_total ${bytes}\n`);
  const expected = await runPython(transformers, generate, 'client-0', { HF_HUB_OFFLINE: '1' });

  using unreachable = await UpstreamRelay.start(upstream);
  unreachable.failure = 'hang';
  await site.stop();
  await site.start({ hubUpstream: unreachable.url });
  expect(await runPython(transformers, generate, 'empty')).toBe(expected);
  expect(unreachable.requests).not.toEqual([]);
  console.log(metrics.match(/^copyset_hub_.*/gm), expected);
}, 1_800_000);
