/** The broker's own X.509-SVID where it comes from the Workload API: held to the same checks as a replaced file. */

import type { AgentAnswers } from '../../identity/bundles/workload-api/parent/agent-answers.ts';
import type { ServerCertificate } from '../../identity/x509/server-certificate.ts';
import { successor } from './successors.ts';
import { NotTaken } from './taken-files.ts';

export class OwnSvid {
  value: ServerCertificate;
  /** Why the agent's latest is not `value`; empty when it is. */
  refusal = '';
  readonly #answers: Pick<AgentAnswers, 'svid'>;

  /** @param before what the broker has shown so far @throws NotTaken */
  constructor(
    answers: Pick<AgentAnswers, 'svid'>,
    trustDomain: string,
    before: ServerCertificate | undefined,
    now: number,
  ) {
    this.#answers = answers;
    this.value = this.#read(before, now);
    if (this.value.uri?.startsWith(`spiffe://${trustDomain}/`) !== true)
      throw new NotTaken(
        `workload_api: the X.509-SVID is for ${this.value.uri}, which is not of ${trustDomain}`,
      );
  }

  /** Takes the agent's latest if it is another and good. One that was not valid yet may be so now. @returns whether it did */
  look(now: number): boolean {
    this.refusal = '';
    if (this.#answers.svid?.certificate === this.value.certificate) return false;
    try {
      this.value = this.#read(this.value, now);
    } catch (error) {
      if (!(error instanceof NotTaken)) throw error;
      this.refusal = error.message;
    }
    return this.refusal === '';
  }

  #read(before: ServerCertificate | undefined, now: number): ServerCertificate {
    const { certificate = '', key = '' } = this.#answers.svid ?? {};
    try {
      return successor(certificate, key, before, now);
    } catch (cause) {
      if (!(cause instanceof NotTaken)) throw cause;
      throw new NotTaken(`workload_api: ${cause.message}`, { cause });
    }
  }
}
