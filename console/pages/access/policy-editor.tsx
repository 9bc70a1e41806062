/** Chooses a policy from templates, with its JSON beside them. Editing the JSON makes it a custom policy. */
import { Radio, SimpleGrid, Stack, Textarea, TextInput } from '@mantine/core';
import { type ReactNode, useState } from 'react';
import { sh, withFlags } from '../../../src/base/shell.ts';
import { BucketInput } from '../../ui/bucket-input.tsx';
import { policyOf, reformat, type Template, templateNames, templateOf } from './templates.ts';
import './policy-editor.css';

/** `custom` is the text of the policy if the user has not chosen a template. */
type Draft = Template & { readonly custom?: string | undefined };

export type PolicyDraft = {
  readonly draft: Draft;
  readonly change: (fields: Partial<Draft>) => void;
  /** The policy as JSON text. */
  readonly policy: string;
  readonly isComplete: boolean;
  /** Adds the policy to a command that has the option `--policy`. */
  readonly addTo: (command: string) => string;
};

const hasBucket = ({ name, custom }: Draft) => custom === undefined && name !== 'monitor' && name !== 'administrator';
const hasPrefix = ({ name, custom }: Draft) => custom === undefined && name === 'prefix';

export function usePolicyDraft(before?: string): PolicyDraft {
  const [draft, setDraft] = useState<Draft>(
    () => templateOf(before ?? '') ?? { name: 'read', bucket: '', prefix: '', custom: before && reformat(before, 2) },
  );
  const { bucket, prefix, custom } = draft;
  const policy = custom ?? policyOf({ ...draft, bucket: bucket || 'BUCKET', prefix: prefix || 'PREFIX/' });
  return {
    draft,
    change: (fields) => setDraft({ ...draft, ...fields }),
    policy,
    isComplete: !(hasBucket(draft) && bucket === '') && !(hasPrefix(draft) && prefix === ''),
    addTo: (command) => withPolicy(command, policy),
  };
}

function withPolicy(command: string, policy: string): string {
  const name = templateOf(policy)?.name;
  if (name === 'monitor' || name === 'administrator')
    return withFlags(command, sh`--admin ${name === 'monitor' ? 'read-only' : 'full'}`);
  // The shell expands nothing in this document, and its only line cannot end it early.
  return `${withFlags(command, '--policy /dev/stdin')} <<'END'\n${reformat(policy).replaceAll('\n', ' ')}\nEND`;
}

const descriptions: Partial<Record<Template['name'], string>> = {
  monitor: 'The status and the settings, but no contents of objects',
  administrator: 'Everything, including all data and keys',
};

/** `children` are further fields above the templates. */
export function PolicyEditor({ draft, change, policy, children }: PolicyDraft & { readonly children?: ReactNode }) {
  const { name, bucket, prefix, custom } = draft;
  const choose = (value: string) =>
    change(
      value === 'custom' ? { custom: reformat(policy, 2) } : { name: value as Template['name'], custom: undefined },
    );
  return (
    <SimpleGrid cols={{ base: 1, sm: 2 }} spacing="lg">
      <Stack>
        {children}
        <Radio.Group label="Permissions" value={custom === undefined ? name : 'custom'} onChange={choose}>
          <Stack gap={8} mt={6}>
            {Object.entries({ ...templateNames, custom: 'Custom policy' }).map(([value, label]) => (
              <Radio key={value} value={value} label={label} description={descriptions[value as Template['name']]} />
            ))}
          </Stack>
        </Radio.Group>
        <SimpleGrid cols={hasPrefix(draft) ? 2 : 1} spacing="xs">
          {hasBucket(draft) && (
            <BucketInput label="Bucket" value={bucket} onChange={({ target }) => change({ bucket: target.value })} />
          )}
          {hasPrefix(draft) && (
            <TextInput
              label="Prefix"
              placeholder="team-a/"
              value={prefix}
              onChange={({ target }) => change({ prefix: target.value })}
            />
          )}
        </SimpleGrid>
      </Stack>
      <Textarea
        className="policy-json"
        label="Policy as JSON"
        value={custom ?? reformat(policy, 2)}
        onChange={({ target }) => change({ custom: target.value })}
        spellCheck={false}
      />
    </SimpleGrid>
  );
}
