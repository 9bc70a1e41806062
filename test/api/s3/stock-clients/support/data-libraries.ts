/** Python libraries for data sets and models. */
import { type PythonTool, pythonTool, pythonToolOnDebian, run } from '../python-tool.ts';
import { type Missing, output } from './presence.ts';

/** Fixed versions, because DuckDB loads only an extension of its own version. */
const packages = [
  'pyarrow==27.0.0',
  'deltalake==1.8.0',
  's3fs==2027.1.0',
  'duckdb==2.0.0',
  'duckdb-extension-httpfs==2.0.0',
];

export function dataLibraries(): Promise<PythonTool | Missing> {
  return pythonTool('data-libraries', packages);
}

/** Installs DuckDB's S3 support for this home directory. DuckDB would download it on first use. */
export async function installHttpfs(python: string, home: string): Promise<void> {
  const program = `
import duckdb, duckdb_extension_httpfs, pathlib
[extension] = pathlib.Path(duckdb_extension_httpfs.__file__).parent.rglob('*.duckdb_extension')
duckdb.execute(f"INSTALL '{extension}'")`;
  await output(python, ['-c', program], { PATH: process.env.PATH, HOME: home });
}

/** PyTorch comes from Debian, because the Python package index has it only with gigabytes of GPU libraries. */
export async function torchConnector(): Promise<PythonTool | Missing> {
  const { code } = await run('/usr/bin/python3', ['-c', 'import importlib.util as i; exit(not i.find_spec("torch"))']);
  if (code !== 0) return { missing: 'PyTorch is not installed (Debian package python3-torch)' };
  return pythonToolOnDebian('s3torchconnector', ['s3torchconnector==1.5.0', 's3torchconnectorclient==1.5.0']);
}
