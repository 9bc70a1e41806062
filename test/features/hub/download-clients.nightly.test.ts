/** Downloads with the Python clients, from a server with TLS. */
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, expect, test } from 'vitest';
import { hubEndpoint } from '../../../src/contracts/hub/layout.ts';
import type { PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { proxyNames, RunningProxy, startUpstream, whyNoProxies } from '../../project/deploy/proxy.ts';
import { startTestS3Api, testKey } from '../../support/s3-api.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import {
  datasetsClient,
  describePython,
  hfCommand,
  hubClient,
  hubEnvironment,
  oldHubClient,
  transformersClient,
} from './clients.ts';
import { model, modelFiles, tokenOf } from './read-requests.ts';
import { storeRepository } from './stored-repository.ts';

const folder = await mkdtemp(join(tmpdir(), 'copyset-hub-clients-'));
const api = await startTestS3Api({ tls: testCertificate });
afterAll(async () => {
  await api[Symbol.asyncDispose]();
  await rm(folder, { recursive: true });
});
const { store } = api.storage;
const certificate = join(folder, 'certificate.pem');
await writeFile(certificate, testCertificate.cert);

const header = Buffer.from('{"w":{"dtype":"F32","shape":[2,200],"data_offsets":[0,1600]}}');
const tensors = Buffer.concat([Buffer.from([header.byteLength, 0, 0, 0, 0, 0, 0, 0]), header, Buffer.alloc(1600)]);
const files = { ...modelFiles, 'model.safetensors': tensors };
await storeRepository(store, model, files, (await storeRepository(store, model, { 'config.json': 'old' })).id);

async function environment(endpoint = `https://localhost:${api.server.address.port}`, token = tokenOf(testKey)) {
  const settings = { endpoint: hubEndpoint(endpoint, 'bucket'), token, home: await mkdtemp(join(folder, 'home-')) };
  return { ...hubEnvironment(settings), SSL_CERT_FILE: certificate, REQUESTS_CA_BUNDLE: certificate };
}

async function filesIn(root: string): Promise<Record<string, Buffer>> {
  const entries = await readdir(root, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => !entry.isDirectory()).map((entry) => join(entry.parentPath, entry.name));
  return Object.fromEntries(await Promise.all(paths.map(async (path) => [relative(root, path), await readFile(path)])));
}

/** Refuses all other hosts, and prints their names when the program and its threads have ended. */
const watchHosts = `
import atexit, sys
hosts = set()
def watch(event, arguments):
    if event == 'socket.getaddrinfo' and arguments[0] != 'localhost':
        hosts.add(arguments[0])
        raise OSError('no other host can be reached')
sys.addaudithook(watch)
atexit.register(lambda: print(*sorted(hosts)))
`;

/** Resolves with the other hosts that the program has tried to reach. */
async function runProgram({ python }: PythonTool, program: string, more = {}): Promise<string> {
  return (await output(python, ['-c', watchHosts + program], { ...(await environment()), ...more })).trim();
}

const library = `
import huggingface_hub as hub
from huggingface_hub import errors
api, repo = hub.HfApi(), 'team/model'
assert api.whoami()['name'] == 'root'
assert [each.id for each in api.list_models(search='MOD', author='team')] == [repo]
info = api.model_info(repo, files_metadata=True)
sizes = [(each.size, bool(each.lfs)) for each in info.siblings]
assert sizes[:3] == [(7, False), (0, False), (${tensors.byteLength}, True)]
refs, commits = api.list_repo_refs(repo), api.list_repo_commits(repo)
assert [each.commit_id for each in commits] == [refs.branches[0].target_commit, refs.tags[0].target_commit]
assert api.get_safetensors_metadata(repo).parameter_count == {'F32': 400}
api.auth_check(repo)
assert open(hub.snapshot_download(repo, revision='previous') + '/config.json').read() == 'old'
files = hub.HfFileSystem()
assert files.glob(repo + '/**/*.bin') == [repo + '/sub dir/wé+ights#1.bin']
assert files.isdir(repo + '/sub dir') and files.modified(repo + '/empty').year == 1970
with files.open(repo + '/config.json') as file:
    file.seek(2)
    assert file.read() == b'a":1}'
for expected, arguments in [
    (errors.RepositoryNotFoundError, dict(repo_id='team/none', filename='x')),
    (errors.RevisionNotFoundError, dict(repo_id=repo, filename='x', revision='none')),
    (errors.EntryNotFoundError, dict(repo_id=repo, filename='x')),
]:
    try:
        hub.hf_hub_download(**arguments)
        assert False
    except expected:
        pass
`;

async function expectDownload(tool: PythonTool, env: NodeJS.ProcessEnv): Promise<void> {
  const snapshot = await output(hfCommand(tool), ['download', model.id, '--quiet'], env);
  const inHex = (contents: Record<string, string | Buffer>) =>
    Object.fromEntries(Object.entries(contents).map(([path, content]) => [path, Buffer.from(content).toString('hex')]));
  expect(inHex(await filesIn(snapshot.trim()))).toEqual(inHex(files));
}

for (const [name, find] of Object.entries({ huggingface_hub: hubClient, 'huggingface_hub 0.36': oldHubClient })) {
  await describePython(name, find, (tool) => {
    test('hf download gets every file', async () => expectDownload(tool, await environment()));
    test('the library reads metadata, ranges and errors', async () => expect(await runProgram(tool, library)).toBe(''));
  });
}

await describePython('behind a proxy that ends TLS', hubClient, (tool) => {
  test('hf download follows the links of a large tree through nginx and HAProxy', async () => {
    expect(whyNoProxies()).toBeUndefined();
    await using server = await startUpstream(join(folder, 'upstream'));
    const s3 = new S3({ ...server.ready, region: 'us-east-1', credentials: server.ready, forcePathStyle: true });
    await storeRepository(s3, model, files);
    const many = Object.fromEntries(Array.from({ length: 1001 }, (_, at) => [`a b/${at}`, '']));
    await storeRepository(s3, { ...model, id: 'team/many' }, many);
    const count = "import huggingface_hub as h; print(len(list(h.list_repo_tree('team/many', 'a b'))))";
    for (const name of proxyNames) {
      await using proxy = await RunningProxy.start(name, { folder, servers: [server.ready] });
      const env = await environment(proxy.endpoint, tokenOf(server.ready));
      await expectDownload(tool, env);
      expect(await output(tool.python, ['-c', count], env)).toBe('1001\n');
    }
  });
});

const card = `---
configs:
- config_name: table
  default: true
  data_files: [{split: train, path: "table/*.parquet"}]
- config_name: twice
  data_files: [{split: test, path: "*/0.parquet"}]
---
`;

await describePython('datasets', datasetsClient, (tool) => {
  test('load_dataset reads Parquet and JSON lines, also as a stream and as a card configures them', async () => {
    const table = join(folder, 'table.parquet');
    const write = `
import pyarrow, pyarrow.parquet
pyarrow.parquet.write_table(pyarrow.table({'n': range(5000)}), '${table}', row_group_size=1000)
`;
    await runProgram(tool, write);
    const place = { type: 'datasets', id: 'team/data', isPrivate: true } as const;
    const data = { 'table/0.parquet': await readFile(table), 'more/0.parquet': await readFile(table) };
    await storeRepository(store, place, { 'README.md': card, ...data });
    await storeRepository(store, { ...place, id: 'team/plain' }, { 'data/train-0.jsonl': '{"n":1}\n{"n":2}\n' });
    const load = `
from datasets import load_dataset
for streaming in [True, False]:
    read = lambda *names, split: [row['n'] for row in load_dataset(*names, split=split, streaming=streaming)]
    assert read('team/data', split='train') == list(range(5000))
    assert read('team/data', 'twice', split='test') == 2 * list(range(5000))
    assert read('team/plain', split='train') == [1, 2]
`;
    // docs/operating/hub.md lists these hosts.
    expect(await runProgram(tool, load)).toBe('datasets-server.localhost s3.amazonaws.com');
    expect(await runProgram(tool, load, { HF_UPDATE_DOWNLOAD_COUNTS: '0' })).toBe('datasets-server.localhost');
  });
});

await describePython('transformers', transformersClient, (tool) => {
  // For a model without safetensors, the library would send the token to a conversion service if the hub answered its
  // request for discussions.
  test('from_pretrained loads shards and old weights, and calls no other host', { timeout: 600_000 }, async () => {
    const save = `
import torch, transformers as t
model = t.GPT2Model(t.GPT2Config(n_layer=2, n_embd=32, n_head=2, vocab_size=100))
model.save_pretrained('${folder}/shards', max_shard_size='100KB')
model.config.save_pretrained('${folder}/old')
torch.save(model.state_dict(), '${folder}/old/pytorch_model.bin')
`;
    await runProgram(tool, save);
    for (const name of ['shards', 'old'])
      await storeRepository(store, { ...model, id: `team/${name}` }, await filesIn(join(folder, name)));
    const load = `
import torch, transformers as t
run = lambda name: t.AutoModel.from_pretrained(name)(torch.tensor([[1, 2, 3]])).last_hidden_state
assert all(torch.equal(run(name), run('${folder}/shards')) for name in ['team/shards', 'team/old'])
`;
    expect(await runProgram(tool, load)).toBe('');
  });
});
