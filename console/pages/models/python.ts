/** The lines of Python that load a revision with the library for which it was made. */
import type { Details } from '../../../src/contracts/hub/details.ts';
import type { Revision } from './data.ts';

/** Gets the arguments that name the repository and the commit. */
type Lines = (names: string) => string;

const pretrained = (module: string, name: string, variable = 'model'): Lines => {
  return (names) => `from ${module} import ${name}\n${variable} = ${name}.from_pretrained(${names})`;
};

const download: Lines = (names) => `from huggingface_hub import snapshot_download\npath = snapshot_download(${names})`;

/** These libraries get a downloaded folder, which is the one way to load a commit that all their releases have. */
const fromFolder = (imports: string, load: string): Lines => {
  return (names) => `${imports}\n${download(names)}\n${load}`;
};

const libraries = new Map<unknown, Lines>([
  ['transformers', pretrained('transformers', 'AutoModel')],
  ['diffusers', pretrained('diffusers', 'DiffusionPipeline', 'pipeline')],
  [
    'sentence-transformers',
    (names) => `from sentence_transformers import SentenceTransformer\nmodel = SentenceTransformer(${names})`,
  ],
  ['timm', fromFolder('import timm', 'model = timm.create_model(f"local-dir:{path}", pretrained=True)')],
]);

/** The files of any other library are only downloaded. */
export function pythonLines({ repository: { id, type }, commit }: Revision, { library_name }: Details): string {
  const names = `"${id}", revision="${commit.id}"`;
  if (type === 'datasets') return `from datasets import load_dataset\nrows = load_dataset(${names}, streaming=True)`;
  if (type === 'kernels') return `from kernels import get_kernel\nkernel = get_kernel(${names})`;
  return (libraries.get(library_name) ?? download)(names);
}
