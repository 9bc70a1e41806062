/** The options of the hub and its mirror. */
import { anyText, duration, list, oneOf, path, type ValueType } from '../../base/config/value.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { inTopic } from '../../contracts/options/topics.ts';

/** `status` and clients see the URL, so it must not contain a password. */
const hubUrl: ValueType<string> = {
  form: 'URL',
  advice: 'write the URL of a hub without a password, such as https://huggingface.co',
  read: (text) => (/^https?:\/\/[^@?#\s]+$/.test(text) && URL.canParse(text) ? text : undefined),
  print: String,
};

const repositoryPattern: ValueType<string> = {
  form: 'NAMESPACE/NAME',
  advice:
    'write NAMESPACE/NAME for models, datasets/NAMESPACE/NAME or kernels/NAMESPACE/NAME; each part may have one *',
  read: (text) => (/^(?!.*\*[^/]*\*)(?:datasets\/|kernels\/)?[\w.*-]+\/[\w.*-]+$/.test(text) ? text : undefined),
  print: String,
};

const namespacePattern: ValueType<string> = {
  form: 'NAMESPACE',
  advice: 'write a namespace such as meta-llama, without a slash; it may have one *',
  read: (text) => (/^(?!.*\*.*\*)[\w.*-]{1,96}$/.test(text) ? text.toLowerCase() : undefined),
  print: String,
};

export const hubOptions = inTopic('Machine learning', {
  hubApi: scoped('site').option(
    oneOf('on', 'off'),
    'on',
    'serve the Hugging Face Hub API at `/_hf/BUCKET` on the S3 port',
  ),
  hubApiBuckets: scoped('site').option(
    list(anyText('BUCKET')),
    [],
    'the only buckets for which the Hub API is served; by default all',
  ),
  hubUpstream: scoped('site').optional(
    hubUrl,
    'hub from which missing models and data sets are fetched: `https://huggingface.co`',
  ),
  hubTokenFile: scoped('file').optional(
    path,
    'file with the token for `hub-upstream`; private and gated repositories need one',
  ),
  hubTokenNamespaces: scoped('site').option(
    list(namespacePattern),
    [],
    'the only namespaces for which the token is sent to `hub-upstream`, such as `meta-llama` or `lab-*`',
  ),
  hubBucket: scoped('site').option(anyText('BUCKET'), 'hub', 'the bucket that mirrors `hub-upstream`'),
  hubRepositories: scoped('site').option(
    list(repositoryPattern),
    [],
    'repositories that may be fetched, such as `meta-llama/*` or `datasets/*/*`; by default all',
  ),
  hubRefreshMs: scoped('site').option(
    duration(0, 30 * 86_400_000),
    60_000,
    'how long a mirrored branch is served before `hub-upstream` is asked for its current commit',
  ),
});
