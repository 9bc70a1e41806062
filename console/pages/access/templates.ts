/** Ready-made policies. The page builds policies from them, and recognizes them again to say what a key may do. */

export const templateNames = {
  read: 'Read a bucket',
  write: 'Read and write a bucket',
  prefix: 'Read and write one prefix',
  monitor: 'Watch the store',
  administrator: 'Administrator',
} as const;

export type Template = { readonly name: keyof typeof templateNames; readonly bucket: string; readonly prefix: string };

const listing = ['s3:ListBucket', 's3:ListBucketVersions'];
const reading = ['s3:GetObject', 's3:GetObjectVersion', 's3:GetObjectTagging', 's3:GetObjectAttributes'];
/** A writer can neither publish objects, nor delete old versions, nor change the bucket's settings. */
const writing = [
  's3:PutObject',
  's3:PutObjectTagging',
  's3:DeleteObject',
  's3:AbortMultipartUpload',
  's3:ListMultipartUploadParts',
];

const arnStart = 'arn:aws:s3:::';

/** In a policy, `${*}` stands for the character itself. */
const literally = (text: string) => text.replace(/[*?$]/g, (character) => `\${${character}}`);

function statementsOf({ name, bucket, prefix }: Template): object[] {
  const allow = (Action: readonly string[], Resource: string) => ({ Effect: 'Allow', Action, Resource });
  if (name === 'monitor') return [allow(['admin:ReadOnly'], '*')];
  if (name === 'administrator') return [allow(['admin:*', 's3:*'], '*')];
  const arn = arnStart + literally(bucket);
  if (name === 'prefix') {
    const keys = `${literally(prefix)}*`;
    const Condition = { StringLike: { 's3:prefix': keys } };
    return [{ ...allow(listing, arn), Condition }, allow([...reading, ...writing], `${arn}/${keys}`)];
  }
  const onBucket = [...listing, 's3:GetBucketLocation', ...(name === 'write' ? ['s3:ListBucketMultipartUploads'] : [])];
  return [allow(onBucket, arn), allow(name === 'write' ? [...reading, ...writing] : reading, `${arn}/*`)];
}

/**
 * Reads the bucket and the prefix as people type them, such as `s3://models/` and `team-a`. The prefix becomes a
 * folder, because `team-a` would also match `team-alpha/`. `rest` is what follows the name in the field of the bucket.
 */
export function placeOf(typed: Omit<Template, 'name'>): Omit<Template, 'name'> & { readonly rest: string } {
  const [bucket = '', ...path] = typed.bucket
    .trim()
    .replace(/^(s3:\/\/|arn:aws:s3:::)/, '')
    .split('/');
  const start = `s3://${bucket}/`;
  const prefix = typed.prefix.trim();
  return {
    bucket,
    prefix: folderOf(prefix.startsWith(start) ? prefix.slice(start.length) : prefix),
    rest: folderOf(path.join('/')),
  };
}

function folderOf(path: string): string {
  const folder = path.replace(/\*$/, '').replace(/^\//, '');
  return folder === '' || folder.endsWith('/') ? folder : `${folder}/`;
}

export function policyOf(template: Template): string {
  return JSON.stringify({ Version: '2012-10-17', Statement: statementsOf(template) });
}

/** Returns the text without white space between its tokens. A text that is not JSON stays as it is. */
export function reformat(policy: string, indent = 0): string {
  try {
    return JSON.stringify(JSON.parse(policy), null, indent);
  } catch {
    return policy;
  }
}

/** Returns the template that gives exactly this policy, if there is one. */
export function templateOf(policy: string): Template | undefined {
  const compact = reformat(policy);
  const [, bucket = '', keys = ''] = /(?<!\\)"arn:aws:s3:::([^/"]+)\/((?:[^"\\]|\\.)*)\*"/.exec(compact) ?? [];
  const prefix = (JSON.parse(`"${keys}"`) as string).replace(/\$\{([*?$])\}/g, '$1');
  const names = Object.keys(templateNames) as Template['name'][];
  return names.map((name) => ({ name, bucket, prefix })).find((template) => policyOf(template) === compact);
}

/** Says in a few words what a policy allows. */
export function describePolicy(policy: string): string {
  const template = templateOf(policy);
  if (template === undefined) return 'Custom policy';
  const { name, bucket, prefix } = template;
  if (name === 'monitor' || name === 'administrator') return templateNames[name];
  return `${name === 'read' ? 'Read' : 'Read and write'} s3://${bucket}${name === 'prefix' ? `/${prefix}` : ''}`;
}
