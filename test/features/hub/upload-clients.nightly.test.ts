/** Uploads with the real clients and their default settings. */
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as js from '@huggingface/hub';
import { afterAll, expect, test } from 'vitest';
import { MiB } from '../../../src/base/units.ts';
import type { PythonTool } from '../../api/s3/stock-clients/python-tool.ts';
import { output } from '../../api/s3/stock-clients/support/presence.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { datasetsClient, describePython, hubClient, hubEnvironment, oldHubClient } from './clients.ts';
import { Uploader } from './uploader.ts';

const root = await mkdtemp(join(tmpdir(), 'copyset-hub-uploads-'));
afterAll(() => rm(root, { recursive: true }));

/** Runs the program in an empty folder, against a new server. Resolves with the operations that it has used. */
async function runProgram({ python }: PythonTool, program: string, more = {}): Promise<Set<string | undefined>> {
  await using api = await startTestS3Api();
  const { endpoint, token } = Uploader.of(api);
  const home = await mkdtemp(join(root, 'home-'));
  const start = `import os\nos.chdir(${JSON.stringify(home)})\n`;
  await output(python, ['-c', start + program], { ...hubEnvironment({ endpoint, token, home }), ...more });
  expect((await api.keys()).filter((key) => key.includes('/.hub/incoming/'))).toEqual([]);
  return new Set(api.records.map(({ operation }) => operation));
}

const helpers = `
import pathlib, subprocess, sys
import huggingface_hub as hub
api = hub.HfApi()
def write(files):
    for path, content in files.items():
        pathlib.Path('folder', path).parent.mkdir(parents=True, exist_ok=True)
        pathlib.Path('folder', path).write_bytes(content)
def read(repo, **more):
    root = pathlib.Path(hub.snapshot_download(repo, **more))
    return {str(each.relative_to(root)): each.read_bytes() for each in root.rglob('*') if each.is_file()}
def refused(call):
    try:
        call()
    except hub.errors.HfHubHTTPError as error:
        return str(error)
files = {'README.md': b'# Model', '.gitignore': b'*.log', 'empty': b'', 'a b/é.bin': bytes(1) + os.urandom(999)}
write({**files, 'ignored.log': b'x'})
`;

const library = `${helpers}
repo = api.create_repo('model', private=True).repo_id
assert repo == 'root/model' == api.create_repo('model', exist_ok=True).repo_id
first = api.upload_folder(repo_id=repo, folder_path='folder').oid
assert api.upload_folder(repo_id=repo, folder_path='folder').oid == first
assert read(repo) == files and api.model_info(repo).private
api.create_tag(repo, tag='v1')
api.create_branch(repo, branch='feature/x', revision='v1')
changes = [hub.CommitOperationCopy('a b/é.bin', 'copy'), hub.CommitOperationDelete('a b/')]
api.create_commit(repo, changes, commit_message='Move', revision='feature/x', parent_commit=first)
assert read(repo, revision='feature/x')['copy'] == files['a b/é.bin'] and read(repo, revision='v1') == files
assert '412' in refused(lambda: api.delete_file('copy', repo, revision='feature/x', parent_commit=first))
assert 'no pull requests' in refused(lambda: api.delete_file('empty', repo, create_pr=True))
api.delete_tag(repo, tag='v1')
api.delete_branch(repo, branch='feature/x')
api.super_squash_history(repo)
assert len(api.list_repo_commits(repo)) == 1 and read(repo) == files
api.delete_repo(repo)
api.delete_repo(repo, missing_ok=True)
assert not api.repo_exists(repo)
`;

const uploadModel = `${helpers}
files['weights'] = os.urandom(17 * 2**20)
write(files)
hf = lambda *arguments: subprocess.run([os.path.dirname(sys.executable) + '/hf', *arguments], check=True)
hf('upload', 'model', 'folder', '--revision', 'dev')
assert read('root/model', revision='dev') == files and api.list_repo_files('root/model') == []
`;

const uploadDataSet = `
write({'weights': bytes(1) + os.urandom(999)})
hf('upload', 'team/data', 'folder', '--repo-type', 'dataset')
hf('upload', 'team/data', 'folder', '--repo-type', 'dataset', '--exclude', 'weights', '--delete', 'weights')
del files['weights']
assert read('team/data', repo_type='dataset') == files
`;

const manyFiles = `${helpers}
files.update({f'data/{n}': bytes(n % 2) + str(n).encode() for n in range(300)})
write(files)
api.create_repo('team/data', repo_type='dataset')
# upload_large_folder, which newer clients lack, does not send the rules of .gitignore.
os.remove('folder/ignored.log')
upload = getattr(api, 'upload_large_folder', api.upload_folder)
upload(repo_id='team/data', folder_path='folder', repo_type='dataset')
assert read('team/data', repo_type='dataset') == files
`;

for (const [name, find] of Object.entries({ huggingface_hub: hubClient, 'huggingface_hub 0.36': oldHubClient })) {
  await describePython(name, find, (tool) => {
    test('the library commits, and changes branches and tags', () => runProgram(tool, library));
    test('hf upload works with default settings', () => runProgram(tool, uploadModel + uploadDataSet));
    test('hf upload works without Xet', async () => {
      expect(await runProgram(tool, uploadModel, { HF_HUB_DISABLE_XET: '1' })).toContain('HubLfsUpload');
    });
    test('a folder with hundreds of files is uploaded', () => runProgram(tool, manyFiles), 300_000);
  });
}

await describePython('datasets', datasetsClient, (tool) => {
  const program = `
from datasets import Dataset, load_dataset
for count in [10, 20]:
    Dataset.from_dict({'n': range(count)}).push_to_hub('team/data', private=True)
    assert list(load_dataset('team/data', split='train')['n']) == list(range(count))
`;
  test('push_to_hub stores a data set that loads again', { timeout: 300_000 }, () =>
    runProgram(tool, program, { HF_UPDATE_DOWNLOAD_COUNTS: '0' }),
  );
});

test('the JavaScript client uploads and deletes', async () => {
  await using api = await startTestS3Api();
  const hub = Uploader.of(api);
  const target = { hubUrl: hub.endpoint, accessToken: hub.token, repo: 'team/model' };
  await js.createRepo(target);
  const contents = { 'config.json': '{}', 'small.bin': '\0', weights: randomBytes(9 * MiB).toString('hex') };
  const files = Object.entries(contents).map(([path, text]) => ({ path, content: new Blob([text]) }));
  await js.createBranch({ ...target, branch: 'dev' });
  const { commit } = (await js.uploadFiles({ ...target, files, branch: 'dev' })) ?? {};
  const read = await hub.read('dev');
  expect([read?.commit, JSON.stringify(read?.files) === JSON.stringify(contents)]).toEqual([commit?.oid, true]);
  await js.deleteFiles({ ...target, paths: ['weights', 'small.bin'], branch: 'dev' });
  expect((await hub.read('dev'))?.files).toEqual({ 'config.json': '{}' });
  await js.deleteRepo(target);
  expect(await api.keys()).toEqual([]);
});
