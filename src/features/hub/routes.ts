/** The table of all routes of the Hub API. */
import { hubError } from './errors.ts';
import { importRoute } from './mirror/import.ts';
import { publishRoute } from './publish.ts';
import type { HubCall, Route } from './route.ts';
import { accessRoutes } from './routes/access.ts';
import { commitRoutes } from './routes/commit.ts';
import { downloadRoutes } from './routes/download.ts';
import { historyRoutes } from './routes/history.ts';
import { lfsRoutes } from './routes/lfs.ts';
import { metadataRoutes } from './routes/metadata.ts';
import { publisherRoute } from './routes/publisher.ts';
import { repositoryRoutes } from './routes/repositories.ts';
import { revisionRoutes } from './routes/revisions.ts';
import { searchRoutes } from './routes/search.ts';
import { xetDownloadRoutes } from './xet/download.ts';
import { xetUploadRoutes } from './xet/upload.ts';

/** The first route that matches applies. An id has one or two segments, so routes that end with `:id` come last. */
export const routes: readonly Route[] = [
  ...xetUploadRoutes,
  ...xetDownloadRoutes,
  ...accessRoutes,
  ...repositoryRoutes,
  ...commitRoutes,
  ...lfsRoutes,
  ...revisionRoutes,
  ...historyRoutes,
  ...searchRoutes,
  publisherRoute,
  publishRoute,
  importRoute,
  ...metadataRoutes,
  ...downloadRoutes,
];

const id = '(?<id>[^/]+(?:/[^/]+)?)';

const parameters: Readonly<Record<string, string>> = {
  '/:type': '/(?<type>models|datasets|kernels)',
  '/:id': `/${id}`,
  '/:repo': `/(?!api/)(?:(?<type>datasets|kernels)/)?${id}`,
  '/:path': '/(?<path>.+)',
  '/:path?': '(?:/(?<path>.*))?',
};

const table = routes.map((route) => {
  const expand = (name: string) => parameters[name] ?? `/(?<${name.slice(2)}>[^/]+)`;
  // Harmless pattern: It is anchored, and only its last parameter can contain more than one slash.
  return { route, pattern: new RegExp(`^${route.path.replaceAll('.', '\\.').replace(/\/:\w+\??/g, expand)}$`) };
});

/** `path` is the undecoded path below the endpoint. */
export function findRoute(method: string, path: string): { route: Route; params: HubCall['params'] } {
  for (const { route, pattern } of table) {
    const match = route.methods.includes(method) ? pattern.exec(path) : null;
    if (match === null) continue;
    const found = Object.entries(match.groups ?? {}).filter(([, text]) => text !== undefined);
    return { route, params: { type: 'models', ...Object.fromEntries(found.map(decodeParameter)) } };
  }
  throw hubError('RouteNotFound', `Copyset does not support ${method} ${path} of the Hugging Face Hub API`);
}

function decodeParameter([name, text]: [string, string]): [string, string] {
  try {
    return [name, decodeURIComponent(text)];
  } catch {
    throw hubError('BadRequest', 'The path is not valid percent-encoded UTF-8');
  }
}
