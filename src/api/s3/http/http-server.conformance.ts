/** Tests of the guarantees in http-server.ts over real sockets. */

import { describe } from 'vitest';
import { type StartS3Api, startTestS3Api } from '../../../../test/support/s3-api.ts';
import { clientConformance } from './conformance/clients.conformance.ts';
import { fairnessConformance } from './conformance/fairness.conformance.ts';
import { lateReplyConformance } from './conformance/late-replies.conformance.ts';
import { overloadConformance } from './conformance/overload.conformance.ts';
import { pipeliningConformance } from './conformance/pipelining.conformance.ts';
import { requestConformance } from './conformance/requests.conformance.ts';
import { signsOfLifeConformance } from './conformance/signs-of-life.conformance.ts';
import type { Certificate } from './http-server.ts';

export function httpServerConformance(tls?: Certificate): void {
  const start: StartS3Api = (options) => startTestS3Api({ ...options, tls });
  describe(titleOf(tls), () => {
    requestConformance(start);
    pipeliningConformance(start);
    clientConformance(start);
    lateReplyConformance(start);
    signsOfLifeConformance(start);
    overloadConformance(start);
  });
}

/** These tests fill the server's memory and wait for its real timers, so they belong in system tests. */
export function httpServerFairness(tls?: Certificate): void {
  describe(titleOf(tls), () => {
    fairnessConformance((options) => startTestS3Api({ ...options, tls }));
  });
}

function titleOf(tls: Certificate | undefined): string {
  return `the HTTP server${tls === undefined ? '' : ' with TLS'}`;
}
