/** Reads the certificate files of the S3 API, and reads them again when they change. */
import { readFile } from 'node:fs/promises';
import type { CallOptions } from '../../../base/async/abort.ts';
import type { Clock } from '../../../base/clock.ts';
import { CopysetError, toCopysetError } from '../../../base/errors.ts';
import type { Log } from '../../../base/observe/log.ts';
import { type Certificate, checkCertificate } from './http-server.ts';

export type CertificateFiles = {
  readonly cert: string;
  readonly key: string;
  readonly clientCa?: string | undefined;
};

/** The files are polled, because polling also notices a file that is replaced through a symlink, as in Kubernetes. */
const pollEveryMs = 5_000;

export async function readCertificate(files: CertificateFiles): Promise<Certificate> {
  const read = async (path: string) => {
    try {
      return await readFile(path, 'utf8');
    } catch (cause) {
      throw new CopysetError('request.invalid', `Cannot read the TLS file: ${(cause as Error).message}`, { cause });
    }
  };
  const { cert, key, clientCa } = files;
  const certificate = {
    cert: await read(cert),
    key: await read(key),
    clientCa: clientCa === undefined ? undefined : await read(clientCa),
  };
  try {
    checkCertificate(certificate);
  } catch (cause) {
    const reason = (cause as Error).message;
    throw new CopysetError('request.invalid', `${cert} and ${key} are not a valid pair: ${reason}`, { cause });
  }
  return certificate;
}

type WatchOptions = {
  readonly files: CertificateFiles;
  readonly current: Certificate;
  readonly onChange: (certificate: Certificate) => void;
  readonly clock: Clock;
  readonly log: Log;
};

/**
 * Polls the files and calls `onChange` for each new certificate, until the signal aborts. If the files are invalid,
 * perhaps because only one of them has been replaced so far, the previous certificate stays in use.
 */
export async function watchCertificate(options: WatchOptions, { signal }: Required<CallOptions>): Promise<void> {
  const { files, onChange, clock, log } = options;
  let current = JSON.stringify(options.current);
  let lastProblem: string | undefined;
  for (;;) {
    try {
      await clock.sleep(pollEveryMs, { signal });
      const certificate = await readCertificate(files);
      lastProblem = undefined;
      if (JSON.stringify(certificate) === current) continue;
      current = JSON.stringify(certificate);
      onChange(certificate);
      log.info('The TLS certificate changed. New connections use the new one.', { path: files.cert });
    } catch (error) {
      if (signal?.aborted) return;
      const { message } = toCopysetError(error);
      if (message === lastProblem) continue;
      lastProblem = message;
      log.error('The TLS files changed but cannot be used. The previous certificate stays in use.', {
        error: toCopysetError(error),
      });
    }
  }
}
