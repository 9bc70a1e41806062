/**
 * Installs the npm package, the wheel and the website by the commands of their pages. The system is a minimal Debian
 * without a network, the sources or a compiler. It gets only Node, npm, Python and the wheels that ours depends on.
 *
 * @module-tag release
 */
import { mkdtemp, readFile, realpath, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { pinOf, shippedPrograms } from '../../../deploy/pins.ts';
import { files, version } from '../../../deploy/release/files.ts';
import { shell } from '../../../deploy/release/programs.ts';
import { root } from '../../../tools/process.ts';
import { installUv } from '../../api/s3/stock-clients/python-tool.ts';
import { DockerDaemon, whyNoDaemon } from './docker.ts';
import { releaseFile, releaseFolder } from './release-files.ts';

const installPage = await readFile(join(root, 'docs/operating/install.md'), 'utf8');
const pythonPage = await readFile(join(root, 'docs/python.md'), 'utf8');
const missing = whyNoDaemon();
const patience = { timeout: 180_000, interval: 1_000 };

function documented(start: string, page = installPage): string {
  const [, command] = new RegExp(`^ {4}(${start}.*)$`, 'm').exec(page) ?? [];
  if (command === undefined) throw new Error(`The page has no command that starts with "${start}"`);
  return command;
}

describe.skipIf(missing !== undefined)(`an empty system${missing === undefined ? '' : `, skipped: ${missing}`}`, () => {
  let folder: string;
  let daemon: DockerDaemon;
  /** The folder of this machine's Python. Debian's is too old for the wheel. */
  let python: string;

  const inside = (script: string, ...args: readonly string[]) =>
    daemon.docker('exec', 'empty', 'bash', '-euc', script, ...args);
  const startInside = (script: string) => daemon.docker('exec', '--detach', 'empty', 'bash', '-euc', script);

  beforeAll(async () => {
    folder = await mkdtemp(join(tmpdir(), 'copyset-empty-'));
    daemon = await DockerDaemon.start(join(folder, 'docker'));
    const dist = join(folder, 'dist');
    for (const kind of ['npm', 'wheel', 'docs'] as const) await releaseFile(kind, dist);
    const uv = await installUv();
    if ('missing' in uv) throw new Error(uv.missing);
    const download = '"$1" -m pip download --quiet --dest wheels "$2" && rm wheels/copyset-*';
    await shell(folder, download, join(uv.path, '../python'), join(dist, files.wheel));
    // The container has no network, so its npm takes the native packages from this cache.
    await shell(folder, 'npm install --global --prefix warm --cache npm-cache "$1"', join(dist, files.npm));
    const registry = (await shell(folder, 'npm config get registry')).trim();
    const npm = join(await realpath((await shell('/', 'command -v npm')).trim()), '../..');
    python = (await shell(root, 'python3 -c "import sys; print(sys.base_prefix)"')).trim();
    const volumes = [
      `${python}:${python}:ro`,
      `${dist}:/dist`,
      `${folder}/wheels:/wheels`,
      `${npm}:/npm:ro`,
      `${folder}/npm-cache:/root/.npm`,
      `${process.execPath}:/usr/local/bin/node:ro`,
    ];
    const variables = [
      'npm_config_offline=true',
      `npm_config_registry=${registry}`,
      'PIP_NO_INDEX=1',
      'PIP_FIND_LINKS=/wheels',
    ];
    const flags = [...volumes.map((each) => `--volume=${each}`), ...variables.map((each) => `--env=${each}`)];
    await daemon.loadDebian('debian:server');
    const own = ['--name=empty', '--network=none', '--workdir=/dist'];
    await daemon.docker('run', '--detach', ...own, ...flags, 'debian:server', 'sleep', 'infinity');
    await inside('ln -s /npm/bin/npm-cli.js /usr/local/bin/npm && test -z "$(type -p cc gcc make tsc)"');
  }, 600_000);

  afterAll(async () => {
    await daemon[Symbol.asyncDispose]();
    await rm(folder, { recursive: true });
  });

  test('the npm package serves copies and erasure codes', async () => {
    await inside(documented('npm install --global'));
    expect(await inside('copyset --version')).toBe(version);
    const [, configuration = ''] = /`\/etc\/copyset.yaml`:\n\n```yaml\n(.*?)```/s.exec(installPage) ?? [];
    await inside('echo "$0" > /etc/copyset.yaml && mkdir -p /mnt/disk{1,2,3,4} llama', configuration);
    await startInside(documented('copyset serve'));
    await expect.poll(() => inside(`${documented('copyset status')} || true`), patience).toContain('"state":"serving"');
    await inside('head -c 3M /dev/urandom > llama/weights');
    await inside(`${documented('copyset bucket create')}\n${documented('copyset cp')}`);
    await inside('copyset bucket create coded --erasure 2+2 && copyset cp -r llama s3://coded/llama');
    for (const bucket of ['models', 'coded'])
      await inside(`copyset cat s3://${bucket}/llama/weights | cmp llama/weights`);
  });

  test('the wheel runs the examples of its page against that store', async () => {
    await inside(
      `${python}/bin/python3 -m venv /env && . /env/bin/activate && ${documented('pip install', pythonPage)}`,
    );
    await inside(`copyset bucket create runs && copyset bucket create results
      copyset cp /etc/hostname s3://runs/large/step-7/.metadata`);
    const key = JSON.parse(await inside('cat /var/lib/copyset/root-key.json')) as Record<string, string>;
    const credentials = `AWS_ACCESS_KEY_ID=${key.accessKeyId} AWS_SECRET_ACCESS_KEY=${key.secretAccessKey}`;
    const examples = [...pythonPage.matchAll(/^```python\n(.*?)^```$/gms)].map(([, code]) => code).join('\n');
    const printed = await inside(
      `${credentials} AWS_ENDPOINT_URL=http://127.0.0.1:9000 /env/bin/python -c "$0"`,
      examples,
    );
    expect(printed).toMatch(/^Resume from s3:\/\/runs\/large\/step-7\/\nThe fencing token is \d+\nb'101 2023 102'$/);
  });

  test('the website serves the install page with its scripts and styles', async () => {
    await inside(documented('tar -xzf'));
    await startInside(documented('python3 -m http.server'));
    const program = 'import sys, urllib.request; sys.stdout.buffer.write(urllib.request.urlopen(sys.argv[1]).read())';
    const get = (path: string) => inside('python3 -c "$0" "http://127.0.0.1:8000$1"', program, path);
    await expect.poll(() => get('/'), patience).toContain('href="/docs/operating/install.html"');
    const page = await get('/docs/operating/install.html');
    expect(page).toContain(files.debian);
    const assets = page.match(/(?<=")\/assets\/[^"]+\.(js|css)(?=")/g) ?? [];
    expect(assets.length).toBeGreaterThan(2);
    for (const path of assets) await get(path);
  });
});

// Only `npm run release` writes these files.
if (releaseFolder !== undefined) {
  const dist = releaseFolder;

  test('the checksums cover all files', async () => {
    const lines = (await shell(dist, documented('sha256sum'))).trim().split('\n');
    expect(lines.sort()).toEqual(
      Object.values(files)
        .map((name) => `${name}: OK`)
        .sort(),
    );
  });

  test('the bill of materials has every tested dependency, and what the image has besides', async () => {
    type Part = { readonly name: string; readonly version: string; readonly dev?: true; readonly optional?: true };
    const { components } = JSON.parse(await readFile(join(dist, files.sbom), 'utf8')) as { components: Part[] };
    const lock = await readFile(join(root, 'package-lock.json'), 'utf8');
    const needed = Object.entries((JSON.parse(lock) as { packages: Record<string, Part> }).packages)
      .filter(([path, part]) => path.startsWith('node_modules/') && part.version && !part.dev && !part.optional)
      .map(([path, part]) => `${path.split('node_modules/').at(-1)}@${part.version}`)
      .filter((name) => !name.startsWith('typescript@'));
    const listed = components.map((part) => `${part.name}@${part.version}`);
    expect(needed.length).toBeGreaterThan(100);
    expect([...needed, `node@${process.versions.node}`].filter((name) => !listed.includes(name))).toEqual([]);
    const names = components.map(({ name }) => name);
    expect(
      ['go.etcd.io/etcd/server/v3', 'google.golang.org/grpc', 'libc6', 'koffi', 'react'].filter(
        (name) => !names.includes(name),
      ),
    ).toEqual([]);
  });

  test('the Debian package has the changelog where the errors about unknown names point', async () => {
    const script = 'dpkg-deb --fsys-tarfile "$1" | tar -xO ./usr/share/doc/copyset/CHANGELOG.md';
    expect(await shell(dist, script, files.debian)).toContain('### Upgrade steps');
  });

  test('the Debian package has the pinned Node and etcd, and the bill has their versions and hashes', async () => {
    const { components } = JSON.parse(await readFile(join(dist, files.sbom), 'utf8')) as {
      components: { name: string }[];
    };
    const named = (name: string) => components.filter((each) => each.name === name);
    for (const [program, name, prefix] of [
      ['node', 'node', ''],
      ['etcd', 'go.etcd.io/etcd/server/v3', 'v'],
    ] as const) {
      const pin = pinOf(program);
      const script = 'dpkg-deb --fsys-tarfile "$1" | tar -xO "./$2" | sha256sum';
      expect(await shell(dist, script, files.debian, shippedPrograms[program])).toContain(pin.checksum);
      const hashes = [{ alg: 'SHA-256', content: pin.checksum }];
      expect(named(name)).toMatchObject([{ version: prefix + pin.version, hashes }]);
    }
    expect(named('stdlib')).toMatchObject([{ version: `go${pinOf('go').version}` }]);
  });

  test.each([
    ['usr/share/doc/copyset/LICENSE.node', 'Node.js is licensed for use as follows'],
    ['usr/share/doc/copyset/etcd/go.etcd.io/etcd/server/v3/LICENSE', 'Apache'],
    ['usr/share/doc/copyset/etcd/google.golang.org/grpc/LICENSE', 'Apache'],
    ['usr/share/doc/libc6/copyright', 'Free Software Foundation'],
    ['usr/lib/copyset/node_modules/undici/LICENSE', 'MIT License'],
    ['usr/lib/copyset/console/dist/licenses.md', '## react '],
    ['website.md', '## @vue/runtime-core '],
  ])('the licenses include %s', async (path, text) => {
    expect(await shell(dist, 'tar -xzOf "$1" "$2"', files.licenses, `copyset-licenses-${version}/${path}`)).toContain(
      text,
    );
  });
}
