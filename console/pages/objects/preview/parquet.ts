/**
 * Reads the schema and the first rows of a Parquet file. hyparquet reads whole column chunks, and those of a data set
 * often have hundreds of megabytes. So it gets a copy of the metadata in which each chunk ends after its first pages.
 */
import {
  type ColumnChunk,
  type FileMetaData,
  parquetMetadataAsync,
  parquetRead,
  parquetSchema,
  type SchemaTree,
} from 'hyparquet';
import { deserializeTCompactProtocol } from 'hyparquet/src/thrift.js';
import { KiB, MiB } from '../../../../src/base/units.ts';
import { printTimestamp, printValues, withoutAnnotation } from './parquet-values.ts';
import { cellText, type Source, unreadable } from './source.ts';

export type ParquetColumn = {
  readonly name: string;
  readonly type: string;
  /** The first values. Undefined if they are too large, or have a compression that we cannot read. */
  readonly cells: readonly string[] | undefined;
};

export type ParquetPreview = { readonly rowCount: number; readonly columns: readonly ParquetColumn[] };

const maxRows = 20;
const maxColumnsRead = 30;
const maxReadBytes = 32 * MiB;
/** A chunk of this size is read whole. This also suffices for the header of any page. */
const smallBytes = 64 * KiB;
/** A chunk of many tiny pages would otherwise need a request for each of them. */
const maxPages = 8;

export async function readParquet(source: Source): Promise<ParquetPreview> {
  let leftBytes = maxReadBytes;
  const slice = async (from: number, to = source.bytes) => {
    if (!(from >= 0 && to - from <= leftBytes)) throw unreadable('The metadata of this file is too large to show');
    leftBytes -= Math.max(0, to - from);
    return source.read(from, Math.min(to, source.bytes));
  };
  const file = { byteLength: source.bytes, slice };
  const metadata = await parquetMetadataAsync(file, { initialFetchSize: smallBytes, geoparquet: false });
  const columns: ParquetColumn[] = [];
  for (const tree of parquetSchema(metadata).children) {
    const { name } = tree.element;
    const cells =
      columns.length < maxColumnsRead ? await firstCells(file, metadata, tree).catch(() => undefined) : undefined;
    columns.push({ name, type: typeOf(tree), cells });
  }
  return { rowCount: Number(metadata.num_rows), columns };
}

type ParquetFile = { readonly byteLength: number; readonly slice: (from: number, to?: number) => Promise<ArrayBuffer> };

async function firstCells(file: ParquetFile, whole: FileMetaData, tree: SchemaTree): Promise<string[]> {
  const { name } = tree.element;
  const group = whole.row_groups.find(({ num_rows }) => num_rows > 0);
  if (group === undefined) return [];
  const columns: ColumnChunk[] = [];
  for (const chunk of group.columns)
    if (chunk.meta_data?.path_in_schema[0] === name) columns.push(await shorten(file, chunk));
  const metadata = { ...whole, schema: whole.schema.map(withoutAnnotation), row_groups: [{ ...group, columns }] };
  const rowEnd = Math.min(maxRows, Number(group.num_rows));
  const values: unknown[] = [];
  await parquetRead({
    file,
    metadata,
    rowEnd,
    columns: [name],
    utf8: false,
    // Only the old type INT96 still arrives here. It does not say in which time zone it is.
    parsers: { timestampFromNanoseconds: (nanoseconds) => printTimestamp(nanoseconds, 9) },
    onChunk: ({ columnData }) => values.push(...columnData.slice(0, rowEnd - values.length)),
  });
  return values.map((value) => cellText(printValues(value, tree)));
}

/** The numbers of the fields are those of `PageHeader` in parquet.thrift. */
async function shorten(file: ParquetFile, chunk: ColumnChunk): Promise<ColumnChunk> {
  const { meta_data: meta } = chunk;
  if (meta === undefined || meta.total_compressed_size <= smallBytes) return chunk;
  const start = Number(meta.dictionary_page_offset || meta.data_page_offset);
  let [bytes, values] = [0, 0];
  for (let page = 0; page < maxPages && values < maxRows && bytes < meta.total_compressed_size; page++) {
    const reader = { view: new DataView(await file.slice(start + bytes, start + bytes + smallBytes)), offset: 0 };
    const { field_3: compressedBytes, field_5: version1, field_8: version2 } = deserializeTCompactProtocol(reader);
    bytes += reader.offset + compressedBytes;
    values += (version1 ?? version2)?.field_1 ?? 0;
  }
  return { ...chunk, meta_data: { ...meta, total_compressed_size: BigInt(bytes) } };
}

function typeOf({ element: { logical_type, converted_type, type } }: SchemaTree): string {
  return (logical_type?.type ?? converted_type ?? type ?? 'struct').toLowerCase();
}
