/** The options for webhooks. */
import { integer, path, splitList, type ValueType } from '../../base/config/value.ts';
import { scoped } from '../../contracts/options/scope.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { nodeName } from '../../contracts/options/values.ts';

export type WebhookSpec = { readonly name: string; readonly url: string };

const maxWebhooks = 32;

const webhookUrl: ValueType<string> = {
  form: 'http://…|https://…',
  read: (text) => (/^https?:\/\//.test(text) && URL.canParse(text) ? text : undefined),
  // The user name, the path and the query may all contain secrets.
  print: (url) => new URL(url).origin,
};

const webhooks: ValueType<readonly WebhookSpec[]> = {
  form: 'NAME=URL,...',
  read: (text) => {
    const items = splitList(text, /^[\w.-]+=https?:\/\//);
    const specs = items.flatMap((item) => {
      const [, name = '', url = ''] = /^([^=]*)=(.*)$/.exec(item) ?? [];
      return nodeName.read(name) === undefined || webhookUrl.read(url) === undefined ? [] : { name, url };
    });
    return specs.length === items.length ? validate(specs) : undefined;
  },
  print: (specs) => specs.map(({ name, url }) => `${name}=${webhookUrl.print(url)}`).join(),
  repeats: true,
  rows: { main: 'name', fields: { name: nodeName, url: webhookUrl }, of: (rows) => validate(rows as WebhookSpec[]) },
};

function validate(specs: readonly WebhookSpec[]): readonly WebhookSpec[] | undefined {
  const names = new Set(specs.flatMap(({ name, url }) => (url === undefined ? [] : name)));
  return names.size === specs.length && specs.length <= maxWebhooks ? specs : undefined;
}

export const eventOptions = inTopic('Events', {
  webhooks: scoped('site').option(
    webhooks,
    [],
    'where buckets may send their events; the same for all nodes and sites',
  ),
  webhookSecrets: scoped('file').optional(
    path,
    "directory with each webhook's signing secret, in a file of its name; one machine creates them by default",
  ),
  maxWaitingEvents: scoped('site').option(
    integer(10, 1_000_000),
    100_000,
    'most events that wait for one webhook; beyond that, the oldest are dropped',
  ),
});
