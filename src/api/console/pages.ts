/** Serves the built files of the console. They are the same for everybody, and need no session. */
import { readFile } from 'node:fs/promises';
import type { ServerResponse } from 'node:http';
import { extname, join } from 'node:path';
import { getMimeType } from 'hono/utils/mime';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { CopysetError } from '../../base/errors.ts';
import type { ConsoleDependencies } from './dependencies.ts';
import type { Visit } from './visit.ts';

/** A file at the top of the directory or in `assets`. The pattern admits no other directory, and no hidden file. */
const filePath = /^\/(assets\/)?\w[\w.-]*\.\w+$/;
const encodings = [
  { name: 'br', suffix: '.br' },
  { name: 'gzip', suffix: '.gz' },
];
const maxCachedFiles = 1_000;

const notBuilt = `The web console is not built. Run this in the directory of Copyset, and reload the page:

    npm install && node console/build.ts
`;

export class Pages {
  readonly #deps: Pick<ConsoleDependencies, 'files' | 'random'>;
  /** The names of assets contain their hash, so they never change. All responses share one copy of each. */
  readonly #assets = new BoundedMap<string, Buffer>(maxCachedFiles);

  constructor(deps: Pick<ConsoleDependencies, 'files' | 'random'>) {
    this.#deps = deps;
  }

  async serve(visit: Visit, response: ServerResponse): Promise<void> {
    const { pathname } = visit.url;
    const isFile = filePath.test(pathname) && !['.html', '.br', '.gz'].includes(extname(pathname));
    if (isFile && (await this.#sendFile(visit, response))) return;
    const wantsPage = pathname === '/' || visit.request.headers.accept?.includes('text/html') === true;
    if (!wantsPage || pathname.startsWith('/assets/')) throw new CopysetError('not_found', 'There is no such file');
    const page = await this.#read('/index.html');
    if (page === undefined) return sendText(response, 503, notBuilt);
    const nonce = Buffer.from(this.#deps.random.bytes(16)).toString('base64');
    response
      .writeHead(200, { 'content-type': 'text/html; charset=utf-8', 'content-security-policy': pagePolicy(nonce) })
      .end(page.toString().replaceAll('CSP_NONCE', nonce));
  }

  /** Returns false if there is no such file. */
  async #sendFile({ url: { pathname }, request }: Visit, response: ServerResponse): Promise<boolean> {
    const accepted = String(request.headers['accept-encoding'])
      .split(',')
      .map((name) => name.trim());
    for (const { name, suffix } of [
      ...encodings.filter((it) => accepted.includes(it.name)),
      { name: '', suffix: '' },
    ]) {
      const bytes = await this.#read(pathname + suffix);
      if (bytes === undefined) continue;
      response.writeHead(200, {
        'content-type': getMimeType(pathname) ?? 'application/octet-stream',
        'content-length': bytes.byteLength,
        'cache-control': pathname.startsWith('/assets/') ? 'public, max-age=31536000, immutable' : 'no-cache',
        vary: 'accept-encoding',
        ...(name !== '' && { 'content-encoding': name }),
      });
      response.end(bytes);
      return true;
    }
    return false;
  }

  async #read(path: string): Promise<Buffer | undefined> {
    const bytes = this.#assets.get(path) ?? (await readFile(join(this.#deps.files, path)).catch(ignoreMissing));
    if (bytes !== undefined && path.startsWith('/assets/')) this.#assets.set(path, bytes);
    return bytes;
  }
}

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code === 'ENOENT' || error.code === 'ENAMETOOLONG') return undefined;
  throw new CopysetError('disk.io', `The files of the console cannot be read (${error.code})`, { cause: error });
}

function pagePolicy(nonce: string): string {
  return [
    "default-src 'none'",
    "script-src 'self'",
    `style-src 'self' 'nonce-${nonce}'`,
    "img-src 'self' blob: data:",
    "media-src 'self' blob:",
    "font-src 'self'",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'self'",
    "frame-ancestors 'none'",
  ].join('; ');
}

export function sendText(response: ServerResponse, status: number, text: string): void {
  response.writeHead(status, { 'content-type': 'text/plain; charset=utf-8' }).end(text);
}
