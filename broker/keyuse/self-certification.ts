/** Turns a request for an OpenPGP self-certification into the digest that `sign` rules, limits and the audit log see. */

import { createPublicKey } from 'node:crypto';
import { shownContent } from '../approvals/governed-change.ts';
import { canonicalize } from '../audit/entry/canonical.ts';
import type { EntryDraft } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { distinct } from '../keys/public-keys.ts';
import { buildCertification, type Certification } from '../proto/openpgp-certification.ts';
import { keyMaterial } from '../proto/openpgp-format.ts';
import { certificationProblem, describeCertification } from './certification-fields.ts';
import type { ContentForApprovers } from './content-for-approvers.ts';
import type { Content } from './request-validation.ts';
import { type KeyPermitted, Refused } from './use.ts';

/** The newest self-signature wins, so one from the future would override later corrections. */
const MAX_AHEAD_MS = 300_000;

interface Request {
  readonly version: number;
  readonly algorithm: string;
  readonly content: Content | undefined;
}

/**
 * The policy sees the digest before the key is looked up. So the request states the public key, and `checkVersion` then
 * requires it to be the version's own.
 */
export class SelfCertification {
  readonly #fields: Certification;
  readonly problem: string | undefined;
  /** Undefined if there is a `problem`. */
  readonly content: Content | undefined;

  constructor(fields: Certification, request: Request) {
    this.#fields = fields;
    this.problem = requestProblem(request) ?? certificationProblem(fields, request.algorithm);
    if (this.problem === undefined)
      this.content = { kind: 'digest', bytes: buildCertification(fields, request.algorithm).digest };
  }

  /** @throws Refused */
  checkVersion(permitted: KeyPermitted): void {
    const problem = this.#versionProblem(permitted);
    if (problem !== undefined)
      throw new Refused(permitted, new Failure('REQUEST_INVALID', problem), permitted.decision);
  }

  #versionProblem({ version, decisionInputs }: KeyPermitted): string | undefined {
    const [spki, ...others] = distinct(version.objects);
    if (spki === undefined || others.length > 0) return 'OpenPGP needs the same key pair on each token';
    const jwk = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' }).export({
      format: 'jwk',
    });
    if (keyMaterial({ ...jwk })?.equals(this.#fields.publicKey.subarray(5)) !== true)
      return 'a version certifies only its own public key';
    if (this.#fields.signedAt * 1000 > decisionInputs.now + MAX_AHEAD_MS)
      return "the signature's time is in the future: check the clock";
    return undefined;
  }

  /**
   * The digest ties the approval to these exact bytes, and to the `input` of the audit entry. The text stays in the
   * document: it describes only the key, and as an attachment it could not be told from a message with the same bytes.
   */
  forApprovers(): ContentForApprovers {
    const signedDigest = Buffer.from(this.content?.bytes ?? []).toString('hex');
    const text = canonicalize({ ...describeCertification(this.#fields), signedDigest });
    return { content: shownContent('openpgp-certification', text) };
  }

  detail(): EntryDraft['detail'] {
    const { certifies, fingerprint, expires } = describeCertification(this.#fields);
    return { openpgp: { certifies, fingerprint, expires } };
  }
}

function requestProblem({ version, content }: Request): string | undefined {
  if (content !== undefined) return 'an OpenPGP certification takes no message or digest';
  if (version === 0) return 'an OpenPGP certification must name its key version';
  return undefined;
}
