/** Builds programs that use minio-go, the library of MinIO's command line client `mc`. */
import { cp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { findProgram, type Missing, output, type Program } from './presence.ts';

const module = fileURLToPath(new URL('../programs/minio-go/', import.meta.url));

/** Go 1.27 is newer than Debian's package. */
export function findGo(): Program | Missing {
  const go = findProgram('go');
  return 'missing' in go ? { missing: 'Go 1.27 is not installed', cannotHave: true } : go;
}

/** Builds the source below `folder`. Returns the program. */
export async function buildGo(go: string, source: string, folder: string): Promise<string> {
  const project = join(folder, 'go-project');
  await cp(module, project, { recursive: true });
  await writeFile(join(project, 'main.go'), source);
  const unoptimized = ['-gcflags=all=-N -l -dwarf=false', '-ldflags=-s -w']; // saves a third of the time
  await output(go, ['build', '-C', project, ...unoptimized, '-o', 'program', '.'], {
    ...process.env,
    CGO_ENABLED: '0',
  });
  return join(project, 'program');
}
