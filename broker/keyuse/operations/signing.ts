/** Implements raw signing of a message or digest that the caller supplies, and of an OpenPGP self-certification. */

import type { Caller } from '../../identity/caller.ts';
import { ecdsaToDer, FACTS, releasedSignature } from '../../keys/algorithms.ts';
import type { Certification } from '../../proto/openpgp-certification.ts';
import { requestDigest } from '../../proto/statements.ts';
import { contentForApprovers } from '../content-for-approvers.ts';
import type { Call } from '../idempotency/call.ts';
import {
  type Content,
  describeContent,
  requireMessage,
  signingInput,
  validated,
} from '../request-validation.ts';
import { SelfCertification } from '../self-certification.ts';
import type { OperationParts } from '../steps/operation.ts';
import type { CompletedUse, KeyPermitted, TokenWork } from '../use.ts';
import { contentDigestOf } from '../use-entry.ts';
import { describeSignature, type SignatureCheck } from './signature-check.ts';
import { anyDigestRecheck, assertContentFits, signedContentProblem } from './signed-content.ts';

export interface SignRequest {
  readonly key: string;
  /** 0 selects the newest active version. */
  readonly version: number;
  /** Empty selects the only algorithm of the key version. */
  readonly algorithm: string;
  readonly content: Content | undefined;
  readonly der: boolean;
  /** A checksum list for `covers: manifest`. Absent or empty if the request has none. */
  readonly manifest?: Uint8Array;
  /** In place of `content`. */
  readonly certification?: Certification | undefined;
}

interface Signed extends CompletedUse {
  readonly signature: Uint8Array;
}

export class Signing {
  readonly #parts: OperationParts;
  readonly #check: SignatureCheck;

  constructor(parts: OperationParts, check: SignatureCheck) {
    this.#parts = parts;
    this.#check = check;
  }

  sign(caller: Caller, call: Call, sent: SignRequest): Promise<Signed> {
    const certification = sent.certification && new SelfCertification(sent.certification, sent);
    const request = certification ? { ...sent, content: certification.content } : sent;
    const { content, der, manifest } = request;
    call.isOfList = (manifest?.length ?? 0) > 0;
    const parts = this.#parts;
    return parts.useKey(caller, call, {
      intent: {
        operation: 'sign',
        request,
        content: content?.kind ?? 'none',
        bytes: content?.bytes.length ?? 0,
        digest: content && requestDigest(content.kind, content.bytes),
        isContentCurrent: anyDigestRecheck(parts, caller, request),
        isSelfCertification: certification !== undefined,
      },
      problem: () => certification?.problem ?? signedContentProblem(parts, caller, request),
      plan: (permitted) => {
        assertContentFits(parts, permitted, request);
        return this.#plan(permitted, validated(content), manifest, certification);
      },
      outcome: (value, { jose }) => {
        const signature = releasedSignature(jose, value);
        return {
          result: { signature: der ? ecdsaToDer(signature) : signature },
          output: describeSignature(jose, signature),
          detail: certification?.detail(),
        };
      },
    });
  }

  #plan(
    permitted: KeyPermitted,
    content: Content,
    manifest: Uint8Array | undefined,
    certification: SelfCertification | undefined,
  ): TokenWork<Uint8Array> {
    certification?.checkVersion(permitted);
    const { jose } = permitted;
    const data = dataToSign(permitted, content);
    const input = describeContent(content, FACTS[jose].hash, data);
    return {
      input,
      run: (token, { object, permitted: left }, context) => {
        const handed = left?.[jose] === 'message' ? requireMessage(content) : data;
        token.reserve(() => contentDigestOf(input));
        return token.sign({ object, algorithm: jose, data: handed }, context);
      },
      check: (signature, serial) => this.#check.findFault(permitted, data, signature, serial),
      shown: () => ({
        ...(certification?.forApprovers() ?? contentForApprovers(content)),
        manifest: manifest?.length ? { list: manifest, input } : undefined,
      }),
    };
  }
}

/** Reuses the SHA-256 that the policy saw, so that a message is hashed once. */
function dataToSign({ jose, decisionInputs: { digest } }: KeyPermitted, content: Content): Uint8Array {
  const isHashed = digest !== undefined && content.kind === 'message' && FACTS[jose].hash === 'sha256';
  return isHashed ? Buffer.from(digest.slice('sha256:'.length), 'hex') : signingInput(content, jose);
}
