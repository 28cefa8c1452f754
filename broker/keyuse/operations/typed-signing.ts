/** Implements typed signing: the broker builds a `TypedRequest`'s content for the chosen key and audits its digest. */

import { hash as digestNow } from 'node:crypto';
import type { OperationContext } from '../../../hsm-adapters/adapter.ts';
import type { TypedOperation } from '../../../policy/operations.ts';
import { claimSetsOf } from '../../approvals/request/verified-claims.ts';
import { digestsOf } from '../../audit/entry/digests.ts';
import type { DigestedContent } from '../../audit/entry/entry.ts';
import { sameBytes } from '../../common/crypto/same-bytes.ts';
import { toFailure } from '../../common/errors/adapter-failure.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import { callerFields } from '../../identity/caller-facts.ts';
import { FACTS, releasedSignature } from '../../keys/algorithms.ts';
import { kidOf } from '../../keys/key-catalog.ts';
import { distinct } from '../../keys/public-keys.ts';
import type { IssuedCertificate } from '../../state/tables/certificate-rows.ts';
import { factsForApprovers } from '../content-for-approvers.ts';
import type { GuardedToken } from '../guarded-token.ts';
import type { Call } from '../idempotency/call.ts';
import type { RetryState } from '../idempotency/retry-state.ts';
import type { StoredResult } from '../idempotency/stored-request.ts';
import { allowedOperations } from '../key-checks.ts';
import { describeContent } from '../request-validation.ts';
import type { KeyOperation, OperationParts, Outcome } from '../steps/operation.ts';
import type { BuiltContent, SigningKey, TypedRequest } from '../typed-request.ts';
import { type CompletedUse, type KeyPermitted, type Permitted, Refused, type TokenWork } from '../use.ts';
import { contentDigestOf } from '../use-entry.ts';
import { describeSignature, type SignatureCheck } from './signature-check.ts';

/** The audit entry's `input` if the request fails before any content is built. */
const NOTHING_BUILT: DigestedContent = { kind: 'message', bytes: 0 };

interface SignedDocument {
  readonly result: Uint8Array;
}

interface SignedContent extends Pick<BuiltContent, 'finish'> {
  readonly certificate: BuiltContent['certificate'];
  readonly detail: BuiltContent['detail'];
  readonly input: DigestedContent;
  /** What the signature covers: the content, or its digest. */
  readonly data: Uint8Array;
  readonly signature: Uint8Array;
}

/** Resolves once the certificate is durably recorded, and so can be revoked. */
export type OnIssued = (certificate: Omit<IssuedCertificate, 'issuedAt'>) => Promise<void>;

export class TypedSigning {
  readonly #parts: OperationParts;
  readonly #check: SignatureCheck;
  readonly #onIssued: OnIssued;

  constructor(parts: OperationParts, check: SignatureCheck, onIssued: OnIssued) {
    this.#parts = parts;
    this.#check = check;
    this.#onIssued = onIssued;
  }

  sign(caller: Caller, call: Call, request: TypedRequest): Promise<CompletedUse & SignedDocument> {
    return this.#parts.useKey(caller, call, this.#operation(request));
  }

  #operation(request: TypedRequest): KeyOperation<SignedContent, SignedDocument> {
    const { operation, content = 'typed', bytes, type, facts, expiresAt } = request;
    const isContentCurrent = ({ version }: Permitted): boolean =>
      request.isContentCurrent?.(distinct(version?.objects ?? [])) !== false;
    return {
      intent: { operation, request, content, bytes, typed: { type, facts }, expiresAt, isContentCurrent },
      restrict: (permitted, use) => {
        if (!isContentCurrent(permitted)) throw new Refused(use, denied(), permitted.decision);
        if (use.call.request !== undefined) use.call.request.origin = originOf(request);
        return restrictToSigners(request, permitted);
      },
      rebuildAt: async (at) => request.rebuildAt && this.#operation(await request.rebuildAt(at)),
      plan: (permitted) => this.#plan(request, permitted),
      outcome: (signed, permitted) => this.#outcome(signed, permitted),
    };
  }

  #plan(request: TypedRequest, permitted: KeyPermitted): TokenWork<SignedContent> {
    const { jose } = permitted;
    const { hash } = FACTS[jose];
    const build = contentBuilder(request, permitted);
    return {
      input: NOTHING_BUILT,
      run: async (token, { object, permitted: left }, context) => {
        const { content, finish, certificate, detail } = await build(token, context);
        const data = hash === undefined ? content.bytes : digestNow(hash, content.bytes, 'buffer');
        const input = describeContent(content, hash, data);
        token.reserve(() => contentDigestOf(input), input);
        const handed = left?.[jose] === 'message' ? content.bytes : data;
        const signature = await token.sign({ object, algorithm: jose, data: handed }, context);
        return { finish, certificate, detail, input, data, signature };
      },
      check: ({ data, signature }, serial) => this.#check.findFault(permitted, data, signature, serial),
      shown: () => factsForApprovers(request.type, request.forApprovers ?? request.facts),
    };
  }

  #outcome(signed: SignedContent, permitted: KeyPermitted): Outcome<SignedDocument> {
    const { finish, certificate, input } = signed;
    const signature = releasedSignature(permitted.jose, signed.signature);
    const output = describeSignature(permitted.jose, signature);
    const bytes = finish(signature);
    const result = { result: bytes };
    if (certificate === undefined) return { result, output, detail: signed.detail };
    const detail = { ...signed.detail, certificate };
    const store = () => this.#storeCertificate(permitted, certificate, { bytes, input, output, detail });
    return { result, output, detail, store };
  }

  /** Records a certificate before its release, so that it can be revoked and is never signed twice. */
  async #storeCertificate(
    { caller, version, call, decisionInputs }: KeyPermitted,
    certificate: NonNullable<BuiltContent['certificate']>,
    result: StoredResult,
  ): Promise<Failure | undefined> {
    const asker = callerFields(caller);
    const holder = { workload: asker.subject, credential: digestsOf(asker).join(' ') };
    try {
      await this.#onIssued({ ...certificate, ...holder, key: version.name, version: version.version });
      await call.request?.keep({ ...result, claimSets: claimSetsOf(decisionInputs.attested) });
      return undefined;
    } catch (cause) {
      const reason = cause instanceof Failure && cause.reason === 'STATE_UNAVAILABLE' ? cause.reason : 'BUSY';
      const message = 'the certificate could not be stored, so it is withheld';
      return new Failure(reason, message, { performed: 'yes', cause });
    }
  }

  /** True if the caller has any rule for the operation and key. Check it first: parsing content costs more. */
  mayRequest(caller: Caller, operation: TypedOperation, key: string): boolean {
    if (this.#parts.callerValidator.rejectionReason(caller) !== undefined) return false;
    return allowedOperations(this.#parts.policy(), caller, key).includes(operation);
  }

  /** Refuses a request whose content is invalid. @throws Failure, audited */
  refuse(
    caller: Caller,
    call: Call,
    request: { readonly operation: TypedOperation; readonly key: string; readonly algorithm: string },
    failure: Failure,
  ): Promise<never> {
    const intent = { operation: request.operation, request, content: 'typed', bytes: 0 } as const;
    return this.#parts.useKey(caller, call, { intent, failure });
  }
}

/** A finished payload has the caller's dates, and a DSSE envelope has none. */
function originOf({ operation, content }: TypedRequest): RetryState['origin'] {
  return operation === 'sign-dsse' || content === 'payload' ? 'built' : 'generated';
}

/** Returns a function that builds the content for a token's public key. A second token with that key gets the same content. */
function contentBuilder(
  request: TypedRequest,
  { jose, version, call }: KeyPermitted,
): (token: GuardedToken, context: OperationContext) => Promise<BuiltContent> {
  // All tries share their random values, so that they sign identical bytes.
  const randoms: Uint8Array[] = call.request?.randoms ?? [];
  let built: { readonly publicKey: Uint8Array; readonly content: BuiltContent } | undefined;
  return async (token, context) => {
    const publicKey = token.publicKeyOf(version);
    if (built !== undefined && sameBytes(built.publicKey, publicKey)) return built.content;
    let drawn = 0;
    const key: SigningKey = {
      algorithm: jose,
      publicKey,
      kid: kidOf(publicKey),
      random: async (length) => {
        const place = drawn++;
        const value = randoms[place] ?? (await token.random(length, context));
        // A second attempt may have drawn this value meanwhile, and signed it.
        randoms[place] ??= value;
        return randoms[place];
      },
    };
    built = { publicKey, content: await request.build(key) };
    return built.content;
  };
}

/** Keeps the tokens that can sign this request, if the version has a different key on each. @throws Refused */
function restrictToSigners({ signers }: TypedRequest, permitted: KeyPermitted): KeyPermitted {
  const { objects } = permitted.version;
  if (signers === undefined || objects.length === 1) return permitted;
  const all = distinct(objects);
  if (all.length === 1) return permitted;
  let able: readonly Uint8Array[];
  try {
    able = signers(all);
  } catch (error) {
    throw new Refused(permitted, toFailure(error), permitted.decision);
  }
  const fitting = objects.filter(({ publicKey }) => able.some((one) => sameBytes(one, publicKey)));
  return fitting.length === 0
    ? permitted
    : { ...permitted, only: new Set(fitting.map(({ tokenSerial }) => tokenSerial)) };
}
