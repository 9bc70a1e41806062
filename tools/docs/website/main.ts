/** Builds the documentation website (`npm run docs:build`), and serves it (`npm run docs:view -- --port 4173`). */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { parseArgs } from 'node:util';
import { serve } from '@hono/node-server';
import { serveStatic } from '@hono/node-server/serve-static';
import { Hono } from 'hono';
import { build } from 'vitepress';
import { collectPages, htmlFolder } from './pages.ts';

const { values } = parseArgs({
  options: {
    view: { type: 'boolean' },
    port: { type: 'string', default: '4173' },
    // This option names a folder with a website that is already built.
    built: { type: 'string' },
  },
});

if (values.built === undefined) {
  collectPages();
  await build(import.meta.dirname);
  console.log(`The website is in ${htmlFolder}`);
}

if (values.view) {
  // The server of VitePress cannot be restricted to this machine.
  const { fetch } = new Hono().use(serveStatic({ root: values.built ?? htmlFolder }));
  const server = serve({ fetch, hostname: '127.0.0.1', port: Number(values.port) });
  await once(server, 'listening');
  console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}/ (Ctrl-C stops the server)`);
}
