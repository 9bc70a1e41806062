/** The headers, the metadata and the tags of an object. */
import { Button, CloseButton, Group, Text, TextInput, Title } from '@mantine/core';
import { useState } from 'react';
import { sh, withFlags } from '../../../src/base/shell.ts';
import { printBytes, printCount, printLine } from '../../../src/clients/terminal/print.ts';
import { coldClass, isColdClass, storageClassHeader } from '../../../src/contracts/s3/storage-class.ts';
import { getTags, type ObjectHead, type ObjectRef, putTags, type Tag } from '../../api/objects.ts';
import { isDenied } from '../../api/request.ts';
import { useS3 } from '../../api/s3.ts';
import { useCan, useSession } from '../../api/session.ts';
import { useUnchangedCheck } from '../../api/unchanged.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Command } from '../../ui/command.tsx';
import { Facts, timeOf } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Section } from '../../ui/page.tsx';
import { s3Url } from './address.ts';
import { type ObjectDialog, versionFlag } from './object-actions.tsx';

const maxTags = 10;

export function Details({ object, head }: { readonly object: ObjectRef; readonly head: ObjectHead }) {
  const { bytes, etag, headers, metadata } = head;
  const time = (text: string | undefined) => text && timeOf(text);
  const mode = headers['x-amz-object-lock-mode'];
  const url = s3Url(object);
  const hasFileName = !/(^|\/)\.{0,2}$/.test(object.key);
  return (
    <Section title="Details">
      <Facts
        facts={{
          Size: bytes < 1024 ? printBytes(bytes) : `${printBytes(bytes)} (${printCount(bytes)} bytes)`,
          Modified: time(headers['last-modified']),
          Type: headers['content-type'],
          ETag: <Id>{etag.replaceAll('"', '')}</Id>,
          Version: headers['x-amz-version-id'] && <Id>{headers['x-amz-version-id']}</Id>,
          'Storage class': isColdClass(headers[storageClassHeader]) ? `${coldClass} (cold)` : 'STANDARD',
          Encryption: { AES256: 'SSE-S3', 'aws:kms': 'SSE-KMS' }[headers['x-amz-server-side-encryption'] ?? ''],
          Locked: mode && `Until ${time(headers['x-amz-object-lock-retain-until-date'])} (${mode.toLowerCase()})`,
          'Legal hold': headers['x-amz-object-lock-legal-hold'] === 'ON' ? 'On' : undefined,
          Expires: time(/expiry-date="([^"]+)"/.exec(headers['x-amz-expiration'] ?? '')?.[1]),
        }}
      />
      {Object.keys(metadata).length > 0 && (
        <>
          <Title order={3}>Metadata</Title>
          <Pairs pairs={Object.entries(metadata)} />
        </>
      )}
      <Command>{sh`copyset cp ${versionFlag(object)} ${url} ${hasFileName ? '.' : 'object'}`}</Command>
    </Section>
  );
}

function Id({ children }: { readonly children: string }) {
  return (
    <Text span ff="monospace" size="xs">
      {children}
    </Text>
  );
}

/** Shows untrusted names and values, with their control characters escaped. */
export function Pairs({ pairs }: { readonly pairs: readonly (readonly [string, string])[] }) {
  return (
    <div className="pairs">
      <Facts facts={Object.fromEntries(pairs.map(([name, value]) => [printLine(name), printLine(value)]))} />
    </div>
  );
}

export function Tags({ object }: { readonly object: ObjectRef }) {
  const { bucket, key, versionId } = object;
  const [isEditing, setEditing] = useState(false);
  const action = versionId === undefined ? 'ObjectTagging' : 'ObjectVersionTagging';
  const query = useS3({ action: `s3:Get${action}`, bucket, key }, versionId, (signal) => getTags(object, signal), {
    everyMs: 5000,
  });
  const mayEdit = useCan(`s3:Put${action}`, { bucket, key });
  if (query.isPending || isDenied(query.error)) return null;
  const edit = (
    <Button variant="default" size="xs" onClick={() => setEditing(true)}>
      Edit tags
    </Button>
  );
  return (
    <Section title="Tags" actions={mayEdit && query.data && edit}>
      <Loaded query={query}>
        {(tags) => (
          <>
            {tags.length === 0 ? (
              <Text c="dimmed">None. Policies and lifecycle rules can select objects by their tags.</Text>
            ) : (
              <Pairs pairs={tags.map(({ Key, Value }) => [Key, Value])} />
            )}
            {isEditing && <EditTags object={object} tags={tags} onClose={() => setEditing(false)} />}
          </>
        )}
      </Loaded>
    </Section>
  );
}

function EditTags({ object, tags, onClose }: ObjectDialog & { readonly tags: readonly Tag[] }) {
  const { s3Url: endpoint } = useSession();
  const checkUnchanged = useUnchangedCheck(tags, () => getTags(object));
  const newRow = (tag: Tag = { Key: '', Value: '' }) => ({ ...tag, id: crypto.randomUUID() });
  const [rows, setRows] = useState(() => (tags.length === 0 ? [newRow()] : tags.map((tag) => newRow(tag))));
  const TagSet = rows.filter(({ Key, Value }) => Key + Value !== '').map(({ Key, Value }) => ({ Key, Value }));
  const tagging = sh`--tagging ${JSON.stringify({ TagSet })} --endpoint-url ${endpoint}`;
  const target = sh`--bucket ${object.bucket} --key=${object.key} ${versionFlag(object)}`;
  return (
    <ActionDialog
      title="Edit tags"
      label="Save"
      command={withFlags('aws s3api put-object-tagging', target, tagging)}
      run={() => checkUnchanged().then(() => putTags(object, TagSet))}
      onClose={onClose}
    >
      {rows.map((row, at) => (
        <Group key={row.id} gap="xs" wrap="nowrap">
          {(['Key', 'Value'] as const).map((field) => (
            <TextInput
              key={field}
              flex={1}
              aria-label={`${field} of tag ${at + 1}`}
              placeholder={field}
              value={row[field]}
              onChange={(event) => setRows(rows.with(at, { ...row, [field]: event.currentTarget.value }))}
            />
          ))}
          <CloseButton aria-label={`Remove tag ${at + 1}`} onClick={() => setRows(rows.toSpliced(at, 1))} />
        </Group>
      ))}
      <Button
        variant="default"
        size="xs"
        w="fit-content"
        disabled={rows.length >= maxTags}
        onClick={() => setRows([...rows, newRow()])}
      >
        Add a tag
      </Button>
    </ActionDialog>
  );
}
