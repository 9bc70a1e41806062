/** Builds the image, the chart and the website. Each function writes a file of files.ts into `folder`. */
import { link, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { clients } from '../../test/project/deploy/conda.ts';
import { DockerDaemon } from '../../test/project/deploy/docker.ts';
import { htmlFolder } from '../../tools/docs/website/pages.ts';
import { root } from '../../tools/process.ts';
import { files, version } from './files.ts';
import { condaProgram, shell } from './programs.ts';

/** Calls `use` with an empty folder inside `folder`, and removes it afterwards. */
async function withScratch(folder: string, use: (scratch: string) => Promise<void>): Promise<void> {
  const scratch = await mkdtemp(join(folder, 'work-'));
  try {
    await use(scratch);
  } finally {
    await rm(scratch, { recursive: true });
  }
}

/**
 * The Debian package must be in `folder`. The Compose files ask for the tag `latest`, and the chart for the version.
 */
export function buildImage(folder: string, gzipLevel = 6): Promise<void> {
  return withScratch(folder, async (context) => {
    await link(join(folder, files.debian), join(context, files.debian));
    await using daemon = await DockerDaemon.start(join(folder, 'builder'));
    await daemon.loadDebian('debian:12-slim');
    const tags = [`copyset:${version}`, 'copyset:latest'];
    const flags = [...tags.map((tag) => `--tag=${tag}`), `--label=org.opencontainers.image.version=${version}`];
    await daemon.docker('build', '--quiet', ...flags, '--file', `${root}deploy/docker/Dockerfile`, context);
    const save = `docker save "$@" | gzip -${gzipLevel} > "$0"`;
    await daemon.run('bash', ['-o', 'pipefail', '-c', save, join(folder, files.image), ...tags]);
  });
}

export function buildChart(folder: string): Promise<void> {
  return withScratch(folder, async (scratch) => {
    await shell(scratch, '"$1" package "$2"', await condaProgram('helm', clients), `${root}deploy/helm/copyset`);
    await rename(join(scratch, `copyset-${version}.tgz`), join(folder, files.chart));
  });
}

export async function buildWebsite(folder: string): Promise<void> {
  // The variables of a test runner must not influence Vite.
  await shell(root, 'env -i PATH="$PATH" "$1" tools/docs/website/main.ts', process.execPath);
  await packFolder(htmlFolder, join(folder, files.docs), `copyset-docs-${version}`);
}

/** Writes an archive that contains the files of `folder` in a folder called `name`. */
export async function packFolder(folder: string, archive: string, name: string): Promise<void> {
  await shell(folder, 'tar -czf "$1" --sort=name --owner=0 --group=0 --transform "s,^\\.,$2,S" .', archive, name);
}
