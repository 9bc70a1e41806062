/**
 * Derives the JSON schemas of the admin API's results from the type `AdminService`, for its OpenAPI document. The
 * libraries that do this need the compiler API of TypeScript 5.
 */
import {
  API,
  type Checker,
  SignatureKind,
  SymbolFlags,
  type Type,
  TypeFlags,
  type TypeReference,
  type Symbol as TypeSymbol,
} from 'typescript/sync';
import { present } from '../../src/base/assert.ts';
import { operationNames } from '../../src/contracts/admin/operations.ts';
import { root } from '../process.ts';

export const resultSchemasPath = 'src/api/admin/http/generated/results.json';

type Schema = Readonly<Record<string, unknown>>;

/** Returns the content of the file: the result of each operation, and the named types that those refer to. */
export function printResultSchemas(): string {
  using cleanup = new DisposableStack();
  const api = cleanup.adopt(new API({ cwd: root }), (each) => each.close());
  const [project] = api.createSnapshot({ openProjects: [`${root}tools/docs/tsconfig.results.json`] }).getProjects();
  const { checker, program } = present(project, 'the TypeScript project');
  const file = present(program.getSourceFile(`${root}src/contracts/admin/contract.ts`), 'the contract');
  const module = present(checker.getSymbolAtLocation(file), 'the module of the contract');
  const service = present(checker.getMemberInModuleExports(module, 'AdminService'), 'AdminService');
  const converter = new Converter(checker);
  const results = operationNames.toSorted().map((name) => {
    const method = present(checker.getPropertyOfType(checker.getDeclaredTypeOfSymbol(service), name), name);
    const [signature] = checker.getSignaturesOfType(converter.typeOf(method), SignatureKind.Call);
    // The return type is a promise or an async iterable of the result.
    const returned = checker.getReturnTypeOfSignature(present(signature, `the signature of ${name}`));
    return [name, converter.convert(converter.firstArgumentOf(present(returned, `the result of ${name}`)))];
  });
  const schemas = [...converter.named].toSorted(([left], [right]) => (left < right ? -1 : 1));
  const document = {
    results: Object.fromEntries(results),
    schemas: Object.fromEntries(schemas.map(([name, { schema }]) => [name, schema])),
  };
  return `${print(document, [])}\n`;
}

/** Each operation and each field has a line of its own, so that changes of different fields can be merged. */
function print(value: unknown, path: readonly string[]): string {
  const isExpanded = path.length < 2 || (path[0] === 'schemas' && (path.length === 2 || path.at(-1) === 'properties'));
  if (!isExpanded) return JSON.stringify(value);
  const indent = '  '.repeat(path.length);
  const lines = Object.entries(value as object).map(
    ([key, each]) => `${indent}  "${key}": ${print(each, [...path, key])}`,
  );
  return `{\n${lines.join(',\n')}\n${indent}}`;
}

const primitives = [
  [TypeFlags.String | TypeFlags.TemplateLiteral, { type: 'string' }],
  [TypeFlags.Number, { type: 'number' }],
  [TypeFlags.Null, { type: 'null' }],
  [TypeFlags.Unknown, {}],
] as const;

class Converter {
  readonly named = new Map<string, { readonly type: Type; schema?: Schema }>();
  readonly #checker: Checker;

  constructor(checker: Checker) {
    this.#checker = checker;
  }

  typeOf(symbol: TypeSymbol): Type {
    return present(this.#checker.getTypeOfSymbol(symbol), `the type of ${symbol.name}`);
  }

  firstArgumentOf(type: Type): Type {
    return present(this.#checker.getTypeArguments(type as TypeReference)[0], 'a type argument');
  }

  /** Throws for a type that JSON cannot carry. */
  convert(type: Type): Schema {
    if (type.isUnionType()) return this.#union(type.getTypes().filter((each) => !isUndefined(each)));
    if (type.isLiteralType()) return { type: typeof type.value, enum: [type.value] };
    // A branded id is an intersection of a string with an object type.
    const parts = type.isIntersectionType() ? type.getTypes() : [type];
    const primitive = primitives.find(([flags]) => parts.some((part) => part.flags & flags));
    if (primitive !== undefined) return primitive[1];
    if (this.#checker.isArrayType(type)) return { type: 'array', items: this.convert(this.firstArgumentOf(type)) };
    const isPlain = (part: Type) =>
      part.isObjectType() &&
      !part.isTypeReference() &&
      this.#checker.getSignaturesOfType(part, SignatureKind.Call).length === 0;
    if (parts.every(isPlain)) return this.#reference(type) ?? this.#object(type);
    throw new Error(`A result of the admin API cannot have the type ${this.#checker.typeToString(type)}`);
  }

  #union(members: readonly Type[]): Schema {
    const values = members.flatMap((member) => (member.isLiteralType() ? [member.value] : []));
    const literals = [...Map.groupBy(values, (value) => typeof value)].map(([type, same]) =>
      type === 'boolean' && same.length === 2 ? { type } : { type, enum: same },
    );
    const anyOf = [...literals, ...members.filter((member) => !member.isLiteralType()).map((it) => this.convert(it))];
    return anyOf.length > 1 ? { anyOf } : present(anyOf[0], 'a member of a union');
  }

  /** Returns undefined unless the type has a name of its own. */
  #reference(type: Type): Schema | undefined {
    const name = type.getAliasTypeArguments().length === 0 ? type.getAliasSymbol()?.name : undefined;
    if (name === undefined) return undefined;
    const known = this.named.get(name);
    if (known !== undefined && known.type.id !== type.id) throw new Error(`Two types of results are named ${name}`);
    if (known === undefined) {
      this.named.set(name, { type });
      this.named.set(name, { type, schema: this.#object(type) });
    }
    return { $ref: `#/components/schemas/${name}` };
  }

  #object(type: Type): Schema {
    const fields = this.#checker
      .getPropertiesOfType(type)
      .map((symbol) => ({ symbol, type: this.typeOf(symbol) }))
      .filter((field) => !isUndefined(field.type));
    const properties = fields.map(({ symbol, type }) => {
      const description = symbol.getDocumentationComment(this.#checker).replaceAll(/\s+/g, ' ');
      return [symbol.name, { ...this.convert(type), ...(description !== '' && { description }) }];
    });
    const required = fields.filter(
      ({ symbol, type }) =>
        !(symbol.flags & SymbolFlags.Optional) && !(type.isUnionType() && type.getTypes().some(isUndefined)),
    );
    const [index] = this.#checker.getIndexInfosOfType(type);
    return {
      type: 'object',
      ...(properties.length > 0 && { properties: Object.fromEntries(properties) }),
      ...(required.length > 0 && { required: required.map(({ symbol }) => symbol.name) }),
      ...(index !== undefined && { additionalProperties: this.convert(index.valueType) }),
    };
  }
}

/** JSON leaves out a field whose value is undefined. */
function isUndefined({ flags }: Type): boolean {
  return (flags & TypeFlags.Undefined) !== 0;
}
