/** Says whether and how a deletion can be undone. */
import { Anchor, Stack, Text } from '@mantine/core';
import { Link } from 'wouter';
import { sh } from '../../../../src/base/shell.ts';
import { useAdmin } from '../../../api/admin.ts';
import { useBucket, useDocument } from '../../../api/buckets.ts';
import { Command } from '../../../ui/command.tsx';
import { s3Url } from '../address.ts';
import type { Doomed } from './dependents.ts';

export function WayBack({ doomed, isVersion }: { readonly doomed: Doomed; readonly isVersion: boolean }) {
  const { bucket, isFolder } = doomed;
  const versioning = useDocument(bucket, 'versioning').data;
  const status = useBucket(bucket);
  if (!isVersion && versioning?.Status === 'Enabled')
    return (
      <Text>
        The bucket has versioning, so you can restore what you delete. Turn on “Show deleted objects”, and open the{' '}
        {isFolder ? 'folder' : 'object'}.
      </Text>
    );
  if (status?.sites !== undefined) return <Undo doomed={doomed} />;
  const unless = [
    !isVersion && versioning === undefined && 'has versioning',
    status === undefined && 'is replicated',
  ].filter(Boolean);
  if (unless.length > 0) return <Text>Unless the bucket {unless.join(' or ')}, this cannot be undone.</Text>;
  if (isVersion) return <Text>This cannot be undone.</Text>;
  return <Text>Versioning is off in this bucket, so no version is kept that you could restore.</Text>;
}

/** A site keeps what reaches it as a delete of another site, so it needs to have had the objects. */
export function Undo({ doomed }: { readonly doomed: Doomed }) {
  const { bucket } = doomed;
  const query = useAdmin('listReplication', {});
  const self = useAdmin('status', {}).data?.group?.self;
  const replication = query.data?.find((each) => each.bucket === bucket);
  if (query.isPending) return null;
  if (replication === undefined)
    return <Text>The bucket is replicated, so an operator may be able to undo this in another site for a while.</Text>;
  const writer = replication.writers?.find((site) => site === self) ?? replication.home;
  const keepers = replication.links
    .filter(({ from, state, watermarkMs }) => from === writer && state !== 'stopped' && watermarkMs !== undefined)
    .map(({ to }) => to);
  if (keepers.length === 0)
    return <Text>No other site has a complete copy of this bucket, so do not count on undoing this.</Text>;
  const dialog = new URLSearchParams({ action: `undo:${bucket}`, prefix: doomed.key });
  const isHere = self !== undefined && keepers.includes(self);
  return (
    <Stack gap="xs">
      <Text>
        {isHere ? 'This site' : `The site ${keepers.join(' or ')}`} can undo this for the objects that have reached it.
        It keeps them for a day, unless its operator has chosen another time or none.{' '}
        <Anchor component={Link} href={`/sites?${dialog.toString()}`} underline="always">
          Undo deletes on the page Sites
        </Anchor>
        , or run this {isHere ? 'here' : 'there'}:
      </Text>
      <Command label="command that undoes this">{sh`copyset undo ${s3Url(doomed)} --since 1h`}</Command>
    </Stack>
  );
}
