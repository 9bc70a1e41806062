/** The folders and objects under a prefix. Only the visible rows exist, and scrolling loads the next page. */
import { Anchor, Table, Text } from '@mantine/core';
import { useInfiniteQuery } from '@tanstack/react-query';
import { useVirtualizer } from '@tanstack/react-virtual';
import { File, Folder } from 'lucide-react';
import { type KeyboardEvent, type ReactNode, type Ref, useCallback, useEffect, useMemo, useRef } from 'react';
import { Link } from 'wouter';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import { type Cursor, type ListedObject, type Listing, listObjects } from '../../api/objects.ts';
import { requirePermission } from '../../api/s3.ts';
import { Ago } from '../../ui/data.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Badge } from '../../ui/state.tsx';
import { hrefOf } from './address.ts';

type Props = {
  readonly bucket: string;
  /** Names are shown without this part of the prefix. */
  readonly folder: string;
  readonly prefix: string;
  readonly withDeleted: boolean;
  /** The keys of the checkpoints that the page shows above this list. They are left out here. */
  readonly except: ReadonlySet<string> | undefined;
  /** The children are shown if the list is empty. */
  readonly children: ReactNode;
};

type Entry = { readonly key: string; readonly object?: ListedObject };

/**
 * The height of a row with one line. A long name wraps, because any part of it may be what tells it from the others.
 */
const rowHeight = 42;
/** The next page is loaded when this few rows are left below the visible ones. */
const rowsAhead = 50;

/** The row that was opened in a list. When the user returns to that list, the row is in view and has the focus. */
const openedRows = new Map<string, number>();

export function useListing({ bucket, prefix, withDeleted }: Pick<Props, 'bucket' | 'prefix' | 'withDeleted'>) {
  const isShort = (pages: readonly Listing[] | undefined) => pages?.length === 1 && pages[0]?.next === undefined;
  return useInfiniteQuery({
    queryKey: ['objects', bucket, prefix, withDeleted],
    queryFn: async ({ pageParam: after, signal }) => {
      await requirePermission({ action: withDeleted ? 's3:ListBucketVersions' : 's3:ListBucket', bucket, prefix });
      return listObjects({ bucket, prefix, delimiter: '/', withVersions: withDeleted, after }, signal);
    },
    initialPageParam: {} as Cursor,
    getNextPageParam: ({ next }) => next,
    // An update loads all pages again, so only a short list is kept up to date.
    refetchInterval: ({ state }) => isShort(state.data?.pages) && 5000,
    refetchOnWindowFocus: false,
    staleTime: ({ state }) => (isShort(state.data?.pages) ? 0 : 60_000),
  });
}

export function ObjectList({ bucket, folder, prefix, withDeleted, except, children }: Props) {
  const query = useListing({ bucket, prefix, withDeleted });
  const { data, hasNextPage, isFetching, isError, fetchNextPage } = query;
  const entries = useMemo(
    () => data?.pages.flatMap((page) => entriesOf(page, folder)).filter(({ key }) => !except?.has(key)) ?? [],
    [data, folder, except],
  );
  const scroller = useRef<HTMLDivElement>(null);
  const list = hrefOf(bucket, { prefix, deleted: String(withDeleted) });
  const returnsTo = useRef(openedRows.get(list));
  const virtualizer = useVirtualizer({
    count: entries.length,
    getScrollElement: () => scroller.current,
    estimateSize: () => rowHeight,
    getItemKey: useCallback((index: number) => entries[index]?.key ?? index, [entries]),
    initialOffset: Math.max(0, (returnsTo.current ?? 0) - 5) * rowHeight,
    overscan: 10,
  });
  const rows = virtualizer.getVirtualItems();
  const [first, last] = [rows[0]?.index ?? 0, rows.at(-1)?.index ?? -1];
  const needsMore = hasNextPage && !isFetching && !isError && last + rowsAhead >= entries.length;
  useEffect(() => {
    if (needsMore && data !== undefined) void fetchNextPage();
  }, [needsMore, data, fetchNextPage]);
  const focusOnReturn = (index: number) => (link: HTMLAnchorElement | null) => {
    if (link === null || returnsTo.current !== index) return;
    returnsTo.current = undefined;
    openedRows.delete(list);
    link.focus();
  };
  const table = (
    <>
      <div ref={scroller} className="object-list">
        <Table
          aria-label="Objects"
          aria-rowcount={hasNextPage ? -1 : entries.length + 1}
          layout="fixed"
          verticalSpacing={0}
          highlightOnHover
          stickyHeader
        >
          <Head />
          <Table.Tbody onKeyDown={moveFocus}>
            <tr aria-hidden style={{ height: rows[0]?.start ?? 0 }} />
            {entries.slice(first, last + 1).map(({ key, object }, at) => (
              <Table.Tr
                key={`${object === undefined}/${key}`}
                ref={virtualizer.measureElement}
                data-index={first + at}
                h={rowHeight}
                aria-rowindex={first + at + 2}
              >
                <Cells
                  name={key.slice(folder.length)}
                  object={object}
                  href={hrefOf(bucket, object ? { key } : { prefix: key, deleted: withDeleted ? 'yes' : '' })}
                  linkRef={focusOnReturn(first + at)}
                  onOpen={() => openedRows.set(list, first + at)}
                />
              </Table.Tr>
            ))}
            <tr aria-hidden style={{ height: virtualizer.getTotalSize() - (rows.at(-1)?.end ?? 0) }} />
          </Table.Tbody>
        </Table>
      </div>
      <Count entries={entries.length} hasMore={hasNextPage} hasOthers={Boolean(except?.size)} />
    </>
  );
  return <Loaded query={query}>{() => (entries.length === 0 && !hasNextPage ? children : table)}</Loaded>;
}

function Head() {
  return (
    <Table.Thead>
      <Table.Tr h={36} aria-rowindex={1}>
        <Table.Th>Name</Table.Th>
        <Table.Th ta="right" className="size-column">
          Size
        </Table.Th>
        <Table.Th ta="right" w="11rem" visibleFrom="sm">
          Modified
        </Table.Th>
      </Table.Tr>
    </Table.Thead>
  );
}

type CountProps = { readonly entries: number; readonly hasMore: boolean; readonly hasOthers: boolean };

function Count({ entries, hasMore, hasOthers }: CountProps) {
  return (
    <Text size="xs" c="dimmed" px="lg" py="xs">
      {counted(entries, 'entry', 'entries')}
      {hasOthers && ' besides the checkpoints'}
      {hasMore && ' so far. Scroll for more, or search.'}
    </Text>
  );
}

type CellsProps = {
  readonly name: string;
  /** Undefined for a folder. */
  readonly object: ListedObject | undefined;
  readonly href: string;
  readonly linkRef: Ref<HTMLAnchorElement>;
  readonly onOpen: () => void;
};

function Cells({ name, object, href, linkRef, onOpen }: CellsProps) {
  return (
    <>
      <Table.Td>
        <Anchor component={Link} href={href} className="entry-link" ref={linkRef} onClick={onOpen}>
          {object ? <File size={16} aria-hidden /> : <Folder size={16} aria-hidden />}
          <span>{printLine(name || '/')}</span>
        </Anchor>
      </Table.Td>
      <Table.Td ta="right">
        {object?.isDeleteMarker ? <Badge>Deleted</Badge> : object && printBytes(object.bytes)}
      </Table.Td>
      <Table.Td ta="right" c="dimmed" visibleFrom="sm">
        {object && <Ago ms={object.modifiedAtMs} />}
      </Table.Td>
    </>
  );
}

/** Some clients store an empty object with the name of a folder, which is not shown inside that folder. */
function entriesOf({ folders, objects }: Listing, folder: string): Entry[] {
  const shown = objects.filter(({ key, bytes, isLatest }) => isLatest && (key !== folder || bytes > 0));
  return [...folders.map((key) => ({ key })), ...shown.map((object) => ({ key: object.key, object }))];
}

function moveFocus(event: KeyboardEvent): void {
  const row = (event.target as Element).closest('tr');
  const next = { ArrowDown: row?.nextElementSibling, ArrowUp: row?.previousElementSibling }[event.key]?.querySelector(
    'a',
  );
  if (!next) return;
  event.preventDefault();
  next.focus({ preventScroll: true });
  next.scrollIntoView({ block: 'nearest' });
}
