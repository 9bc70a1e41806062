/** Sends random changes to a bucket with random settings, and compares every revision with a model. */
import { expect, test } from 'vitest';
import { pick, type Random, seededRandom } from '../../../src/base/random.ts';
import { createBucketWith, randomBucketSettings } from '../../support/bucket-settings.ts';
import { startTestS3Api } from '../../support/s3-api.ts';
import { replayWith, seedsToRun } from '../../support/seeds.ts';
import { sized } from '../../support/size.ts';
import { allow } from './read-requests.ts';
import { cleanUp, type Files, leftoversIn, visibleCommits } from './stored-state.ts';
import { type Line, lines, Uploader } from './uploader.ts';

const paths = ['a', 'a/b', 'a/c/d', 'ab', 'e', 'é f'];
const branchNames = ['main', 'dev', 'feature/x'];

class Model {
  /** In the order of their creation. */
  readonly commits = new Map<string, Files>();
  readonly refs = new Map<string, string>();
  readonly #hub: Uploader;
  readonly #random: Random;

  constructor(hub: Uploader, random: Random, first: string) {
    this.#hub = hub;
    this.#random = random;
    this.commits.set(first, {});
    this.refs.set('main', first);
  }

  async commit(summary: string): Promise<void> {
    const branch = pick(this.#random, ['main', ...branchNames]);
    const head = this.refs.get(branch);
    if (head === undefined) return expect((await this.#hub.commit([], { branch })).status).toBe(404);
    const old = this.commits.get(head) ?? {};
    const files = { ...old };
    const changes: Line[] = [];
    for (let left = this.#random.integer(4); left >= 0; left--) changes.push(...(await this.#change(files)));
    const parentCommit = pick(this.#random, [head, head, head, pick(this.#random, [...this.commits.keys()])]);
    const { status, body } = await this.#hub.commit(changes, { branch, summary, parentCommit });
    const collides = Object.keys(files).some((path) => Object.keys(files).some((each) => each.startsWith(`${path}/`)));
    expect(status, body.error).toBe(parentCommit === head ? (collides ? 400 : 200) : 412);
    if (status !== 200) return;
    if (body.commitOid === head) expect(files).toEqual(old);
    this.commits.set(body.commitOid, files);
    this.refs.set(branch, body.commitOid);
  }

  /** Changes `files`, and returns the lines that say so. */
  async #change(files: Files): Promise<Line[]> {
    const path = pick(this.#random, paths);
    const kind = pick(this.#random, ['small', 'small', 'large', 'large', 'deletedFile', 'deletedFolder'] as const);
    if (kind === 'deletedFile' || kind === 'deletedFolder') {
      const gone = Object.keys(files).filter((each) =>
        kind === 'deletedFile' ? each === path : each.startsWith(`${path}/`),
      );
      for (const each of gone) delete files[each];
      return gone.length > 0 ? [lines[kind](path)] : [];
    }
    const content = pick(this.#random, ['x', 'y', 'z']).repeat(kind === 'large' ? 9000 : this.#random.integer(3));
    files[path] = content;
    if (kind === 'large') await this.#hub.upload(content);
    return [kind === 'large' ? lines.large(path, content) : lines.file(path, content)];
  }

  async changeRef(): Promise<void> {
    const name = pick(this.#random, ['dev', 'feature/x', 'v1', 'v2']);
    const path = `${branchNames.includes(name) ? 'branch' : 'tag'}/${encodeURIComponent(name)}`;
    if (this.refs.delete(name)) return expect((await this.#hub.send('DELETE', path)).status).toBe(200);
    const startingPoint = pick(this.#random, [...this.refs.keys(), ...this.commits.keys()]);
    const reply = await (branchNames.includes(name)
      ? this.#hub.send('POST', path, { startingPoint })
      : this.#hub.send('POST', `tag/${encodeURIComponent(startingPoint)}`, { tag: name }));
    expect(reply.status).toBe(200);
    this.refs.set(name, this.refs.get(startingPoint) ?? startingPoint);
  }

  async prune(): Promise<void> {
    const keep = 1 + this.#random.integer(3);
    expect((await this.#hub.send('POST', 'prune', { keep })).status).toBe(200);
    const named = new Set(this.refs.values());
    for (const id of [...this.commits.keys()].slice(0, -keep)) if (!named.has(id)) this.commits.delete(id);
  }
}

test.each(seedsToRun(1, sized({ sample: 3, full: 60 })))(
  'commits, branches and tags match a model, seed %i',
  async (seed) => {
    const random = seededRandom(seed);
    await using api = await startTestS3Api();
    const { store } = api.storage;
    await store.deleteBucket('bucket');
    await createBucketWith(api.storage, 'bucket', randomBucketSettings(random));
    const versioning = pick(random, [undefined, 'enabled', 'suspended'] as const);
    if (versioning !== undefined) await store.changeBucket('bucket', { versioning });
    const narrow = ['s3:GetObject', 's3:PutObject', 's3:DeleteObject'].map((each) =>
      allow(each, 'models/team/model/*'),
    );
    const hub = Uploader.of(api, random.integer(2) === 0 ? undefined : await api.createKey('narrow', narrow));
    await hub.create();
    const model = new Model(hub, random, (await hub.read())?.commit ?? '');
    const replay = replayWith(seed, 'test/features/hub/random-changes.test.ts');
    for (let step = 0; step < 25; step++) {
      const action = pick(random, ['commit', 'commit', 'commit', 'commit', 'changeRef', 'changeRef', 'prune'] as const);
      await model[action](`Step ${step}`);
      if (random.integer(5) === 0) await cleanUp(store);
      expect((await visibleCommits(store)).commits, replay).toEqual(model.commits);
      const [name, commit] = pick(random, [...model.refs]);
      expect(await hub.read(name), replay).toEqual({ commit, files: model.commits.get(commit) });
    }
    await cleanUp(store);
    expect(await leftoversIn(store), replay).toEqual([]);
    expect([(await hub.remove()).status, await api.keys()], replay).toEqual([200, []]);
  },
);
