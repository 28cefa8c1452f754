/** The checks and audit entries of operations that read or change the records of keys, such as a listing or a claim. */

import type { Decision } from '../../../policy/decision.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import { auditedChange } from '../../audit/entry/audited-change.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { PoolClaim } from '../../state/tables/pool-claim-rows.ts';
import { Refused, type Use } from '../use.ts';
import { conclude, failed } from './conclude.ts';
import { decide, evaluate } from './decide.ts';
import type { StepParts } from './parts.ts';
import { permit } from './permit.ts';
import { recheck } from './recheck.ts';
import { auditRepeat } from './repeat.ts';
import { reserve } from './reserve.ts';
import { validateRequest } from './validate.ts';

type Change = Pick<EntryDraft, 'operation' | 'detail'>;

/** The request lost a race for its key, and tries another. */
class LostRace extends Failure {}

export class RecordAccess {
  readonly #parts: StepParts;

  constructor(parts: StepParts) {
    this.#parts = parts;
  }

  /** Call it after each wait. @throws Refused */
  revalidate(use: Use): void {
    validateRequest(this.#parts, use);
  }

  /** @throws Refused */
  decide(use: Use): Decision {
    return decide(this.#parts, use);
  }

  isAllowed(use: Use): boolean {
    return evaluate(this.#parts, use, use.decisionInputs).effect === 'allow';
  }

  /** Repeats `authorise`, which throws Refused, once the first entry is durable. `run` rechecks after its own waits. */
  change(
    use: Use,
    change: Change,
    authorise: () => unknown,
    run: (recheck: () => void) => Promise<void>,
  ): Promise<number> {
    const reauthorise = (): void => {
      try {
        this.revalidate(use);
        authorise();
      } catch (error) {
        // The change's second entry records the refusal.
        throw error instanceof Refused ? error.failure : error;
      }
    };
    return this.#audited(use, change, () => {
      reauthorise();
      return run(reauthorise);
    });
  }

  /** Runs a change between two audit entries, so that no crash leaves a change that the audit log lacks. */
  async #audited({ caller, key }: Use, change: Change, run: () => Promise<unknown>): Promise<number> {
    const subject = caller.identity.spiffeId.id;
    const entry: EntryDraft = { kind: 'method', subject, key, decision: 'allow', ...change };
    const { leafIndex } = await auditedChange(this.#parts.audit, entry, run);
    return leafIndex;
  }

  /** Returns undefined if the caller cannot use the key, or it was taken or restricted meanwhile. */
  async claim(use: Use, claim: PoolClaim, change: Change): Promise<number | undefined> {
    const { version, id, label } = claim;
    const parts = this.#parts;
    const refusals: Refused[] = [];
    const permitted = permit(parts, use, version, (refused) => void refusals.push(refused));
    if (permitted === undefined || refusals.length > 0) return undefined;
    const reservation = await reserve(parts, permitted);
    const reserved = { permitted, reservation, attempts: [], input: undefined };
    try {
      await this.#audited(use, change, async () => {
        const changed = recheck(parts, permitted, reservation);
        if (changed instanceof Failure) throw changed.reason === 'KEY_UNUSABLE' ? lostRace() : changed;
        if (changed !== undefined) {
          throw new Failure('BUSY', 'the policy has just changed: try again', {
            because: 'changed-concurrently',
          });
        }
        if (!(await parts.keyPools.take(claim))) throw lostRace();
      });
    } catch (error) {
      if (error instanceof LostRace) {
        await reservation.settle('no');
        return undefined;
      }
      throw await failed(parts, reserved, error instanceof Failure ? error : auditFailure(error, 'no'));
    }
    return conclude(parts, reserved, { detail: { id, label } });
  }

  /** Audits a retry that is answered from a stored record, and charges nothing. */
  repeat(use: Use, decision: Decision, version: number): Promise<number> {
    this.revalidate(use);
    return auditRepeat(this.#parts, use, decision, { version });
  }
}

function lostRace(): Failure {
  return new LostRace('CONFLICT', 'the key is no longer unused', { because: 'changed-concurrently' });
}
