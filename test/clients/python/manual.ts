/** The examples of docs/python.md, and the stores on which they and the package's tests run. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { awsEnvironment } from '../../api/s3/stock-clients/python-tool.ts';
import { TestSite } from '../../support/joined-sites.ts';
import { testCertificate } from '../../support/test-certificate.ts';
import { pythonProject } from './wheel.ts';

const page = await readFile(join(pythonProject, '../docs/python.md'), 'utf8');

export const manualExamples = [...page.matchAll(/^```python\n(.*?)^```$/gms)].map(([, code = '']) => code);

/** `env` has the AWS variables for the store's root key. */
export type PythonStore = AsyncDisposable & { readonly env: NodeJS.ProcessEnv };

/** Starts a store with the objects that the examples read. */
export async function startManualStore(): Promise<PythonStore> {
  const site = await TestSite.start('a');
  for (const bucket of ['runs', 'results', 'data']) await site.admin.createBucket({ bucket });
  await site.client().putObject({ Bucket: 'runs', Key: 'large/step-7/.metadata', Body: 'done' });
  await site.client().putObject({ Bucket: 'data', Key: 'train/cat/1.txt', Body: 'meow' });
  await site.client().putObject({ Bucket: 'data', Key: 'train/dog/1.txt', Body: 'woof' });
  return storeOf(site, {});
}

/** Starts an empty store with TLS, whose certificate it writes into the folder. */
export async function startTlsStore(folder: string): Promise<PythonStore> {
  const [tlsCert, tlsKey] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  await writeFile(tlsCert, testCertificate.cert);
  await writeFile(tlsKey, testCertificate.key);
  return storeOf(await TestSite.start('a', { tlsCert, tlsKey }), { AWS_CA_BUNDLE: tlsCert });
}

function storeOf(site: TestSite, variables: NodeJS.ProcessEnv): PythonStore {
  const env = { ...awsEnvironment({ endpoint: site.server.endpoint, ...site.server.credentials }), ...variables };
  return { env, [Symbol.asyncDispose]: () => site[Symbol.asyncDispose]() };
}
