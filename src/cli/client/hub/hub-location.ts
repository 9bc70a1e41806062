/** Parses the names of repositories, revisions and files on the command line. */
import { CopysetError } from '../../../base/errors.ts';
import type { CommandContext } from '../../../clients/terminal/command.ts';
import { defaultHub } from '../../../contracts/checkpoints/data.ts';
import { parseName } from '../../../contracts/hub/browse.ts';
import type { RepositoryName } from '../../../contracts/hub/layout.ts';

export type HubLocation = RepositoryName & { readonly revision: string | undefined; readonly path: string };

/** The options of `cp` that apply only if its target is in a hub. */
export const publishOptionNames = ['publishedBucket', 'public', 'message', 'allowOtherEncryption'] as const;

export const revisionForm = '[datasets/|kernels/]NAMESPACE/NAME[@REVISION]';

/**
 * The syntax is that of `HfFileSystem` in huggingface_hub: a slash in a revision is written as `%2F`, except in
 * `refs/pr/NUMBER` and `refs/convert/NAME`.
 */
const pattern = /^((?:datasets\/|kernels\/)?[^/@]+(?:\/[^/@]+)?)(?:@(refs\/(?:pr|convert)\/[^/]+|[^/]+))?(?:\/(.*))?$/s;

export function parseHubLocation(text: string): HubLocation {
  const [, repository = '', revision, path = ''] = pattern.exec(withoutScheme(text)) ?? [];
  const name = parseName(repository) ?? refuse(text, `hf://${revisionForm}[/PATH]`);
  return { ...name, revision: revision?.replaceAll(/%2F/gi, '/'), path };
}

/** Parses a name without a path, in which a revision may therefore contain slashes. */
export function parseRevisionName(text: string): Omit<HubLocation, 'path'> {
  const [, repository = '', revision] = /^([^@]*)(?:@(.+))?$/s.exec(withoutScheme(text)) ?? [];
  return { ...(parseName(repository) ?? refuse(text, revisionForm)), revision: revision?.replaceAll(/%2F/gi, '/') };
}

/**
 * Returns the bucket that `hf://` means in this store. The host in HF_ENDPOINT does not count, because a job may reach
 * the same hub through an edge or another site. python/src/copyset/_provenance.py has the same rule.
 */
export function hubBucketOf({ terminal }: CommandContext): string {
  return /\/_hf\/([^/]+)\/?$/.exec(terminal.environment.HF_ENDPOINT ?? '')?.[1] ?? defaultHub;
}

/** As in huggingface_hub, the type of a model may be spelled out. */
function withoutScheme(text: string): string {
  return text.replace(/^(?:hf:\/\/)?(?:models\/)?/, '');
}

function refuse(text: string, form: string): never {
  throw new CopysetError('request.invalid', `"${text}" does not name a repository; expected ${form}`);
}
