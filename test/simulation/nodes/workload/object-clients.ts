/** Clients that read and write the same few keys through all nodes, and record what they are told. */
import { concatBytes, equalBytes } from '../../../../src/base/bytes.ts';
import { isCopysetError } from '../../../../src/base/errors.ts';
import { pick } from '../../../../src/base/random.ts';
import { parseCode } from '../../../../src/contracts/storage/erasure-code.ts';
import { multipartEtag } from '../../../../src/store/object/content/etags.ts';
import type { Body, Deletion, ObjectPath, WriteCondition } from '../../../../src/store/object/store.ts';
import { classWithCode } from '../../../../src/store/replica/coded-classes.ts';
import type { Operation } from '../../../store/linearizability/checker.ts';
import { bodyOf, readAll } from '../../../support/bodies.ts';
import { expectExcuse, Killed, Violation } from '../../model/violation.ts';
import { Histories } from '../check/histories.ts';
import type { Machine, Request } from '../site/machine.ts';
import type { Node } from '../site/node.ts';
import type { SimulatedSite } from '../site/site.ts';
import type { World } from '../world.ts';
import { archive, buckets, busyKeys, drawContent, etagOf, largeObject } from './contents.ts';
import { Versions } from './versions.ts';

type Write = {
  readonly path: ObjectPath;
  /** The ETag that the key has afterwards. It is asked for when the write has ended. */
  readonly etag: () => string | undefined;
  readonly onlyIf?: Operation['onlyIf'] | undefined;
  readonly send: Request<Pick<Deletion, 'versionId'>>;
};

const headers = { metadata: {} };
const maxPauseMs = 500;
const finalTimeoutMs = 10_000;

export class ObjectClients {
  readonly #site: SimulatedSite;
  readonly #world: World;
  readonly #histories = new Histories();
  readonly #versions: Versions;
  readonly #contents = new Map<string, Uint8Array>();
  /** The ETag that a client has last seen for each key. */
  readonly #seen = new Map<ObjectPath, string | undefined>();
  #isPrepared = false;

  constructor(site: SimulatedSite) {
    this.#site = site;
    this.#world = site.world;
    this.#versions = new Versions(site);
  }

  /** Creates the buckets and the archive. Call this before any faults. */
  async prepare(): Promise<void> {
    const coded = await this.#prepareCode();
    for (const { name, copies, versioning } of buckets) {
      const request = { set: { copies }, ...(copies === 2 && coded) };
      await this.#site.request(({ store }) => store.createBucket(name, request), finalTimeoutMs);
      if (versioning !== undefined)
        await this.#site.request(({ store }) => store.changeBucket(name, { versioning }), finalTimeoutMs);
    }
    for (const { path, bytes } of this.#archive) await this.#put(path, bytes);
    this.#isPrepared = true;
  }

  /** Creates the site's coded class, if it has one, and the bucket for the large object. */
  async #prepareCode(): Promise<{ classId: number } | undefined> {
    const { code } = this.#site.plan;
    if (code === undefined) return undefined;
    return await this.#site.request(async ({ storage, store }) => {
      const classId = await classWithCode(storage.repair.kv, { code: parseCode(code) });
      await store.createBucket(largeObject.path.bucket, { classId, set: { blockBytes: 2 ** 18 } });
      return { classId };
    }, finalTimeoutMs);
  }

  get #archive(): typeof archive {
    return this.#site.plan.code === undefined ? archive : [...archive, largeObject];
  }

  /** One client. */
  async work(isOver: () => boolean): Promise<void> {
    const { random, clock } = this.#world;
    const anyKey = () => pick(random, busyKeys);
    const steps: readonly (readonly [number, () => Promise<void>])[] = [
      [5, () => this.#put(anyKey(), drawContent(random))],
      [5, () => this.#delete(anyKey())],
      [2, () => this.#copy(anyKey(), anyKey())],
      [1, () => this.#upload(anyKey())],
      [3, () => this.#get(this.#world.chance(0.1) ? pick(random, this.#archive).path : anyKey())],
      [1, () => this.#list(anyKey())],
      [1, () => this.#versions.prune(this.#timeoutMs())],
    ];
    const weighted = steps.flatMap(([weight, step]) => Array.from({ length: weight }, () => step));
    while (!isOver()) {
      await pick(random, weighted)().catch((error: unknown) => expectExcuse(error, 'a request'));
      await clock.sleep(random.float() * maxPauseMs);
    }
  }

  /** Reads everything through every node, which must succeed, and checks all that the clients were told. */
  async verify(): Promise<void> {
    for (const machine of this.#site.machines)
      for (const path of [...busyKeys, ...this.#archive.map((object) => object.path)]) await this.#get(path, machine);
    await this.#versions.prune(finalTimeoutMs);
    this.#histories.check();
  }

  async abortUploads(): Promise<void> {
    const all = { prefix: '', delimiter: '', after: undefined, limit: 1000 };
    await this.#site.request(async ({ store }) => {
      for (const { name: bucket } of buckets)
        for (const { key, id } of (await store.listUploads(bucket, all)).uploads)
          await store.abortUpload({ bucket, key, id });
    }, finalTimeoutMs);
  }

  #put(path: ObjectPath, bytes: Uint8Array): Promise<void> {
    const etag = this.#remember(etagOf(bytes), bytes);
    const { onlyIf, condition } = this.#drawCondition(path);
    const send: Write['send'] = (node, call) =>
      node.store.put(path.bucket, path.key, { body: this.#bodyOf(bytes, node), headers }, { ...call, condition });
    return this.#write('put', { path, etag: () => etag, onlyIf, send });
  }

  #delete(path: ObjectPath): Promise<void> {
    const { onlyIf, condition } = this.#seen.get(path) === undefined ? {} : this.#drawCondition(path);
    const send: Write['send'] = ({ store }, call) => store.delete(path.bucket, path.key, { ...call, condition });
    return this.#write('delete', { path, etag: () => undefined, onlyIf, send });
  }

  /** A copy reads its source, and then writes what it has read. */
  async #copy(from: ObjectPath, to: ObjectPath): Promise<void> {
    if (from === to) return;
    const calledMs = this.#world.nowMs;
    let etag: string | undefined;
    const condition = (source: { readonly etag: string }) => {
      etag = source.etag;
      this.#recordRead(from, etag, calledMs);
    };
    const send: Write['send'] = ({ store }, call) => store.copy({ ...from, condition }, to, call);
    await this.#write('copy', { path: to, etag: () => etag ?? 'nothing was read', send }).catch(undefinedIfMissing);
  }

  /** Each step may go to another node. */
  async #upload(path: ObjectPath): Promise<void> {
    const contents = [drawContent(this.#world.random), drawContent(this.#world.random)];
    const parts = contents.map((bytes, at) => ({ number: at + 1, etag: etagOf(bytes), bytes }));
    const etag = this.#remember(multipartEtag(parts.map((part) => part.etag)), concatBytes(...contents));
    const id = await this.#send(({ store }, call) => store.createUpload(path.bucket, path.key, { ...call, headers }));
    const upload = { ...path, id };
    try {
      for (const { number, bytes } of parts)
        await this.#send((node, call) => node.store.putPart(upload, number, this.#bodyOf(bytes, node), call));
      const send: Write['send'] = ({ store }, call) => store.completeUpload(upload, { parts }, call);
      await this.#write('multipart upload', { path, etag: () => etag, send });
    } catch (error) {
      expectExcuse(error, 'a multipart upload');
      await this.#send(({ store }, call) => store.abortUpload(upload, call)).catch(undefinedIfMissing);
    }
  }

  async #get(path: ObjectPath, through?: Machine): Promise<void> {
    const calledMs = this.#world.nowMs;
    const get: Request<void> = async ({ store, name }, call) => {
      const reader = await store.get(path.bucket, path.key, call).catch(undefinedIfMissing);
      this.#recordRead(path, reader?.info.etag, calledMs);
      const expected = this.#contents.get(reader?.info.etag ?? '') ?? new Uint8Array();
      if (reader !== undefined && !equalBytes(await readAll(reader), expected))
        throw new Violation(`${name} returned wrong bytes for ${path.bucket}/${path.key}`);
    };
    await (through?.request(get, finalTimeoutMs) ?? this.#send(get));
    this.#world.tally.operated('get');
  }

  async #list(path: ObjectPath): Promise<void> {
    const calledMs = this.#world.nowMs;
    const query = { prefix: path.key, delimiter: '', after: '', limit: 1 };
    const { objects } = await this.#send(({ store }, call) => store.list(path.bucket, query, call));
    this.#recordRead(path, objects.find(({ key }) => key === path.key)?.etag, calledMs);
    this.#world.tally.operated('list');
  }

  /** A write that fails with a definite error is not recorded, so the check fails if it takes effect anyway. */
  async #write(name: string, { path, etag, onlyIf, send }: Write): Promise<void> {
    const { tally, nowMs: calledMs } = this.#world;
    const record = (kind: Operation['kind'], returnedMs: number) =>
      this.#histories.record(path, { kind, value: etag(), ...(onlyIf && { onlyIf }), calledMs, returnedMs });
    try {
      this.#versions.acknowledged(path, (await this.#send(send)).versionId);
      record('write', this.#world.nowMs);
      this.#seen.set(path, etag());
      tally.operated(onlyIf === undefined ? name : `conditional ${name}`);
    } catch (error) {
      if (mayHaveHappened(error)) record('write', Number.POSITIVE_INFINITY);
      if (onlyIf === undefined || !isCopysetError(error, 'precondition_failed', 'not_found')) throw error;
      record('refused', this.#world.nowMs);
      tally.operated('refused write');
    }
  }

  #recordRead(path: ObjectPath, etag: string | undefined, calledMs: number): void {
    this.#histories.record(path, { kind: 'read', value: etag, calledMs, returnedMs: this.#world.nowMs });
    this.#seen.set(path, etag);
  }

  #drawCondition(path: ObjectPath): { readonly onlyIf?: Operation['onlyIf']; readonly condition?: WriteCondition } {
    if (!busyKeys.includes(path) || !this.#world.chance(0.3)) return {};
    const value = this.#seen.get(path);
    return { onlyIf: { value }, condition: value === undefined ? { ifNoneMatch: '*' } : { ifMatch: [value] } };
  }

  /** Some clients take a while to finish their body. Its blocks are stored then, but nothing refers to them yet. */
  #bodyOf(bytes: Uint8Array, { process }: Node): Body {
    const body = bodyOf(bytes);
    if (!this.#world.chance(0.1)) return body;
    return { ...body, seal: () => process.sleep(this.#world.duration(20, 1_000)).then(() => body.seal()) };
  }

  #remember(etag: string, bytes: Uint8Array): string {
    this.#contents.set(etag, bytes);
    return etag;
  }

  #send<T>(request: Request<T>): Promise<T> {
    return this.#site.request(request, this.#timeoutMs());
  }

  /** Most clients give up soon. A few wait longer than a lease, as does the one that must store the archive. */
  #timeoutMs(): number {
    return this.#world.chance(0.8) && this.#isPrepared ? 1_000 : 15_000;
  }
}

function mayHaveHappened(error: unknown): boolean {
  return error instanceof Killed || isCopysetError(error, 'kv.unknown_outcome', 'timeout', 'request.aborted', 'closed');
}

/** The buckets of these clients are never deleted, so a missing bucket is an error. */
function undefinedIfMissing(error: unknown): undefined {
  if (!isCopysetError(error, 'not_found') || error.details.what === 'bucket') throw error;
}
