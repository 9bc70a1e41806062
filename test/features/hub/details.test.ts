/** What the description of an own repository says about its contents. mirror.test.ts covers those of a mirror. */
import { afterAll, expect, test } from 'vitest';
import { revisionPrefix } from '../../../src/contracts/hub/layout.ts';
import { allow, hubRequests, model, publicPolicy } from './read-requests.ts';
import { lines, startWithModel } from './uploader.ts';

const hub = await startWithModel();
afterAll(() => hub[Symbol.asyncDispose]());

async function describeWith(card: string, config = '{}') {
  await hub.commit([lines.file('README.md', `---\n${card}\n---\n# Model\n---\n`), lines.file('config.json', config)]);
  const { status, body } = await hub.send('GET', '/api/models/team/model');
  expect(status).toBe(200);
  return body;
}

test('a card gives the task, the library, the tags, the license and the base model', async () => {
  const card = 'pipeline_tag: fill-mask\nlibrary_name: timm\nlicense: mit\nbase_model:\n- acme/base\ntags: [small]';
  expect(await describeWith(card)).toMatchObject({
    pipeline_tag: 'fill-mask',
    library_name: 'timm',
    tags: ['timm', 'fill-mask', 'small', 'license:mit', 'base_model:acme/base'],
    cardData: { license: 'mit', base_model: ['acme/base'] },
  });
});

test('without a task in the card, the class of the model decides', async () => {
  const config = JSON.stringify({ model_type: 'gpt2', architectures: ['GPT2LMHeadModel'] });
  const expected = { pipeline_tag: 'text-generation', library_name: 'transformers' };
  expect(await describeWith('tags: []', config)).toMatchObject(expected);
});

test.for([
  ['Wav2Vec2ForSequenceClassification', 'audio-classification'],
  ['BertForSequenceClassification', 'text-classification'],
  ['BertModel', 'feature-extraction'],
  ['XLMRobertaModel', 'feature-extraction'],
  ['SegformerForSemanticSegmentation', 'image-segmentation'],
])('the task of %s is %s', async ([name, task]) => {
  const config = JSON.stringify({ model_type: 'any', architectures: [name] });
  expect(await describeWith('tags: []', config)).toMatchObject({ pipeline_tag: task });
});

test('a configuration may have the numbers that only Python writes into JSON', async () => {
  const config = '{"model_type": "mamba2", "architectures": ["Mamba2ForCausalLM"], "limit": [NaN, Infinity]}';
  expect(await describeWith('tags: []', config)).toMatchObject({ pipeline_tag: 'text-generation' });
});

test.for([
  ['self: 1', []],
  ['ignore_metadata_errors: true', []],
  ['model-index: [{results: [{source: {name: internal}}]}]', []],
  ['model-index: [{results: [{source: internal}]}]', []],
  ['model-index: [{results: [{source: {url: here}}, {}]}]', ['model-index']],
] as const)('a field is left out only if the Python client would fail on it (%s)', async ([field, kept]) => {
  const { cardData } = (await describeWith(`license: mit\n${field}`)) as { cardData?: object };
  expect(Object.keys(cardData ?? {})).toEqual(['license', ...kept]);
});

test('a long field of a card does not hide the others', async () => {
  const described = await describeWith(`model-index:\n${'- name: result\n'.repeat(20_000)}pipeline_tag: fill-mask`);
  expect(described).toMatchObject({ cardData: { pipeline_tag: 'fill-mask' } });
});

test('aliases in a card are not expanded', async () => {
  const doubling = Array.from({ length: 40 }, (_, at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]`).join('\n');
  expect(await describeWith(`a0: &a0 []\n${doubling}\nlicense: mit`)).toMatchObject({
    cardData: { a40: [], license: 'mit' },
  });
});

test.for(['a: [', '- list', `a: ${'['.repeat(4000)}${']'.repeat(4000)}`])(
  'invalid or hostile card %# is ignored',
  async (card) => expect(await describeWith(card, '[')).not.toHaveProperty('cardData'),
);

test('a card is not shown to a sender who may not read it, and a missing one fails nothing', async () => {
  const { sha } = await describeWith('license: secret');
  await hub.store.changeBucket('bucket', { policy: publicPolicy(allow('s3:GetObject', '*/repository.json')) });
  const { status, text } = await hubRequests(new URL(hub.endpoint).origin)('/api/models/team/model');
  expect([status, text.includes('secret')]).toEqual([200, false]);

  const { commitOid } = (await hub.commit([lines.file('other', sha)])).body;
  await hub.store.delete('bucket', `${revisionPrefix(model, commitOid)}README.md`);
  expect((await hub.send('GET', '/api/models/team/model')).body).toMatchObject({ sha: commitOid, tags: [] });
});
