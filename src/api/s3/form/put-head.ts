/** Turns the fields of a form into the headers of PutObject. A field that would have no effect is refused. */
import { s3Error } from '../errors.ts';
import { checksumKindOf } from '../fields/checksums.ts';
import { putObject } from '../operations/objects.ts';
import { taggingHeader } from '../operations/tagging.ts';
import { HeaderFields, type RequestHead, toHeader } from '../request.ts';
import { covers } from '../routes.ts';
import { formFields, hasMeaning, plainHeaders, renamedFields } from './field-names.ts';
import type { Form } from './form.ts';

/** Returns the head of the PutObject request that means the same as the form. */
export function putHead(head: RequestHead, { fields }: Form): RequestHead {
  const ofSender = ['host', 'referer', 'user-agent'].flatMap((name) =>
    head.headers.all(name).map((each) => [name, each]),
  );
  const ofObject = [...fields].flatMap(([name, value]) => headerOfField(name, value, fields.has('policy')));
  // The size of the file is not known before its end.
  const headers = new HeaderFields([...ofSender.flat(), ...ofObject, 'transfer-encoding', 'chunked']);
  return { ...head, method: 'PUT', headers };
}

function headerOfField(field: string, value: string, hasPolicy: boolean): string[] {
  // A form sends its empty inputs, too. Browsers know no Content-Type for many files.
  if (formFields.has(field) || (value === '' && plainHeaders.has(field))) return [];
  if (!hasMeaning(field)) {
    // Upload libraries add fields of their own. A signed policy has named each of them.
    if (hasPolicy) return [];
    throw s3Error('InvalidArgument', `The field ${field} is unknown. Fields that begin with x-ignore- are ignored`);
  }
  const name = renamedFields.get(field) ?? field;
  const isDeclared = name.startsWith('x-amz-') && putObject.headers.some((each) => covers(each, name));
  if (!(isDeclared || renamedFields.has(field) || plainHeaders.has(name) || checksumKindOf(name) !== undefined))
    throw s3Error('NotImplemented', `PostObject with the field ${field} is not supported`);
  const text = field === 'tagging' ? taggingHeader(value) : value;
  return toHeader('field', [name, text]);
}
