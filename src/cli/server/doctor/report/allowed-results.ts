/**
 * Copies from the results of the admin API what a report may contain. The copy follows the schema of the result, so a
 * field that this version does not know is left out. Numbers, booleans and the members of enumerations are copied. Any
 * other string is left out, unless its field is listed here.
 */
import generated from '../../../../api/admin/http/generated/results.json' with { type: 'json' };
import type { OperationName } from '../../../../contracts/admin/operations.ts';
import type { ProgramText } from './program-text.ts';

type Schema = {
  readonly $ref?: string;
  readonly type?: string;
  readonly enum?: readonly unknown[];
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
};

const { results, schemas }: Record<'results' | 'schemas', Readonly<Record<string, unknown>>> = generated;

const words = (text: string) => new Set(text.split(' '));

/** These fields name a part of the store. Each name becomes a number, so that one can see what belongs together. */
const nameFields = words(
  'id name volume device disks domain node nodes ofNode cannotReach seenBy rack zone member machine site sites ' +
    'self home standby formerHome replica writers from to bucket buckets target webhook edge team',
);

/** These fields contain sentences, of which the report shows the fixed beginning. */
const messageFields = words('message summary reason error problem failure obstacle waitsFor damage');

/** These fields are copied if they have the given form. */
const forms: ReadonlyMap<string, RegExp> = new Map([
  ['version', /^\d{1,3}\.\d{1,3}\.\d{1,3}$/],
  ['erasure', /^\d{1,2}\+\d{1,2}$/],
  ['kind', /^(disk|s3|hdfs)$/],
]);

const maxItems = 1_000;

export class AllowedResults {
  readonly #program: ProgramText;
  readonly #aliases = new Map<string, string>();

  constructor(program: ProgramText) {
    this.#program = program;
  }

  of(operation: OperationName, result: unknown): unknown {
    return this.#copy(result, results[operation] as Schema, '');
  }

  #copy(value: unknown, schema: Schema, field: string): unknown {
    const { $ref, type, items, properties } = schema;
    if ($ref !== undefined) return this.#copy(value, schemas[$ref.slice($ref.lastIndexOf('/') + 1)] as Schema, field);
    if (schema.enum !== undefined) return schema.enum.find((member) => member === value);
    if (items !== undefined && Array.isArray(value)) return this.#list(value, items, field);
    if (typeof value !== type || value === null) return undefined;
    if (typeof value === 'number' || typeof value === 'boolean') return value;
    if (typeof value === 'string') return this.#text(value, field);
    const fields = Object.entries(properties ?? {})
      .map(([name, each]) => [name, this.#copy((value as Record<string, unknown>)[name], each, name)] as const)
      .filter(([, each]) => each !== undefined);
    return fields.length === 0 ? undefined : Object.fromEntries(fields);
  }

  #list(values: readonly unknown[], schema: Schema, field: string): unknown {
    const copies = values
      .slice(0, maxItems)
      .map((each) => this.#copy(each, schema, field))
      .filter((each) => each !== undefined);
    if (copies.length === 0) return undefined;
    return values.length > maxItems ? [...copies, `and ${values.length - maxItems} more`] : copies;
  }

  #text(value: string, field: string): string | undefined {
    if (messageFields.has(field)) return this.#program.beginningOf(value);
    if (!nameFields.has(field)) return forms.get(field)?.test(value) ? value : undefined;
    const alias = this.#aliases.get(value) ?? `name-${this.#aliases.size + 1}`;
    this.#aliases.set(value, alias);
    return alias;
  }
}
