/** The cases about checkpoints and the Hub. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { type Line, lines } from '../../test/features/hub/uploader.ts';
import { command, type Group, hub, names, page, python, s3, table, type Work } from './case.ts';
import { each, type Store } from './store.ts';

export const checkpoints: Group = {
  stages: [
    {
      count: 100,
      unit: 'files in a checkpoint',
      async prepare(store, count) {
        await store.fill('runs', count);
        await each(count, (name) => store.write(`save/${name}`, randomBytes(1024)));
        for (const step of [1, 2]) await each(count, (name) => store.send('PUT', `/runs/wide/${step}/${name}`, name));
      },
      cases: [
        s3('CommitCopysetCheckpoint', (store) => store.send('POST', '/runs?copyset-commit=&prefix=files%2F&step=1')),
        command('checkpoint commit', 's3://runs/wide/1/ --step 1'),
        python('commit', 'copyset.commit("s3://runs/wide/2/", step=2)'),
        python('upload', 'copyset.upload("save", "s3://runs/wide/3/", step=3)'),
        python('wait', 'copyset.wait("s3://runs/wide/3/")'),
        command('wait', 's3://runs/wide/3/'),
      ],
    },
    {
      count: 100,
      unit: 'checkpoints in a run',
      prepare: (store, count) => each(count, (name) => store.send('PUT', `/runs/long/step-${name}/weights`, name)),
      cases: [
        command('checkpoint commit --each', 'step-{step}/ --last-file weights --force s3://runs/long/'),
        command('checkpoint latest', 's3://runs/long/'),
        python('latest', 'assert copyset.latest("s3://runs/long/")'),
        command('checkpoint ls', 's3://runs/long/'),
        s3('ListCopysetCheckpoints', (store) => store.send('GET', '/runs?copyset-checkpoints=&prefix=long%2F')),
        python('checkpoints', 'assert len(copyset.checkpoints("s3://runs/long/")) == count'),
        page('a run', '/objects/runs?prefix=long/', table('Checkpoints')),
        command('checkpoint keep', 's3://runs/long/step-000001/'),
        python('keep', 'copyset.keep("s3://runs/long/step-000002/")'),
        command('checkpoint rule', 's3://runs/long/ --keep 3 --yes'),
      ],
    },
  ],
};

/** A path without a leading slash belongs to the API of the model `team/model`. */
async function call({ hub: client }: Store, method: string, path: string, body?: object): Promise<void> {
  const reply = await client.send(method, path, body);
  assert.equal(reply.status, 200, reply.body.error);
}

async function commit({ hub: client }: Store, changes: readonly Line[]): Promise<void> {
  const reply = await client.commit(changes);
  assert.equal(reply.status, 200, reply.body.error);
}

/** Follows the links to the next pages, and expects at least `count` entries. */
function listing(path: string): Work {
  return async ({ hub: client }, count) => {
    let entries = 0;
    for (let next: string | undefined = path; next !== undefined;) {
      const response = await client.fetch(next);
      entries += ((await response.json()) as unknown[]).length;
      next = response.headers.get('link')?.split(/[<>]/)[1]?.slice(client.endpoint.length);
    }
    assert(entries >= count, `${path} has ${entries} entries`);
  };
}

const createModel = (store: Store, name = 'model') =>
  call(store, 'POST', '/api/repos/create', { organization: 'team', name });

export const hubGroup: Group = {
  stages: [
    {
      count: 100,
      unit: 'files',
      async prepare(store) {
        await store.fill('hub', 0);
        await createModel(store);
        await (await store.startOther(`--hub-upstream ${store.hub.endpoint}`)).fill('hub', 0);
        const allow = {
          Effect: 'Allow',
          Principal: '*',
          Action: 's3:GetObject',
          Resource: 'arn:aws:s3:::hub/models/*',
        };
        await store.send('PUT', '/hub?policy=', JSON.stringify({ Version: '2012-10-17', Statement: [allow] }));
      },
      cases: [
        hub('commit', (store, count) =>
          commit(
            store,
            names(count).map((name) => lines.file(`files/${name}`, name)),
          ),
        ),
        hub('commit of one more file', (store) => commit(store, [lines.file('README.md', '# Model')])),
        hub('preupload', async (store, count) => {
          const files = names(count).map((path) => ({ path, size: 6 }));
          for (let at = 0; at < count; at += 256)
            await call(store, 'POST', 'preupload/main', { files: files.slice(at, at + 256) });
        }),
        hub('revision', (store) => call(store, 'GET', 'revision/main')),
        hub('tree', listing('/api/models/team/model/tree/main?recursive=true')),
        hub('download of each', ({ hub: client }, count) =>
          each(count, async (name) =>
            assert.equal(await (await client.fetch(`/team/model/resolve/main/files/${name}`)).text(), name),
          ),
        ),
        command('hub ls', 'team/model'),
        command('hub path', 'team/model'),
        page('a model', '/models/hub?repository=team/model', table('Files')),
        { via: 'command', feature: '`hub pull`', run: ({ other }) => other.copyset('hub pull team/model') },
        command('hub prune', 'team/model --keep 1 --yes'),
        hub('move', (store) => call(store, 'POST', '/api/repos/move', { fromRepo: 'team/model', toRepo: 'team/old' })),
        command('hub rm', 'team/old --yes'),
      ],
    },
    {
      count: 10,
      unit: 'commits',
      prepare: (store) => createModel(store),
      cases: [
        hub('each adds one file through LFS', async (store, count) => {
          for (const name of names(count)) {
            await store.hub.upload(name);
            await commit(store, [lines.large(name, name)]);
          }
        }),
        hub('list of commits', listing('/api/models/team/model/commits/main')),
        hub('a branch for each', async (store, count) => {
          for (const name of names(count)) await call(store, 'POST', `branch/b${name}`, {});
        }),
        hub('squash', (store) => call(store, 'POST', 'super-squash/main', { message: 'Squash' })),
        hub('delete', (store) => call(store, 'DELETE', '/api/repos/delete', { organization: 'team', name: 'model' })),
      ],
    },
    {
      count: 30,
      unit: 'repositories',
      cases: [
        hub('create each', (store, count) => each(count, (name) => createModel(store, name))),
        hub('search', listing('/api/models')),
        command('hub ls'),
        page('Models', '/models/hub', table('Repositories')),
      ],
    },
  ],
};
