/** The commands for a bucket that is used as a Hugging Face Hub. Most need the same access key as the S3 commands. */

import { systemClock } from '../../../base/clock.ts';
import { cmd, sh } from '../../../base/shell.ts';
import { counted } from '../../../base/text/counted.ts';
import { type Command, type CommandContext, exitCodes } from '../../../clients/terminal/command.ts';
import { presenceOf, printName } from '../../../contracts/hub/browse.ts';
import { hasPrefix } from '../../../contracts/hub/documents.ts';
import { revisionPrefix } from '../../../contracts/hub/layout.ts';
import { maxPortableLength } from '../../../contracts/hub/tokens.ts';
import { connectS3, endpointOptionNames } from '../../common/connect-s3.ts';
import { parseBucket, printS3Location } from '../../common/s3-location.ts';
import { hubAccessOf } from '../hub/hub-access.ts';
import { revisionForm } from '../hub/hub-location.ts';
import { listRepositories, listRevision } from '../hub/list-repositories.ts';
import { namespacesCommand } from '../hub/namespaces.ts';
import { readerOf, requireRevision } from '../hub/stored-hub.ts';
import { type Call, defineCommand } from '../options/table.ts';

const token = defineCommand({
  name: 'hub token',
  text: 'print the value of HF_TOKEN for a bucket; it has the permissions of your access key, and ends with that key',
  arguments: [{ name: 'bucket', text: 'BUCKET or s3://BUCKET' }],
  options: ['export', 'expiresMs', ...endpointOptionNames],
  run: async (call, context) => {
    const { expiresMs } = call.options;
    const expiresAtMs = expiresMs === undefined ? undefined : Math.floor(systemClock.wallMs() + expiresMs);
    const { endpoint, token } = await hubAccessOf(call, context, parseBucket(call.args[0] ?? ''), expiresAtMs);
    if (token.length > maxPortableLength)
      context.output.note('warning: this token is too long for llama.cpp; a permanent access key gives a shorter one');
    const text = call.options.export ? sh`export HF_ENDPOINT=${endpoint} HF_TOKEN=${token}` : token;
    printForShell(text, { endpoint, token }, call, context);
    return exitCodes.ok;
  },
});

const hubOptionNames = ['repositoryBucket', ...endpointOptionNames] as const;
const revisionArgument = { name: 'repository', text: `${revisionForm}; the default revision is main` };

const ls = defineCommand({
  name: 'hub ls',
  text: 'list the repositories, or the branches, tags and files of one',
  arguments: [{ name: 'repository', text: `${revisionForm}, or NAMESPACE/ to list only those`, optional: true }],
  options: hubOptionNames,
  run: async (call, context) => {
    const name = (call.args[0] ?? '').replace(/^hf:\/\//, '');
    using client = await connectS3(call, context);
    const list = name === '' || name.endsWith('/') ? listRepositories : listRevision;
    await list(readerOf(client, parseBucket(call.options.repositoryBucket)), name, context.output);
    return exitCodes.ok;
  },
});

const path = defineCommand({
  name: 'hub path',
  text: 'print the s3:// prefix under which S3 clients read the files of a revision',
  arguments: [revisionArgument],
  options: hubOptionNames,
  run: async (call, context) => {
    const bucket = parseBucket(call.options.repositoryBucket);
    using client = await connectS3(call, context);
    const reader = readerOf(client, bucket);
    const { repository, commit } = await requireRevision(reader, call.args[0] ?? '');
    const { missing, isDamaged } = await presenceOf(reader, repository, commit);
    const holder = hasPrefix(commit) ? 'prefix' : 'bucket';
    const lack = `the ${holder} lacks ${missing?.length} of ${counted(commit.files.length, 'file')}`;
    if (isDamaged) {
      context.output.note(`${lack}; they were deleted or replaced over S3. Restore them, or upload a new commit`);
      return exitCodes.notMet;
    }
    if (missing !== undefined && missing.length > 0) {
      const pull = `${cmd`copyset hub pull ${printName(repository)}@${commit.id} --bucket ${bucket}`} fetches them`;
      context.output.note(`warning: ${lack}; ${pull}`);
    }
    const id = hasPrefix(commit)
      ? commit.id
      : await (await import('../hub/fill-prefix.ts')).fillPrefix(call, context, { reader, repository, commit });
    const prefix = printS3Location({ bucket, key: revisionPrefix(repository, id) });
    printForShell(prefix, { prefix, commit: id, missingFiles: missing?.length }, call, context);
    return exitCodes.ok;
  },
});

const pull = defineCommand({
  name: 'hub pull',
  text: 'make a mirror fetch the files of a revision that it lacks; they are not sent to this machine',
  arguments: [revisionArgument],
  options: ['exclude', 'include', 'dryRun', 'parallel', ...hubOptionNames],
  run: async (call, context) => (await import('../hub/pull.ts')).pullRevision(call, context),
});

const repositoryArgument = { name: 'repository', text: '[datasets/|kernels/]NAMESPACE/NAME' };

const importCommand = defineCommand({
  name: 'hub import',
  text: "take over a repository from the mirror's upstream, with its commit ids, branches and tags, and make it local",
  arguments: [{ name: 'repository', text: '[datasets/]NAMESPACE/NAME' }],
  options: ['importedDepth', 'dryRun', ...hubOptionNames],
  run: async (call, context) => (await import('../hub/import.ts')).importRepository(call, context),
});

const prune = defineCommand({
  name: 'hub prune',
  text: 'list the old commits of a repository that no branch or tag names, and delete them if you confirm',
  arguments: [repositoryArgument],
  options: ['keptCommits', 'yes', ...hubOptionNames],
  question: () => 'Delete them?',
  previews: () => true,
  run: async (call, context) => (await import('../hub/clean-up.ts')).pruneRepository(call, context),
});

const rm = defineCommand({
  name: 'hub rm',
  text: 'delete a repository with all its revisions, if you confirm',
  arguments: [repositoryArgument],
  options: ['yes', 'force', ...hubOptionNames],
  question: () => 'Delete it?',
  async *atStake(call, context) {
    yield await (await import('../hub/clean-up.ts')).readWholeRepository(call, context);
  },
  previews: () => true,
  run: async (call, context) => (await import('../hub/clean-up.ts')).removeRepository(call, context),
});

/** A pipe gets text, too, so that `$(copyset hub …)` works. Only --json prints JSON. */
function printForShell(text: string, value: object, { options }: Call<'json'>, { terminal }: CommandContext): void {
  terminal.out(`${options.json ? JSON.stringify(value) : text}\n`);
}

export const hubCommands: readonly Command[] = [token, ls, path, pull, importCommand, prune, rm, namespacesCommand];
