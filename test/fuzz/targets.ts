import type { FuzzTarget } from './target.ts';
import { differences } from './targets/differences.ts';
import { forms } from './targets/forms.ts';
import { http } from './targets/http.ts';
import { hubApi } from './targets/hub.ts';
import { policies } from './targets/policies.ts';
import { signatures } from './targets/signatures.ts';
import { tensors } from './targets/tensors.ts';
import { xet } from './targets/xet.ts';
import { xml } from './targets/xml.ts';

export const targets: Readonly<Record<string, FuzzTarget>> = {
  http,
  signatures,
  forms,
  xml,
  policies,
  hub: hubApi,
  xet,
  tensors,
  differences,
};
