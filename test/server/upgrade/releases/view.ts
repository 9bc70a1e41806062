/**
 * A view is all that clients can see of a store. It keeps each question with its answer, so a later program is asked
 * exactly what the release was asked.
 */
import { createHash } from 'node:crypto';
import { findText, type S3Answer } from '../../../support/client.ts';
import { type Deployment, type Member, rootKey } from './deployment.ts';
import { customerFields, type Kept, masterKeyOf, repo } from './fill.ts';
import type { Ability } from './releases.ts';
import { ask, type Fields } from './requests.ts';

/** `as` names a key of `Kept`, or is `stranger` or `hub`. By default, the root key signs. */
type Request = { readonly line: string; readonly as?: string; readonly fields?: Fields };
type Question = Request | { readonly command: readonly string[] };
/** Each value of an answer under its path, such as `header.etag` or `ListBucketResult.Contents.2.Key`. */
type Answer = Readonly<Record<string, string>>;
export type View = readonly { readonly question: Question; readonly answer: Answer }[];

/** These headers describe the exchange, and not what is stored. */
const passingHeaders =
  /^(date|connection|keep-alive|server|transfer-encoding|x-amz-request-id|x-amz-id-2|x-request-id)$/;

export function titleOf(question: Question): string {
  if ('command' in question) return `copyset ${question.command.join(' ')}`;
  return `${question.line}${question.fields?.range === undefined ? '' : ' (range)'} as ${question.as ?? 'root'}`;
}

function flatten(value: unknown, path: string): [string, string][] {
  if (typeof value !== 'object' || value === null) return [[path, String(value)]];
  return Object.entries(value).flatMap(([name, each]) => flatten(each, `${path}.${name}`));
}

/** An element that is repeated has its position in the path from the second one on. */
function flattenXml(xml: string): [string, string][] {
  const [leaves, path, seen]: [[string, string][], string[], Map<string, number>] = [[], [], new Map()];
  for (const [, closes, name = '', rest = '', text = ''] of xml.matchAll(/<(\/?)(\w+)([^<>]*)>([^<]*)/g)) {
    if (closes === '') {
      const place = [...path, name].join('.');
      const count = (seen.get(place) ?? 0) + 1;
      seen.set(place, count);
      path.push(count === 1 ? name : `${name}.${count}`);
      if (text.trim() !== '') leaves.push([path.join('.'), text.replaceAll(/&quot;|&#34;/g, '"')]);
    }
    if (closes !== '' || rest.endsWith('/')) path.pop();
  }
  return leaves;
}

function summarize({ status, headers, body }: S3Answer): Answer {
  const text = body.toString('utf8', 0, 1_000_000);
  if (status >= 400) return { status: String(status), code: findText(text, 'Code') ?? '' };
  const type = headers['content-type'] ?? '';
  const isDocument = body.byteLength > 0 && headers['accept-ranges'] === undefined && /xml|json/.test(type);
  const kept = Object.entries(headers).filter(
    ([name]) => !passingHeaders.test(name) && !(isDocument && name === 'content-length'),
  );
  const parse = () => (type.includes('xml') ? flattenXml(text) : flatten(JSON.parse(text), 'json'));
  const content = isDocument ? parse() : [['body', createHash('sha256').update(body).digest('hex').slice(0, 16)]];
  return Object.fromEntries([['status', String(status)], ...flatten(Object.fromEntries(kept), 'header'), ...content]);
}

/** Asks one member of a deployment. */
export class Viewer {
  readonly #all: Deployment;
  readonly #member: Member;
  readonly #kept: Kept;
  readonly view: { question: Question; answer: Answer }[] = [];

  constructor(all: Deployment, member: Member, kept: Kept) {
    this.#all = all;
    this.#member = member;
    this.#kept = kept;
  }

  /** Adds the question and its answer to the view. */
  async look(question: Question): Promise<Answer> {
    const answer = 'command' in question ? await this.#run(question.command) : summarize(await this.#send(question));
    this.view.push({ question, answer });
    return answer;
  }

  async #run(command: readonly string[]): Promise<Answer> {
    const { code, out } = await this.#all.attempt(this.#member, ...command);
    const lines = out.split('\n').flatMap((line): unknown[] => (line === '' ? [] : [JSON.parse(line)]));
    return Object.fromEntries([['code', String(code)], ...flatten(lines, 'line')]);
  }

  async #send({ line, as = 'root', fields = {} }: Request): Promise<S3Answer> {
    const key = this.#kept.keys[as];
    using client = this.#all.client(this.#member, key ?? rootKey);
    const [method = '', target = ''] = line.split(' ');
    const body = method === 'PUT' ? Buffer.from('probe') : undefined;
    if (as === 'stranger' || as === 'hub') {
      const ofHub = target.startsWith('/_hf/samples/') ? this.#kept.samplesToken : this.#kept.hubToken;
      const token = as === 'hub' ? { authorization: `Bearer ${ofHub}` } : {};
      const headers = Object.entries({ ...fields, ...token });
      return await client.ask({ method, target, headers, isUnsigned: true, ...(body && { body }) });
    }
    const session = key?.sessionToken === undefined ? {} : { 'x-amz-security-token': key.sessionToken };
    return await ask(client, line, body, { ...fields, ...session });
  }
}

/** Returns the values of a field in all entries of a listing, with the path of each entry. */
function entriesOf(answer: Answer, field: string): [entry: string, value: string][] {
  const ending = `.${field}`;
  return Object.entries(answer).flatMap(([path, value]) =>
    path.endsWith(ending) ? [[path.slice(0, -ending.length), value] as [string, string]] : [],
  );
}

const encode = (key: string) => key.split('/').map(encodeURIComponent).join('/');

async function lookAtObject(viewer: Viewer, all: Deployment, path: string, version: string): Promise<void> {
  const secret = path === '/secret/customer' ? customerFields : {};
  const look = (method: string, query: string, fields: Fields = {}) =>
    viewer.look({ line: `${method} ${path}?${query}versionId=${version}`, fields });
  const reading = { ...secret, 'x-amz-checksum-mode': 'ENABLED' };
  const head = await look('HEAD', '', reading);
  if (head.status !== '200') return;
  await look('GET', '', reading);
  await look('GET', '', { ...secret, range: 'bytes=-7' });
  const attributes = 'ETag,Checksum,ObjectParts,StorageClass,ObjectSize';
  await look('GET', 'attributes=&', { ...secret, 'x-amz-object-attributes': attributes });
  const first = await look('GET', 'partNumber=1&', reading);
  const parts = Number(first['header.x-amz-mp-parts-count'] ?? 0);
  for (let part = 2; part <= parts + 1; part++) await look('GET', `partNumber=${part}&`, reading);
  const locking = all.has('objectLock') && path.startsWith('/locked/') ? ['retention', 'legal-hold'] : [];
  for (const name of ['tagging', 'acl', ...locking]) await look('GET', `${name}=&`);
}

const bucketSettings: readonly (readonly [string, Ability?])[] = [
  ['versioning'],
  ['tagging'],
  ['cors'],
  ['policy'],
  ['acl'],
  ['ownershipControls', 'acls'],
  ['publicAccessBlock', 'acls'],
  ['lifecycle', 'lifecycle'],
  ['object-lock', 'objectLock'],
  ['encryption', 'encryption'],
  ['notification', 'events'],
];

async function lookAtBucket(viewer: Viewer, all: Deployment, bucket: string): Promise<void> {
  const get = (rest: string) => viewer.look({ line: `GET /${bucket}${rest}` });
  for (const [name, ability] of bucketSettings) if (ability === undefined || all.has(ability)) await get(`?${name}=`);
  await get('?list-type=2');
  await get('?delimiter=%2F');
  const versions = await get('?versions=');
  for (const [entry, key] of entriesOf(versions, 'Key'))
    await lookAtObject(viewer, all, `/${bucket}/${encode(key)}`, versions[`${entry}.VersionId`] ?? '');
  const uploads = await get('?uploads=');
  for (const [entry, key] of entriesOf(uploads, 'Key')) await get(`/${key}?uploadId=${uploads[`${entry}.UploadId`]}`);
}

/** None of these changes anything: the writes have a condition that fails, and the deleted key does not exist. */
async function lookAtAccess(viewer: Viewer, as: string): Promise<void> {
  const files = ['/plain/small', '/plain/public/file', '/plain/twice/file', '/versions/null-first'];
  for (const path of ['/plain', '/shared', '/shared/open', '/shared/closed', ...files])
    await viewer.look({ line: `GET ${path}`, as });
  for (const path of files) await viewer.look({ line: `PUT ${path}`, as, fields: { 'if-none-match': '*' } });
  await viewer.look({ line: 'DELETE /plain/twice/absent', as });
}

async function lookAtHub(viewer: Viewer): Promise<void> {
  const api = ['', '/refs', '/commits/main', '/tree/main', '/tree/first'].map((rest) => `api/models/${repo}${rest}`);
  const files = ['main/config.json', 'first/config.json', 'main/model.safetensors'];
  for (const path of ['api/models', ...api, ...files.map((file) => `${repo}/resolve/${file}`)])
    await viewer.look({ line: `GET /_hf/hub/${path}`, as: 'hub' });
}

async function lookAtDataSets(viewer: Viewer): Promise<void> {
  for (const path of [`api/models/${repo}/tree/main`, `${repo}/resolve/main/many/7`, `${repo}/resolve/main/later`])
    await viewer.look({ line: `GET /_hf/samples/${path}`, as: 'hub' });
  await viewer.look({ line: 'DELETE /frozen/public/file' });
  await viewer.look({ command: ['checkpoint', 'ls', 's3://runs/trained/'] });
}

/** Asks a server everything that its release can answer. */
export async function takeView(all: Deployment, member: Member, kept: Kept): Promise<View> {
  const viewer = new Viewer(all, member, kept);
  const buckets = entriesOf(await viewer.look({ line: 'GET /' }), 'Name').map(([, name]) => name);
  // That bucket has too many objects to look at each.
  for (const bucket of buckets) if (bucket !== 'samples') await lookAtBucket(viewer, all, bucket);
  for (const as of ['stranger', ...Object.keys(kept.keys)]) await lookAtAccess(viewer, as);
  const fields = { origin: 'https://example.com', 'access-control-request-method': 'GET' };
  await viewer.look({ line: 'OPTIONS /plain/small', as: 'stranger', fields });
  if (buckets.includes('hub')) await lookAtHub(viewer);
  if (buckets.includes('samples')) await lookAtDataSets(viewer);
  const commands = [
    ['bucket', 'ls'],
    all.has('keys') && ['key', 'ls'],
    all.has('roles') && ['role', 'ls'],
    all.has('targets') && ['target', 'ls'],
    all.has('encryption') && ['encryption', 'ls', ...masterKeyOf(all)],
    buckets.includes('runs') && ['checkpoint', 'rule', 's3://runs'],
  ];
  for (const command of commands) if (command !== false) await viewer.look({ command });
  return viewer.view;
}

/** Asks the questions of a view again. */
export async function repeatView(all: Deployment, member: Member, kept: Kept, view: View): Promise<View> {
  const viewer = new Viewer(all, member, kept);
  for (const { question } of view) await viewer.look(question);
  return viewer.view;
}
