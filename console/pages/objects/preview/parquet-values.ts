/**
 * Prints the times and decimals of a Parquet file exactly. hyparquet would round decimals to doubles and timestamps to
 * milliseconds, call every timestamp UTC, and leave a time of day as a number. So it gets these columns without their
 * annotations. Source: LogicalTypes.md of parquet-format.
 */
import type { SchemaElement, SchemaTree } from 'hyparquet';

type Stored = number | bigint | Uint8Array;
type Print = (value: bigint) => string;

const digitsOf = { MILLIS: 3, MICROS: 6, NANOS: 9 } as const;
/** No writer has more digits, and a hostile scale would fill the memory with zeros. */
const maxScale = 1000;

function printerOf({ logical_type: logical, converted_type: converted, scale }: SchemaElement): Print | undefined {
  if (logical?.type === 'DECIMAL') return (value) => printDecimal(value, logical.scale);
  if (logical?.type === 'TIME') return (value) => printTime(value, digitsOf[logical.unit]);
  if (logical?.type === 'TIMESTAMP')
    return (value) => printTimestamp(value, digitsOf[logical.unit]) + (logical.isAdjustedToUTC ? 'Z' : '');
  if (logical?.type === 'DATE' || converted === 'DATE')
    return (days) => printTimestamp(days * 86_400n, 0).replace('T00:00:00', '');
  // Older writers set only the converted type, whose timestamps are UTC.
  const digits = converted?.endsWith('MILLIS') ? digitsOf.MILLIS : digitsOf.MICROS;
  if (converted?.startsWith('TIMESTAMP_')) return (value) => `${printTimestamp(value, digits)}Z`;
  if (converted?.startsWith('TIME_')) return (value) => printTime(value, digits);
  return converted === 'DECIMAL' ? (value) => printDecimal(value, scale ?? 0) : undefined;
}

function printDecimal(value: bigint, scale: number): string {
  if (scale <= 0 || scale > maxScale) return scale === 0 ? String(value) : `${value}e${-scale}`;
  const digits = String(value < 0n ? -value : value).padStart(scale + 1, '0');
  return `${value < 0n ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
}

/** `value` counts units of 10^-digits seconds since 1970. */
export function printTimestamp(value: bigint, digits: number): string {
  const perSecond = 10n ** BigInt(digits);
  const fraction = ((value % perSecond) + perSecond) % perSecond;
  const date = new Date(Number((value - fraction) / perSecond) * 1000);
  if (Number.isNaN(date.getTime())) return 'invalid date';
  return date.toISOString().replace('.000Z', fraction === 0n ? '' : `.${String(fraction).padStart(digits, '0')}`);
}

function printTime(value: bigint, digits: number): string {
  return printTimestamp(value, digits).replace('1970-01-01T', '');
}

/** Bytes are a big-endian number in two's complement. */
function integerOf(value: Stored): bigint {
  if (!(value instanceof Uint8Array)) return BigInt(value);
  const hex = Array.from(value, (byte) => byte.toString(16).padStart(2, '0')).join('');
  return BigInt.asIntN(8 * value.length, BigInt(`0x0${hex}`));
}

/** Returns the element as hyparquet must see it, so that it leaves the values to `printValues`. */
export function withoutAnnotation(element: SchemaElement): SchemaElement {
  const { logical_type: _, converted_type: __, ...plain } = element;
  return printerOf(element) === undefined ? element : plain;
}

/** Replaces the times and decimals with texts, also inside of lists, maps and structs. */
export function printValues(value: unknown, tree: SchemaTree): unknown {
  const { element, children } = tree;
  if (value === null || value === undefined) return value;
  const [repeated] = children;
  if (Array.isArray(value)) {
    const item = element.converted_type === 'LIST' && repeated !== undefined ? itemOf(repeated) : tree;
    return value.map((each) => printValues(each, item));
  }
  if (repeated === undefined) return printerOf(element)?.(integerOf(value as Stored)) ?? value;
  const isMap = element.converted_type === 'MAP';
  const entries = Object.entries(value).map(([name, each]) => {
    const child = isMap ? repeated.children[1] : children.find((field) => field.element.name === name);
    return [name, child === undefined ? each : printValues(each, child)];
  });
  return Object.fromEntries(entries);
}

/** In the lists of older writers, the repeated field is the item itself. */
function itemOf(repeated: SchemaTree): SchemaTree {
  const [only, ...others] = repeated.children;
  return only === undefined || others.length > 0 ? repeated : only;
}
