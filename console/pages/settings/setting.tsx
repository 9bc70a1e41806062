/** The parts that all settings share. */
import { Box, Button, CloseButton, Group, Stack, Text, Title } from '@mantine/core';
import type { UseQueryResult } from '@tanstack/react-query';
import { type ComponentProps, type ReactNode, useId, useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import {
  type DocumentName,
  type Documents,
  getDocument,
  putActionOf,
  putDocument,
  useDocument,
} from '../../api/buckets.ts';
import { isDenied } from '../../api/request.ts';
import { useCan, useSession } from '../../api/session.ts';
import { useUnchangedCheck } from '../../api/unchanged.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ErrorNotice } from '../../ui/notice.tsx';

export type BucketProps = { readonly bucket: string };

/** The props of a dialog that changes a setting. */
export type Editor<Value> = BucketProps & { readonly current: Value; readonly onClose: () => void };

type SettingProps = {
  readonly title: string;
  readonly description: string;
  /** The text of the button. */
  readonly label?: string;
  /** Renders the dialog that the button opens. Without it, there is no button. */
  readonly edit: ((onClose: () => void) => ReactNode) | false | undefined;
  /** The setting is hidden until this query has data, and if the user may not see that. */
  readonly query?: Pick<UseQueryResult, 'data' | 'error'>;
  readonly children?: ReactNode;
};

/** One row: what the setting is for, its value, and the button that changes it. */
export function Setting({ title, description, label = 'Change', edit, query, children }: SettingProps) {
  const id = useId();
  const [isEditing, setEditing] = useState(false);
  const isKnown = query === undefined || query.data !== undefined;
  if (isDenied(query?.error) || (!isKnown && query.error === null)) return null;
  return (
    <section className="setting" aria-labelledby={id}>
      <div>
        <Title order={2} size="h3" id={id}>
          {title}
        </Title>
        <Text size="xs" c="dimmed" mt={2}>
          {description}
        </Text>
      </div>
      <Stack gap="xs" style={{ overflowWrap: 'anywhere' }}>
        <ErrorNotice error={query?.error} />
        {isKnown && children}
      </Stack>
      {edit && isKnown && (
        <Button variant="default" size="xs" miw="5.5rem" aria-describedby={id} onClick={() => setEditing(true)}>
          {label}
        </Button>
      )}
      {edit && isEditing && edit(() => setEditing(false))}
    </section>
  );
}

/** Loads a document of the S3 API, and says whether the user may change it. */
export function useSetting<Name extends DocumentName>(bucket: string, name: Name) {
  const query = useDocument(bucket, name);
  return { query, current: query.data ?? null, mayChange: useCan(putActionOf(name), { bucket }) === true };
}

/** The commands of `aws s3api` that put and delete a document, and the option that takes it. */
const commands = {
  lifecycle: ['put-bucket-lifecycle-configuration', '--lifecycle-configuration', 'delete-bucket-lifecycle'],
  cors: ['put-bucket-cors', '--cors-configuration', 'delete-bucket-cors'],
  encryption: ['put-bucket-encryption', '--server-side-encryption-configuration', 'delete-bucket-encryption'],
  'object-lock': ['put-object-lock-configuration', '--object-lock-configuration', ''],
  policy: ['put-bucket-policy', '--policy', 'delete-bucket-policy'],
} as const;

type DocumentProps<Name extends keyof typeof commands> = BucketProps &
  Omit<ComponentProps<typeof ActionDialog>, 'command' | 'run'> & {
    readonly name: Name;
    /** The new document, or null to delete it. */
    readonly value: Documents[Name] | null;
  };

/** A dialog that replaces a document of the S3 API. */
export function DocumentDialog<Name extends keyof typeof commands>({
  bucket,
  name,
  value,
  ...dialog
}: DocumentProps<Name>) {
  const [put, option, remove] = commands[name];
  const target = ['--bucket', bucket, '--endpoint-url', useSession().s3Url];
  const json = typeof value === 'string' ? value.replace(/\n\s*/g, '') : JSON.stringify(value);
  const command =
    value === null ? sh`aws s3api ${remove ?? ''} ${target}` : sh`aws s3api ${put} ${target} ${[option, json]}`;
  const checkUnchanged = useUnchangedCheck(useDocument(bucket, name).data, () => getDocument(bucket, name));
  const run = () => checkUnchanged().then(() => putDocument(bucket, name, value));
  return <ActionDialog {...dialog} command={command} run={run} />;
}

type RulesProps<Rule> = {
  readonly rules: readonly Rule[];
  readonly describe: (rule: Rule) => { readonly title: string; readonly text: string };
  /** Renders the dialog that removes a rule. Without it, rules cannot be removed. */
  readonly remove: ((others: readonly Rule[], title: string, onClose: () => void) => ReactNode) | false;
};

/** The rules of a lifecycle or CORS configuration. */
export function Rules<Rule>({ rules, describe, remove }: RulesProps<Rule>) {
  const [removed, setRemoved] = useState<string>();
  // A rule is identified by its content, because its position may change while the dialog is open.
  const byContent = new Map(rules.map((rule) => [JSON.stringify(rule), rule]));
  const chosen = byContent.get(removed ?? '');
  const others = rules.filter((rule) => JSON.stringify(rule) !== removed);
  if (rules.length === 0) return <Text>No rules</Text>;
  return (
    <>
      {[...byContent].map(([content, rule]) => (
        <Group key={content} wrap="nowrap" align="flex-start">
          <Box flex={1}>
            <Text fw={500}>{describe(rule).title}</Text>
            <Text c="dimmed">{describe(rule).text}</Text>
          </Box>
          {remove && (
            <CloseButton
              aria-label={`Remove the rule for ${describe(rule).title}`}
              onClick={() => setRemoved(content)}
            />
          )}
        </Group>
      ))}
      {remove && chosen !== undefined && remove(others, describe(chosen).title, () => setRemoved(undefined))}
    </>
  );
}
