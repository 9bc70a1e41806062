/** A store in its own process, with a client for each of its interfaces. */
import { hash, randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import type { Page } from 'playwright-core';
import { buildConsole } from '../../console/build.ts';
import { mapBounded } from '../../src/base/async/promises.ts';
import { type AdminClient, connectAdmin } from '../../src/clients/admin/client.ts';
import { consolePaths } from '../../src/contracts/admin/console-contract.ts';
import { launchChromium } from '../../test/api/console/browser.ts';
import { awsEnvironment, pythonTool, run } from '../../test/api/s3/stock-clients/python-tool.ts';
import { pythonProject } from '../../test/clients/python/wheel.ts';
import { Uploader } from '../../test/features/hub/uploader.ts';
import { S3Client, S3Refusal } from '../../test/support/client.ts';
import { launchDev, type Ready, whenReady } from '../../test/support/dev-process.ts';
import { root } from '../../tools/process.ts';
import { usageOf } from '../process-usage.ts';
import { names } from './case.ts';

export const oneCopy = '--volumes 1 --replicas 1';

const requestsAtOnce = 16;
const maxWaitMs = 40_000;

/** `await using` stops everything that the store has started. */
export class Store implements AsyncDisposable {
  /** Commands run in this folder. It has the data directory, and the files that the cases make. */
  readonly folder: string;
  readonly ready: Ready;
  readonly client: S3Client;
  readonly admin: AdminClient;
  /** The Hub API of the bucket `hub`. */
  readonly hub: Uploader;
  readonly stack: AsyncDisposableStack;
  #other: Store | undefined;
  #page: Promise<Page> | undefined;
  #python: ReturnType<typeof pythonTool> | undefined;

  private constructor(folder: string, ready: Ready, stack: AsyncDisposableStack) {
    this.folder = folder;
    this.ready = ready;
    this.stack = stack;
    this.client = stack.use(new S3Client(ready));
    this.admin = connectAdmin(join(folder, 'data'));
    this.hub = new Uploader(`${ready.endpoint}/_hf/hub`, ready);
  }

  static async start(folder: string, flags: string): Promise<Store> {
    await mkdir(folder, { recursive: true });
    const stack = new AsyncDisposableStack();
    const { ready } = stack.use(await whenReady(launchDev(join(folder, 'data'), wordsOf(flags))));
    return new Store(folder, ready, stack);
  }

  /** Starts the store that `other` then returns. */
  async startOther(flags = ''): Promise<Store> {
    this.#other = this.stack.use(await Store.start(join(this.folder, 'other'), `${oneCopy} ${flags}`));
    return this.#other;
  }

  get other(): Store {
    if (this.#other === undefined) throw new Error('the second store has not started');
    return this.#other;
  }

  /** The CPU time of the servers so far. */
  async cpuSeconds(): Promise<number> {
    return (await usageOf(this.ready.pid)).cpuSeconds + ((await this.#other?.cpuSeconds()) ?? 0);
  }

  /** Resolves with the body of a successful reply. The query must be sorted and encoded. */
  async send(method: string, target: string, body?: string, more: Record<string, string> = {}): Promise<string> {
    const headers = Object.entries({ ...more, ...(body && { 'content-md5': hash('md5', body, 'base64') }) });
    const ask = { method, target, headers, ...(body !== undefined && { body: Buffer.from(body) }) };
    const answer = await this.client.ask(ask);
    if (answer.status >= 300 || answer.body.includes('<Error>')) throw new S3Refusal(ask, answer);
    return answer.body.toString();
  }

  /** Creates a bucket with objects of 1 KiB in the folder `files/`. */
  async fill(bucket: string, count: number): Promise<void> {
    await this.client.createBucket(bucket);
    await each(count, (name) => this.client.put(bucket, `files/${name}`, randomBytes(1024)));
  }

  async write(path: string, content: string | Uint8Array): Promise<void> {
    await mkdir(join(this.folder, path, '..'), { recursive: true });
    await writeFile(join(this.folder, path), content, { mode: 0o600 });
  }

  /** Runs a program in the folder, with the settings that lead every client to this store. Rejects if it fails. */
  async run(program: string, args: readonly string[], more: NodeJS.ProcessEnv = {}): Promise<string> {
    const { endpoint, token } = this.hub;
    const env = { ...awsEnvironment(this.ready), HOME: this.folder, HF_ENDPOINT: endpoint, HF_TOKEN: token, ...more };
    const { code, out, err } = await run('env', ['--chdir', this.folder, program, ...args], env);
    if (code !== 0) throw new Error(`${program} ended with ${code}: ${(out + err).slice(-1000)}`);
    return out;
  }

  copyset(line: string): Promise<string> {
    const args = [`${root}bin/copyset.mjs`, ...wordsOf(line)];
    return this.run(process.execPath, args, { COPYSET_DIR: join(this.folder, 'data') });
  }

  /** The first call installs botocore if necessary. */
  async python(code: string): Promise<string> {
    this.#python ??= pythonTool('botocore');
    const tool = await this.#python;
    if ('missing' in tool) throw new Error(tool.missing);
    return await this.run(tool.python, ['-c', code], { PYTHONPATH: join(pythonProject, 'src') });
  }

  /** The first call starts the browser, and signs in. */
  console(): Promise<Page> {
    this.#page ??= this.#openConsole();
    return this.#page;
  }

  async #openConsole(): Promise<Page> {
    await buildConsole();
    const browser = this.stack.use(await launchChromium());
    const origin = (await this.admin.status()).admin as string;
    const context = await browser.newContext({ baseURL: origin, reducedMotion: 'reduce' });
    context.setDefaultTimeout(maxWaitMs / 2);
    const { accessKeyId, secretAccessKey } = this.ready;
    const headers = { origin, 'sec-fetch-site': 'same-origin' };
    const data = { accessKeyId, secretAccessKey };
    await context.request.post(consolePaths.session, { data, headers, failOnStatusCode: true });
    const page = await context.newPage();
    await page.goto('/');
    await page.goto('about:blank');
    return page;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stack.disposeAsync();
  }
}

function wordsOf(line: string): string[] {
  return line.split(' ').filter((word) => word !== '');
}

/** Works on so many names, 16 at a time. */
export function each<T>(count: number, work: (name: string, at: number) => Promise<T>): Promise<T[]> {
  return mapBounded(names(count), requestsAtOnce, work);
}

/** Waits for the end of background work. */
export async function until(isDone: () => Promise<boolean> | boolean): Promise<void> {
  for (const endMs = performance.now() + maxWaitMs; !(await isDone()); await wait(100))
    if (performance.now() > endMs) throw new Error(`the work has not ended within ${maxWaitMs / 1000} s`);
}
