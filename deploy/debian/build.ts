/**
 * Builds a Debian package with dpkg-deb. It contains Node, etcd and the installed dependencies, so that it needs no
 * other package source. Usage: `npm run package:debian`
 */
import { execFile } from 'node:child_process';
import { chmod, cp, mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { buildEtcd } from '../etcd/build.ts';
import { buildPackage } from '../npm/build.ts';
import { requirePinned, shippedPrograms } from '../pins.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const here = fileURLToPath(new URL('.', import.meta.url));
const execute = promisify(execFile);

const command = `#!/bin/sh
exec /usr/lib/copyset/node_modules/node/bin/node /usr/lib/copyset/bin/copyset.mjs "$@"
`;

async function control(tree: string): Promise<string> {
  const { version } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8')) as { version: string };
  const { stdout } = await execute('dpkg', ['--print-architecture']);
  const [kibibytes] = (await execute('du', ['-sk', tree])).stdout.split('\t');
  return `Package: copyset
Version: ${version}
Architecture: ${stdout.trim()}
Installed-Size: ${kibibytes}
Maintainer: The Copyset developers <copyset@localhost>
Depends: adduser, libatomic1, libc6 (>= 2.34), libstdc++6
Section: net
Priority: optional
Description: replicated S3 object store
 Stores every block on several disks or servers, and repairs lost copies.
`;
}

/** Copies the Node that the tests use. Its license is in the npm package for this platform. */
async function addNode(tree: string): Promise<void> {
  const node = join(root, 'node_modules/node');
  await cp(join(node, 'bin/node'), join(tree, shippedPrograms.node));
  requirePinned('node', tree);
  const license = join(node, `node_modules/node-linux-${process.arch}/LICENSE`);
  await cp(license, join(tree, 'usr/share/doc/copyset/LICENSE.node'));
}

/** Debian's own etcd is out of support, and an upgrade of the system would change it under a running site. */
async function addEtcd(tree: string): Promise<void> {
  const etcd = buildEtcd();
  await cp(join(etcd, 'bin/etcd'), join(tree, shippedPrograms.etcd));
  requirePinned('etcd', tree);
  await cp(join(etcd, 'licenses'), join(tree, 'usr/share/doc/copyset/etcd'), { recursive: true });
}

async function writeTree(tree: string, content: string | undefined): Promise<void> {
  const program = join(tree, 'usr/lib/copyset');
  await (content === undefined ? buildPackage(program) : cp(content, program, { recursive: true }));
  await mkdir(join(tree, 'usr/share/doc/copyset'), { recursive: true });
  for (const name of ['docs', 'deploy', 'README.md', 'CHANGELOG.md', 'LICENSE']) {
    await rename(join(program, name), join(tree, 'usr/share/doc/copyset', name));
  }
  await addNode(tree);
  await addEtcd(tree);
  await mkdir(join(tree, 'usr/bin'));
  await writeFile(join(tree, 'usr/bin/copyset'), command, { mode: 0o755 });
  await cp(join(here, 'copyset.service'), join(tree, 'lib/systemd/system/copyset.service'));
  await cp(join(here, 'copyset.yaml'), join(tree, 'etc/copyset.yaml'));
  await cp(join(here, 'environment'), join(tree, 'etc/default/copyset'));
  await cp(join(here, 'scripts'), join(tree, 'DEBIAN'), { recursive: true });
  for (const name of ['postinst', 'prerm', 'postrm']) await chmod(join(tree, 'DEBIAN', name), 0o755);
  await writeFile(join(tree, 'DEBIAN/conffiles'), '/etc/copyset.yaml\n/etc/default/copyset\n');
  await writeFile(join(tree, 'DEBIAN/control'), await control(tree));
}

/** Returns the path of the package. `content` is a folder that `buildPackage` has already written. */
export async function buildDebianPackage(folder: string, content?: string, compressor = 'gzip'): Promise<string> {
  process.umask(0o022); // the service's user must be able to read the files
  const tree = await mkdtemp(join(tmpdir(), 'copyset-debian-'));
  try {
    await chmod(tree, 0o755);
    await writeTree(tree, content);
    await mkdir(folder, { recursive: true });
    const { stdout } = await execute('dpkg-deb', ['--root-owner-group', `-Z${compressor}`, '--build', tree, folder]);
    return /'([^']+\.deb)'/.exec(stdout)?.[1] ?? stdout;
  } finally {
    await rm(tree, { recursive: true });
  }
}

if (import.meta.main) console.log(await buildDebianPackage(process.argv[2] ?? join(root, 'dist')));
