/** nginx as the limit of what an HTTP server can reach: static files with sendfile, uploads with its WebDAV module. */
import { spawnSync } from 'node:child_process';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { freePort } from '../../tools/engines/child.ts';
import { bucket } from '../load/endpoint.ts';
import { endServer, loopback, startServer } from './server-process.ts';
import type { Target } from './target.ts';
import { writeCertificate } from './write-certificate.ts';

export const nginxProgram = '/usr/sbin/nginx';

export const nginx: Target = nginxTarget('nginx', false);
export const nginxWithTls: Target = nginxTarget('nginx with TLS', true);

function nginxTarget(name: string, isTls: boolean): Target {
  return {
    name,
    durable: 'no',
    lists: false,
    start: async (folder) => {
      if (spawnSync(nginxProgram, ['-v']).error !== undefined) {
        return { missing: 'nginx is not installed (Debian package nginx-light)' };
      }
      const port = await freePort();
      await mkdir(join(folder, 'files', bucket), { recursive: true });
      const { cert, key } = await writeCertificate(folder);
      const tls = isTls ? `ssl_protocols TLSv1.3; ssl_certificate ${cert}; ssl_certificate_key ${key};` : '';
      await writeFile(join(folder, 'nginx.conf'), configuration(folder, `${port}${isTls ? ' ssl' : ''}; ${tls}`));
      const child = await startServer(nginxProgram, ['-p', folder, '-c', join(folder, 'nginx.conf')], { port });
      return {
        endpoint: { host: loopback, port, isTls, accessKeyId: 'unused', secretAccessKey: 'unused' },
        pid: child.pid,
        stop: () => endServer(child),
      };
    },
  };
}

function configuration(folder: string, listen: string): string {
  const user = process.getuid?.() === 0 ? 'user root;' : '';
  return `${user}
daemon off; worker_processes 1; pid ${folder}/nginx.pid; error_log ${folder}/error.log;
events { worker_connections 1024; }
http {
  access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000000;
  client_max_body_size 0; client_body_buffer_size 1m;
  client_body_temp_path ${folder}/body; proxy_temp_path ${folder}/proxy; fastcgi_temp_path ${folder}/fastcgi;
  uwsgi_temp_path ${folder}/uwsgi; scgi_temp_path ${folder}/scgi;
  server {
    listen ${loopback}:${listen}
    root ${folder}/files;
    location / { dav_methods PUT DELETE; create_full_put_path on; }
  }
}
`;
}
