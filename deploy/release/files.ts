/** The names of the files of a release. */
import manifest from '../../package.json' with { type: 'json' };

export const { version } = manifest;
export const architecture = process.arch === 'x64' ? 'amd64' : process.arch;

export const files = {
  npm: `copyset-${version}.tgz`,
  debian: `copyset_${version}_${architecture}.deb`,
  image: `copyset-image-${version}-${architecture}.tar.gz`,
  // Helm would give it the name of the npm package.
  chart: `copyset-chart-${version}.tgz`,
  wheel: `copyset-${version}-py3-none-any.whl`,
  sdist: `copyset-${version}.tar.gz`,
  docs: `copyset-docs-${version}.tar.gz`,
  sbom: `copyset-sbom-${version}.cdx.json`,
  licenses: `copyset-licenses-${version}.tar.gz`,
} as const;
