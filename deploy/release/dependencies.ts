/**
 * Describes what a release contains: a bill of materials, and the texts of the licenses. Both come from the files of
 * the image, which has everything that the Debian package and the npm package have.
 *
 * Syft writes the bill. It cannot look into the console's bundle, so this file adds its parts, as Vite lists them.
 */
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { htmlFolder } from '../../tools/docs/website/pages.ts';
import { requirePinned } from '../pins.ts';
import { packFolder } from './artifacts.ts';
import { files, version } from './files.ts';
import { condaProgram, shell } from './programs.ts';

type Component = Record<string, unknown>;

const consoleLicenses = 'usr/lib/copyset/console/dist/licenses.md';

const guide = `These are the licenses of the software in Copyset ${version}, at the paths that they have in the image.

usr/share/doc/copyset/         Copyset, Node, etcd and its Go modules
usr/lib/copyset/node_modules/  the npm packages that the server uses
usr/lib/copyset/console/       the npm packages in the web console
usr/share/                     the Debian packages in the image
website.md                     the npm packages in the documentation website

${files.sbom} has the versions. It also names the license of each npm package that has no license file.
Debian provides the source code of its packages: apt-get source NAME=VERSION
`;

/** The image must be in `folder`, and the website must have been built. */
export async function describeDependencies(folder: string): Promise<void> {
  const [layers, tree] = [join(folder, 'layers'), join(folder, 'tree')];
  await Promise.all([mkdir(layers), mkdir(tree)]);
  await shell(layers, 'tar -xzf "$1"', join(folder, files.image));
  const [{ Layers }] = JSON.parse(await readFile(join(layers, 'manifest.json'), 'utf8')) as [{ Layers: string[] }];
  // The Dockerfile deletes no file, so the layers can simply be unpacked on top of each other.
  for (const layer of Layers)
    await shell(tree, 'tar -xf "$1" --anchored --exclude=dev --exclude=./dev', join(layers, layer));
  await writeBill(tree, join(folder, files.sbom));
  await writeLicenses(tree, folder);
}

async function writeBill(tree: string, path: string): Promise<void> {
  const syft = await condaProgram('syft', ['syft=1.44']);
  const scan = `SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none "$1" scan dir:. --quiet \\
    --override-default-catalogers image --source-name copyset --source-version "$2" --output cyclonedx-json`;
  const bill = JSON.parse(await shell(tree, scan, syft, version)) as { components: Component[] };
  addChecksums(bill.components, tree);
  const bundled = (await readFile(join(tree, consoleLicenses), 'utf8')).matchAll(/^## (\S+) - (\S+)(?: \((.*)\))?$/gm);
  for (const [, name = '', version, expression] of bundled) {
    const purl = `pkg:npm/${name.replace('@', '%40')}@${version}`;
    const licenses = expression === undefined ? [] : [{ expression }];
    bill.components.push({ type: 'library', name, version, purl, licenses, description: 'Part of the web console' });
  }
  await writeFile(path, `${JSON.stringify(bill, null, 2)}\n`);
}

/** Syft reads the versions from the programs, so this also proves that the pins state the right ones. */
function addChecksums(components: readonly Component[], tree: string): void {
  for (const [program, name, prefix] of [
    ['node', 'node', ''],
    ['etcd', 'go.etcd.io/etcd/server/v3', 'v'],
  ] as const) {
    const pin = requirePinned(program, tree);
    const component = components.find((each) => each.name === name && each.version === prefix + pin.version);
    if (component === undefined)
      throw new Error(`The image has no ${program} ${pin.version}. Correct deploy/pins.txt.`);
    component.hashes = [{ alg: 'SHA-256', content: pin.checksum }];
  }
}

async function writeLicenses(tree: string, folder: string): Promise<void> {
  const licenses = join(folder, 'licenses');
  await mkdir(licenses);
  const copy = `find usr/share/{doc,common-licenses} usr/lib/copyset -type f -regextype egrep \\
    -iregex '.*/(common-licenses/|licen[cs]e|copying|copyright|notice|third.?party)[^/]*' \\
    -exec cp --parents --target-directory "$1" {} +`;
  await shell(tree, copy, licenses);
  await cp(join(htmlFolder, 'licenses.md'), join(licenses, 'website.md'));
  await writeFile(join(licenses, 'README'), guide);
  await packFolder(licenses, join(folder, files.licenses), `copyset-licenses-${version}`);
}
