/** Follows the steps of a real request for `policy explain`, but reserves and writes nothing. */

import { randomBytes } from 'node:crypto';
import type { DecisionInputs, KeyUseQuery, RuleVerdict } from '../../../policy/decision.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Reason } from '../../proto/reasons.ts';
import { type ContentForApprovers, contentForApprovers } from '../content-for-approvers.ts';
import { limitFailure } from '../enforcement/limit-failure.ts';
import type { RuleRefusals } from '../enforcement/rule-refusals.ts';
import { Call } from '../idempotency/call.ts';
import { signingProblem } from '../request-validation.ts';
import { type RefusalHandler, Refused, type Use } from '../use.ts';
import { decide } from './decide.ts';
import type { StepParts } from './parts.ts';
import { permit, withOnlyAlgorithm } from './permit.ts';
import { reserve } from './reserve.ts';
import { validateRequest } from './validate.ts';

interface DryRunResult {
  /** The deciding rule, or empty if there is none. */
  readonly rule: string;
  readonly policyHash: string;
  readonly considered: readonly RuleVerdict[];
  /** All reasons to refuse the request. A real caller would get the first. Empty if the request would be served. */
  readonly refusals: readonly { readonly reason: Reason; readonly text: string }[];
}

export class KeyUseDryRun {
  readonly #parts: StepParts;

  constructor(parts: StepParts) {
    this.#parts = parts;
  }

  async evaluate(query: KeyUseQuery & { readonly decisionInputs: DecisionInputs }): Promise<DryRunResult> {
    const { operation, key, algorithm, decisionInputs } = query;
    const { version } = decisionInputs;
    const refusals: Refused[] = [];
    const onRefusal: RefusalHandler = (refused) => void refusals.push(refused);
    const caller = hypotheticalCaller(query.spiffeId, decisionInputs);
    const call = new Call(Number.POSITIVE_INFINITY);
    const use: Use = { caller, call, operation, key, algorithm, decisionInputs };
    const { considered, policyHash } = this.#parts.policy().explain({
      ...query,
      frozenRules: this.#parts.freezes.rules,
      viewAgeMs: this.#parts.freshness?.ageMs(),
      algorithm: withOnlyAlgorithm(this.#parts, use, version).algorithm,
    });
    let rule = '';
    let ruleRefusals: RuleRefusals | undefined;
    try {
      // As in the CLI, an empty algorithm means the key's only algorithm.
      const isBare = (operation === 'sign' || operation === 'verify') && algorithm !== '';
      const problem = (): string | undefined =>
        isBare ? signingProblem(decisionInputs.content, algorithm) : undefined;
      validateRequest(this.#parts, use, problem, onRefusal);
      const permitted =
        operation === 'random'
          ? { ...use, decision: decide(this.#parts, use, onRefusal), version: undefined }
          : permit(this.#parts, use, version, onRefusal);
      rule = refusals.at(-1)?.decision?.rule ?? permitted?.decision.rule ?? '';
      if (permitted?.decision.effect === 'allow') {
        const reservation = await reserve(
          this.#parts,
          permitted,
          () => hypotheticalContent(use),
          this.#parts.enforcer.dryRun(),
          (collected) => {
            ruleRefusals = collected;
          },
        );
        rule = reservation.rule;
        // Use random content, because guards always admit content that was signed before.
        await reservation.reserve(() => randomBytes(32), '');
      }
    } catch (error) {
      const refused = error instanceof Failure ? new Refused(use, error) : error;
      if (!(refused instanceof Refused)) throw error;
      refusals.push(refused, ...otherLimits(refused, ruleRefusals));
      rule = ruleRefusals?.approvalRule ?? rule;
    }
    return { rule, considered, policyHash, refusals: refusals.map(forOperators) };
  }
}

/** Says why the other matching rules cannot serve the request either. A real caller gets only one error. */
function otherLimits({ use, failure }: Refused, refusals: RuleRefusals | undefined): Refused[] {
  const exhaustions = refusals?.exhaustionsBeside(failure) ?? [];
  return exhaustions.map((exhaustion) => new Refused(use, limitFailure(exhaustion)));
}

/** The credential has no fingerprint or expiry, so only freezes on the described identity apply. */
function hypotheticalCaller(spiffeId: string, { attested }: DecisionInputs): Caller {
  return {
    identity: {
      spiffeId: spiffeIdOrUndefined(spiffeId) ?? { id: spiffeId, trustDomain: '', segments: [] },
      credential: {
        ...(attested === undefined ? { type: 'x509-svid', serialNumber: '' } : { type: 'issued', attested }),
        sha256: '',
        notAfter: Number.POSITIVE_INFINITY,
        notBefore: 0,
        authority: '',
      },
    },
    peer: '',
  };
}

/** The real content is unknown, so only an approval that covers any content can match. */
function hypotheticalContent({ operation, decisionInputs: { content } }: Use): ContentForApprovers {
  return content === 'message' || operation.startsWith('sign-')
    ? { content: { kind: 'any' } }
    : contentForApprovers({ kind: 'digest', bytes: new Uint8Array() });
}

/** Prefers the operator-only explanation to the message that a caller would get. */
function forOperators({ failure, operatorDetail }: Refused): DryRunResult['refusals'][number] {
  return { reason: failure.reason, text: operatorDetail === '' ? failure.message : operatorDetail };
}
