import { Group, Table, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { EyeOff } from 'lucide-react';
import { type ReactNode, useState } from 'react';
import { counted } from '../../../../src/base/text/counted.ts';
import { printBytes, printCount, printLine } from '../../../../src/clients/terminal/print.ts';
import { type ObjectHead, type ObjectRef, readRange } from '../../../api/objects.ts';
import { Empty } from '../../../ui/empty.tsx';
import { Loaded } from '../../../ui/loaded.tsx';
import { Notice } from '../../../ui/notice.tsx';
import { Section } from '../../../ui/page.tsx';
import { SearchInput } from '../../../ui/search-input.tsx';
import { nameOf } from '../address.ts';
import { Pairs } from '../details.tsx';
import { type Content, maxTextBytes, readContent } from './content.ts';
import type { ParquetPreview } from './parquet.ts';
import type { SafetensorsPreview } from './safetensors.ts';
import { cellText } from './source.ts';

const maxTensors = 500;
const maxColumns = 200;

export function Preview({ object, head }: { readonly object: ObjectRef; readonly head: ObjectHead }) {
  const { bytes, etag, headers } = head;
  const query = useQuery({
    queryKey: ['preview', object, etag, headers['content-type']],
    queryFn: ({ signal }) => {
      const read = (from: number, to: number) => readRange(object, { from, to, etag }, signal);
      return readContent({ bytes, read }, object.key, headers['content-type']);
    },
    staleTime: 'static',
    gcTime: 0,
  });
  return (
    <Section title="Preview" description={query.data && describe(query.data)}>
      <Loaded query={query}>
        {(content) => (
          <>
            {content.kind === 'none' && (
              <Empty icon={EyeOff} title="No preview">
                {content.reason}
              </Empty>
            )}
            {content.kind === 'text' && (
              <Scroller label="Text">
                <pre>{content.text}</pre>
              </Scroller>
            )}
            {content.kind === 'image' && <Picture key={etag} url={content.url} name={nameOf(object.key)} />}
            {content.kind === 'safetensors' && <Tensors {...content} />}
            {content.kind === 'parquet' && <Rows {...content} />}
          </>
        )}
      </Loaded>
    </Section>
  );
}

function describe(content: Content): string | undefined {
  if (content.kind === 'text' && content.isCut) return `The first ${printBytes(maxTextBytes)}`;
  if (content.kind === 'parquet')
    return `${counted(content.rowCount, 'row')} in ${counted(content.columns.length, 'column')}`;
  if (content.kind !== 'safetensors') return undefined;
  const parameters = content.tensors.reduce((sum, tensor) => sum + tensor.parameters, 0);
  const count =
    parameters < 1e6
      ? printCount(parameters)
      : parameters.toLocaleString('en-US', {
          notation: 'compact',
          compactDisplay: 'long',
          maximumSignificantDigits: 3,
        });
  return `${count} parameters in ${counted(content.tensors.length, 'tensor')}`;
}

function Scroller({ label, children }: { readonly label: string; readonly children: ReactNode }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: A keyboard can scroll only what has the focus.
    <section className="preview" aria-label={label} tabIndex={0}>
      {children}
    </section>
  );
}

function Picture({ url, name }: { readonly url: string; readonly name: string }) {
  const [isBroken, setBroken] = useState(false);
  if (isBroken)
    return (
      <Empty icon={EyeOff} title="No preview">
        This browser cannot read the image.
      </Empty>
    );
  return (
    <div className="preview">
      <img src={url} alt={name} onError={() => setBroken(true)} />
    </div>
  );
}

function Tensors({ tensors, metadata }: SafetensorsPreview) {
  const [filter, setFilter] = useState('');
  const found = tensors.filter(({ name }) => name.includes(filter));
  return (
    <>
      {metadata.length > 0 && <Pairs pairs={metadata} />}
      <Group justify="space-between">
        <SearchInput
          size="xs"
          w="16rem"
          aria-label="Filter the tensors"
          placeholder="Filter the tensors"
          value={filter}
          onChange={setFilter}
        />
        {found.length > maxTensors && (
          <Text size="xs" c="dimmed">{`The first ${maxTensors} of ${printCount(found.length)}`}</Text>
        )}
      </Group>
      <Scroller label="Tensors">
        <Table stickyHeader verticalSpacing={6} horizontalSpacing="sm">
          <Table.Thead>
            <Table.Tr>
              <Table.Th>Tensor</Table.Th>
              <Table.Th>Type</Table.Th>
              <Table.Th>Shape</Table.Th>
              <Table.Th ta="right">Parameters</Table.Th>
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {found.slice(0, maxTensors).map(({ name, type, shape, parameters }) => (
              <Table.Tr key={name}>
                <Table.Td title={name}>{printLine(cellText(name))}</Table.Td>
                <Table.Td>{type}</Table.Td>
                <Table.Td>{cellText(shape.join(' × ')) || 'scalar'}</Table.Td>
                <Table.Td ta="right">{printCount(parameters)}</Table.Td>
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Scroller>
    </>
  );
}

function Rows({ columns: all }: ParquetPreview) {
  const columns = all.slice(0, maxColumns);
  const rows = Array.from({ length: Math.max(0, ...columns.map(({ cells }) => cells?.length ?? 0)) }, (_, at) => at);
  const unread = all.filter(({ cells }) => cells === undefined).length;
  return (
    <>
      <Scroller label="Schema and first rows">
        <Table stickyHeader verticalSpacing={6} horizontalSpacing="sm">
          <Table.Thead>
            <Table.Tr>
              {columns.map(({ name, type }) => (
                <Table.Th key={name}>
                  <Text size="xs" fw={600} c="var(--text)">
                    {printLine(cellText(name))}
                  </Text>
                  {type}
                </Table.Th>
              ))}
            </Table.Tr>
          </Table.Thead>
          <Table.Tbody>
            {rows.map((row) => (
              <Table.Tr key={row}>
                {columns.map(({ name, cells }) => (
                  <Table.Td key={name} title={cells?.[row]}>
                    {cells?.[row]}
                  </Table.Td>
                ))}
              </Table.Tr>
            ))}
          </Table.Tbody>
        </Table>
      </Scroller>
      {unread > 0 && (
        <Notice>
          The values of {counted(unread, 'column')} are not shown. The preview reads up to 30 columns and 32 MiB,
          uncompressed or in Snappy.
        </Notice>
      )}
    </>
  );
}
