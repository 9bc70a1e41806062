import { Anchor, Group } from '@mantine/core';
import { ChevronRight } from 'lucide-react';
import { Fragment } from 'react';
import { Link } from 'wouter';
import { hrefOf, nameOf } from './address.ts';

/** Links to the list of buckets, and to the bucket and its folders down to `folder`, if that is given. */
export function Breadcrumbs({ bucket, folder }: { readonly bucket: string; readonly folder: string | undefined }) {
  const prefixes = [...(folder ?? '').matchAll(/\//g)].map(({ index }) => folder?.slice(0, index + 1) ?? '');
  const links = [
    { text: 'Buckets', href: '/objects' },
    ...(folder === undefined ? [] : [{ text: bucket, href: hrefOf(bucket) }]),
    ...prefixes.map((prefix) => ({ text: nameOf(prefix), href: hrefOf(bucket, { prefix }) })),
  ];
  return (
    <Group component="nav" aria-label="Breadcrumbs" gap={4} c="dimmed" style={{ overflowWrap: 'anywhere' }}>
      {links.map(({ text, href }) => (
        <Fragment key={href}>
          <Anchor component={Link} href={href} c="dimmed">
            {text}
          </Anchor>
          <ChevronRight size={14} aria-hidden />
        </Fragment>
      ))}
    </Group>
  );
}
