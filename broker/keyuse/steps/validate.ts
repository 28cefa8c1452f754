/** The checks that come before the policy: the request's form, the caller, the replica, the clock and the audit log. */

import { isKeyName } from '../../../policy/names/key-name.ts';
import { auditFailure } from '../../audit/entry/audit-failure.ts';
import { denied, Failure } from '../../common/errors/failure.ts';
import { staleReplicaFailure } from '../../state/cluster/freshness.ts';
import { ALL_AFTER_RESTORE } from '../../state/freezes.ts';
import { allowedOperations } from '../key-checks.ts';
import { type RefusalHandler, Refused, throwRefusal, type Use } from '../use.ts';
import type { StepParts } from './parts.ts';

/** Operations that take no key name, because they cover every key that the caller may use. */
const KEYLESS_OPERATIONS: ReadonlySet<string | undefined> = new Set(['list-keys', 'watch-keys']);

/** Operations whose result carries dates that the broker sets or checks. */
const DATED_OPERATIONS: ReadonlySet<Use['operation']> = new Set([
  'sign-jwt',
  'sign-certificate',
  'sign-ssh-certificate',
]);

/**
 * `problem` returns why the operation's own fields are invalid. By default `onRefusal` throws; a dry run collects instead.
 * @throws Refused, or Failure if the audit log is unwritable
 */
export function validateRequest(
  parts: StepParts,
  use: Use,
  problem?: () => string | undefined,
  onRefusal: RefusalHandler = throwRefusal,
): void {
  const text = keyNameProblem(use) ?? use.call.contextProblem ?? problem?.();
  if (text !== undefined) onRefusal(new Refused(use, new Failure('REQUEST_INVALID', text)));
  const identity = parts.callerValidator.rejectionReason(use.caller);
  if (identity !== undefined) onRefusal(new Refused(use, identity));
  if (parts.freshness?.isBeyondGrace() === true) onRefusal(new Refused(use, staleReplicaFailure()));
  if (parts.isPolicySuperseded?.() === true) onRefusal(new Refused(use, supersededPolicyFailure()));
  if (parts.freezes.rules.has(ALL_AFTER_RESTORE)) onRefusal(new Refused(use, unconfirmedRestoreFailure()));
  const dating = checkDates(parts, use);
  if (dating !== undefined) onRefusal(new Refused(use, dating));
  const { failure } = parts.audit;
  if (failure !== undefined) throw auditFailure(failure, 'no');
}

/** Returns the error for a typed request whose content could not be built because of `failure`. */
export function unbuiltFailure(parts: StepParts, use: Use, failure: Failure): Failure {
  const identity = parts.callerValidator.rejectionReason(use.caller);
  if (identity !== undefined) return identity;
  // Only callers with a rule get the details, which could reveal the names of certificate profiles.
  if (!allowedOperations(parts.policy(), use.caller, use.key).includes(use.operation)) return denied();
  // Valid content can look invalid to a wrong clock.
  return checkDates(parts, use) ?? failure;
}

/** Refuses a dated signature while the clocks differ, or if a clock change has overtaken its dates. */
export function checkDates({ clock }: StepParts, use: Use, isReleased = false): Failure | undefined {
  const { operation, call, datedAt, expiresAt } = use;
  if (!DATED_OPERATIONS.has(operation)) return undefined;
  const failure = clock.datingFailure?.();
  if (failure !== undefined) return failure;
  if (datedAt === undefined || expiresAt === undefined) return undefined;
  if (clock.isMisdated?.(datedAt, expiresAt) !== true) return undefined;
  const problem = "the broker's clock was corrected after this request was dated";
  // Once a try may have been signed, its request_id stands for those dates.
  if (isReleased || call.request?.earlier !== undefined) {
    return new Failure('REQUEST_INVALID', `${problem}: send it with a new request_id`);
  }
  return new Failure('BUSY', `${problem}: send it again`, { metadata: { clock: 'corrected' } });
}

function supersededPolicyFailure(): Failure {
  return new Failure(
    'STATE_UNAVAILABLE',
    'this broker was recovered, and waits for an operator to choose its policy',
    { because: 'policy-superseded', metadata: { policy: 'superseded' } },
  );
}

function unconfirmedRestoreFailure(): Failure {
  return new Failure(
    'STATE_UNAVAILABLE',
    'this broker was restored, and waits for an operator to repeat the freezes and revocations that were lost',
    { because: 'recovery-unfinished' },
  );
}

function keyNameProblem({ key, operation, recordedAs }: Use): string | undefined {
  if (key !== '') return isKeyName(key) ? undefined : 'key name is malformed';
  if (operation === 'random' || KEYLESS_OPERATIONS.has(recordedAs)) return undefined;
  return 'key name is missing';
}
