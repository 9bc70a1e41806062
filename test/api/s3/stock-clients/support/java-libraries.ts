/** Java clients are resolved by Maven and run from source. */
import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { installOnce } from './install.ts';
import { type Missing, output } from './presence.ts';

type JavaLibraries = { readonly classpath: string };

/** Each answer costs the start of a JVM, so it is kept. */
let versions: { readonly java: string; readonly maven: string } | undefined;

/** Returns undefined if Java and Maven are in PATH, otherwise what to do. Debian 12 has only older versions. */
export function whyNoJava(): string | undefined {
  const printed = (program: string) => spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout ?? '';
  versions ??= { java: printed('javac'), maven: printed('mvn') };
  const [, major, minor] = /Apache Maven (\d+)\.(\d+)/.exec(versions.maven) ?? [];
  const hasMaven = Number(major) > 3 || (Number(major) === 3 && Number(minor) >= 10);
  if (hasMaven && Number(/^javac (\d+)/.exec(versions.java)?.[1]) >= 25) return undefined;
  return 'Java 25 or Maven 3.10 is missing. Install both, for example with: micromamba install openjdk=25 maven=3.10';
}

/**
 * Installs artifacts, given as `group:artifact:version`, with all that they need except the `excluded`
 * `group:artifact`.
 */
async function javaLibraries(
  name: string,
  artifacts: readonly string[],
  excluded = 'none:none',
): Promise<JavaLibraries | Missing> {
  const missing = whyNoJava();
  if (missing !== undefined) return { missing };
  const installed = await installOnce(name, [...artifacts, excluded].join(' '), async (folder) => {
    const project = join(folder, 'pom.xml');
    await writeFile(project, projectOf(artifacts, excluded));
    const args = ['-q', '-B', '-f', project, 'dependency:copy-dependencies', '-DoutputDirectory=jars'];
    await output('mvn', args, process.env);
  });
  return 'missing' in installed ? installed : { classpath: `${installed.folder}/jars/*` };
}

function projectOf(artifacts: readonly string[], excluded: string): string {
  const coordinates = (artifact: string) => {
    const [group, name, version] = artifact.split(':');
    const id = `<groupId>${group}</groupId><artifactId>${name}</artifactId>`;
    return version === undefined ? id : `${id}<version>${version}</version>`;
  };
  const exclusion = `<exclusions><exclusion>${coordinates(excluded)}</exclusion></exclusions>`;
  const dependencies = artifacts.map((each) => `<dependency>${coordinates(each)}${exclusion}</dependency>`);
  return `<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
${coordinates('test:clients:1')}
<dependencies>${dependencies.join('\n')}</dependencies></project>`;
}

/** Hadoop's S3A file system, without the 600 MB bundle of all AWS clients. */
export function hadoop(): Promise<JavaLibraries | Missing> {
  const artifacts = [
    'org.apache.hadoop:hadoop-aws:3.5.0',
    'org.apache.hadoop:hadoop-client-api:3.5.0',
    'org.apache.hadoop:hadoop-client-runtime:3.5.0',
    'org.apache.commons:commons-lang3:3.17.0',
    'org.slf4j:slf4j-nop:1.7.36',
    'software.amazon.awssdk:s3-transfer-manager:2.35.4',
  ];
  return javaLibraries('hadoop', artifacts, 'software.amazon.awssdk:bundle');
}

/** The servers of HDFS. */
export function hdfsServers(): Promise<JavaLibraries | Missing> {
  return javaLibraries(
    'hdfs',
    ['hadoop-hdfs', 'hadoop-common', 'hadoop-hdfs-client'].map((name) => `org.apache.hadoop:${name}:3.5.0`),
  );
}

/** An old version, which still compares an ETag with an MD5 of its own. */
export function oldAwsSdk(): Promise<JavaLibraries | Missing> {
  return javaLibraries('aws-sdk-java-2.29', ['software.amazon.awssdk:s3:2.29.52']);
}

export function newestAwsSdk(): Promise<JavaLibraries | Missing> {
  return javaLibraries('aws-sdk-java', ['software.amazon.awssdk:s3:2.61.10']);
}
