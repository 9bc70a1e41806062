/** Chooses a policy from templates, with its JSON beside them. Editing the JSON makes it a custom policy. */
import { Radio, SimpleGrid, Stack, Textarea, TextInput } from '@mantine/core';
import { type ReactNode, useState } from 'react';
import { sh, withFlags } from '../../../src/base/shell.ts';
import { useAdmin } from '../../api/admin.ts';
import { BucketInput } from '../../ui/bucket-input.tsx';
import { Notice } from '../../ui/notice.tsx';
import { placeOf, policyOf, reformat, type Template, templateNames, templateOf } from './templates.ts';
import './policy-editor.css';

/** `custom` is the text of the policy if the user has not chosen a template. */
type Draft = Template & { readonly custom?: string | undefined };

export type PolicyDraft = {
  readonly draft: Draft;
  readonly change: (fields: Partial<Draft>) => void;
  /** The policy as JSON text. */
  readonly policy: string;
  readonly isComplete: boolean;
  readonly isBucketMissing: boolean;
  /** Adds the policy to a command that has the option `--policy`. */
  readonly addTo: (command: string) => string;
};

const hasBucket = ({ name, custom }: Draft) => custom === undefined && name !== 'monitor' && name !== 'administrator';
const hasPrefix = ({ name, custom }: Draft) => custom === undefined && name === 'prefix';

export function usePolicyDraft(before?: string): PolicyDraft {
  const [draft, setDraft] = useState(() => draftOf(before));
  const { bucket, prefix, rest } = placeOf(draft);
  const policy =
    draft.custom ?? policyOf({ name: draft.name, bucket: bucket || 'BUCKET', prefix: prefix || 'PREFIX/' });
  const isNamed = hasBucket(draft) && bucket !== '';
  const found = useAdmin('listBuckets', { withoutCounting: true, prefix: bucket, limit: 1 }, { enabled: isNamed });
  // Saving waits for the search, so that the user sees its result first. A user who may not search gets no warning.
  const isBucketReady = isNamed && rest === '' && found.isFetched;
  return {
    draft,
    change: (fields) => setDraft({ ...draft, ...fields }),
    policy,
    isComplete: (!hasBucket(draft) || isBucketReady) && (!hasPrefix(draft) || prefix !== ''),
    isBucketMissing: isNamed && found.isSuccess && found.data[0]?.name !== bucket,
    addTo: (command) => withPolicy(command, policy),
  };
}

/** A policy whose prefix is not a folder counts as a custom one, because the fields would change it. */
function draftOf(policy: string | undefined): Draft {
  const template = templateOf(policy ?? '');
  if (template !== undefined && placeOf(template).prefix === template.prefix) return template;
  return { name: 'read', bucket: '', prefix: '', custom: policy && reformat(policy, 2) };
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
export function PolicyEditor({
  draft,
  change,
  policy,
  isBucketMissing,
  children,
}: PolicyDraft & { readonly children?: ReactNode }) {
  const { name, custom } = draft;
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
        {hasBucket(draft) && <PlaceFields {...{ draft, change, isBucketMissing }} />}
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

function PlaceFields({ draft, change, isBucketMissing }: Pick<PolicyDraft, 'draft' | 'change' | 'isBucketMissing'>) {
  const { bucket, prefix, rest } = placeOf(draft);
  return (
    <>
      <SimpleGrid cols={hasPrefix(draft) ? 2 : 1} spacing="xs">
        <BucketInput
          label="Bucket"
          value={draft.bucket}
          onChange={({ target }) => change({ bucket: target.value })}
          error={
            rest !== '' &&
            `Enter only ${bucket} here. A folder belongs into the field Prefix of “${templateNames.prefix}”.`
          }
        />
        {hasPrefix(draft) && (
          <TextInput
            label="Prefix"
            placeholder="team-a/"
            value={draft.prefix}
            onChange={({ target }) => change({ prefix: target.value })}
          />
        )}
      </SimpleGrid>
      {hasPrefix(draft) && prefix !== '' && prefix !== draft.prefix && (
        <Notice>The policy covers only the folder {prefix}, and no other names that begin like it.</Notice>
      )}
      {isBucketMissing && (
        <Notice tone="warn">
          This site has no bucket {bucket}. The policy has no effect here until somebody creates it.
        </Notice>
      )}
    </>
  );
}
