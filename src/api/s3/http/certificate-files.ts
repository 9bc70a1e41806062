/** Reads the certificate files of the S3 API, and reads them again when they change. */

import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import type { BackgroundJob, JobRules, JobRunner } from '../../../base/jobs/runner.ts';
import { readAuthorities } from '../../../base/net/authorities-file.ts';
import { checkKeyPair } from '../../../base/net/key-pair.ts';
import type { Log } from '../../../base/observe/log.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { findFlaw } from './certificate-flaws.ts';
import { type Certificate, contextOptions } from './http-server.ts';

export type CertificateFiles = {
  readonly cert: string;
  readonly key: string;
  readonly clientCa?: string | undefined;
};

/** The files are polled, because polling also notices a file that is replaced through a symlink, as in Kubernetes. */
const pollEveryMs = 5_000;

export async function readCertificate(files: CertificateFiles): Promise<Certificate> {
  const { cert, key, clientCa } = files;
  const certificate = {
    cert: await readTextFile(cert),
    key: await readTextFile(key),
    clientCa: clientCa === undefined ? undefined : await readAuthorities(clientCa),
  };
  checkKeyPair({ ...contextOptions(certificate), ...certificate }, files);
  return certificate;
}

type WatchOptions = {
  readonly files: CertificateFiles;
  readonly current: Certificate;
  readonly onChange: (certificate: Certificate) => void;
  readonly runner: JobRunner;
  readonly log: Log;
};

/**
 * Polls the files and calls `onChange` for each new certificate. If the files are invalid, perhaps because only one of
 * them has been replaced so far, the previous certificate stays in use. A certificate with a flaw does not replace a
 * valid one either, and makes the job fail, so that `status` reports it.
 */
export function watchCertificate(api: 'S3' | 'admin', options: WatchOptions): BackgroundJob {
  const { files, onChange, runner, log } = options;
  let current = options.current;
  const rules: JobRules = { on: 'every-node', withOldCatalog: 'run', pauseMs: pollEveryMs };
  return runner.every(`certificate of the ${api} API`, rules, async () => {
    const certificate = await readCertificate(files).catch((cause: unknown) => {
      const { code, message } = toCopysetError(cause);
      throw new CopysetError(code, `${message}. The previous certificate stays in use`, { cause });
    });
    const flaw = findFlaw(certificate, current);
    const isNew = JSON.stringify(certificate) !== JSON.stringify(current);
    // A flaw in the client CA file may be harmless, so it is no reason to give up a valid certificate.
    const mayReplace = flaw === undefined || [flaw.file, 'cert'].some((file) => file === findFlaw(current)?.file);
    if (isNew && mayReplace) {
      onChange(certificate);
      current = certificate;
      log.info('The TLS certificate changed. New connections use the new one.', { path: files.cert });
    }
    if (flaw === undefined) return;
    const effect = mayReplace ? 'clients may fail to connect' : 'the previous certificate stays in use';
    throw new CopysetError('request.invalid', `${files[flaw.file]} ${flaw.problem}, so ${effect}. ${flaw.advice}`);
  });
}
