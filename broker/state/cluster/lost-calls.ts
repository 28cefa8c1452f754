/**
 * Works out what a returning member must send again, because the cluster went on without its last records.
 *
 * A reservation is resent as the state that it left, because a replay could be refused. A change is replayed if it is
 * restrictive or conditional. Other changes are dropped and reported, because they could undo a later restriction. The
 * snapshot that the member installs may be old, so every call must be safe in any later state of the cluster.
 */

import type { StateStore } from '../sqlite/database.ts';
import { AbsenceRows, type Losses } from '../tables/absence-rows.ts';
import { ActivationRows } from '../tables/activation-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { BearerRows } from '../tables/bearer-rows.ts';
import { BudgetRows } from '../tables/budget-rows.ts';
import { CalendarBudgets } from '../tables/calendar-budgets.ts';
import { CrlRows } from '../tables/crl-rows.ts';
import { EncryptionRows } from '../tables/encryption-rows.ts';
import { FreezeRows } from '../tables/freeze-rows.ts';
import { GuardRows } from '../tables/guard-rows.ts';
import { KeyRows, SUSPENDED_DEACTIVATED } from '../tables/key-rows.ts';
import { MemberRows, removedBy } from '../tables/member-rows.ts';
import { MinDecryptRows } from '../tables/min-decrypt-rows.ts';
import { PlanRows } from '../tables/plan-rows.ts';
import { PoolClaimRows } from '../tables/pool-claim-rows.ts';
import { RequestRows } from '../tables/request-rows.ts';
import { SerialRows } from '../tables/serial-rows.ts';
import { SharedApprovalRows } from '../tables/shared-approval-rows.ts';
import { TokenRows } from '../tables/token-rows.ts';
import { type SharedWindow, usedWindowsOf, WindowRows } from '../tables/window-rows.ts';
import { type Claim, type Write, WriteRows } from '../tables/writes.ts';
import { type Call, callOf, isCallOf } from './call.ts';
import { nameOfPort, stepOf } from './ports.ts';

/** Replayed unchanged, like every `restrict` step: each only adds a fact, restricts, or checks the state first. */
const REPLAYED: ReadonlySet<string> = new Set([
  'approvals.close',
  'budgets.spend',
  'certificates.add',
  'consumers.put',
  'keys.addReplica',
  'keys.putCompromised',
  'keys.putLostVersion',
  'keys.takeOff',
  'plans.add',
  'plans.cancel',
  'poolClaims.release',
  'poolClaims.spendUnclaimed',
  'renewalDismissals.remove',
  'requests.put',
  'requests.remove',
  'rotations.begin',
  'rotations.change',
  'rotations.end',
  'serials.beginChange',
  'serials.endPlan',
]);

/** Dropped without a report, because the brokers redo this work. A scheduled destruction gets a new waiting period. */
const REDONE =
  /^(destructions\.|requests\.|crls\.|serials\.\w+Turn|sharedApprovals\.tally|approvals\.recount)/;

const VOIDED = 'a broker used it in records that a database failover lost';

interface Resending {
  readonly calls: readonly Call[];
  /** The calls that ended earlier absences. They must follow all others. */
  readonly endings: readonly Call[];
  readonly losses: Losses;
}

/**
 * @param own the member's state, which has the lost records
 * @param lost the member's own calls in them, in order. It has acted on their outcomes.
 */
export function resendingOf(own: StateStore, lost: readonly Call[]): Resending {
  const isEnding = (call: Call): boolean => isCallOf(call, AbsenceRows, 'end');
  const calls: Call[] = [];
  const dropped = new Set<string>();
  for (const call of lost.filter((one) => !isEnding(one))) {
    const replacements = replacementsOf(own, call);
    if (replacements === undefined) dropped.add(`${call.port}.${call.method}`);
    else calls.push(...replacements);
  }
  return {
    calls: [...calls, ...encryptionTotals(lost)],
    endings: lost.filter(isEnding),
    losses: {
      windows: usedWindowsOf(lost.flatMap(windowsIn)),
      dropped: [...dropped],
      policy: lastPolicyChange(calls),
    },
  };
}

/** Returns undefined for a change that is dropped and must be reported. */
function replacementsOf(own: StateStore, call: Call): readonly Call[] | undefined {
  const rewritten = reservationsOf(own, call) ?? policyChangeOf(own, call);
  if (rewritten !== undefined) return rewritten;
  // The leader then signs a CRL with a higher number than the lost one.
  if (isCallOf(call, CrlRows, 'put')) {
    const [row, after] = call.parameters;
    return [callOf(CrlRows, 'put', { ...row, covers: -1 }, after)];
  }
  if (isUndoneRestriction(own, call) || isUndoneChange(own, call)) return [];
  const name = `${call.port}.${call.method}`;
  const step = stepOf(call.port, call.method);
  if (step === 'restrict' || REPLAYED.has(name) || isSafeChange(call)) return [call];
  return step === 'spend' || REDONE.test(name) ? [] : undefined;
}

function reservationsOf(own: StateStore, call: Call): readonly Call[] | undefined {
  if (isCallOf(call, WriteRows, 'reserve')) {
    const [claims, writes] = call.parameters;
    return [...claims.flatMap((claim) => claimState(own, claim)), ...requestStates(own, writes)];
  }
  if (isCallOf(call, WriteRows, 'write')) return requestStates(own, call.parameters[0]);
  if (isCallOf(call, BudgetRows, 'take') || isCallOf(call, GuardRows, 'take')) {
    return claimState(own, call.parameters[0]);
  }
  if (isCallOf(call, PoolClaimRows, 'take')) {
    const row = new PoolClaimRows(own).find(call.parameters[0].key);
    return row === undefined || row.state === 'spent' ? [] : [callOf(PoolClaimRows, 'keep', row)];
  }
  if (isCallOf(call, SharedApprovalRows, 'takeUse')) return [voiding(call.parameters[0])];
  if (isCallOf(call, ApprovalRows, 'takeUses')) return call.parameters[0].map(voiding);
  if (isCallOf(call, BearerRows, 'bind')) {
    const bearers = new BearerRows(own);
    const rows = call.parameters[0].flat().flatMap(({ digest }) => bearers.last(digest) ?? []);
    return rows.map((row) => callOf(BearerRows, 'put', row));
  }
  return undefined;
}

function claimState(own: StateStore, claim: Claim): readonly Call[] {
  if (claim.kind === 'window') return [];
  if (claim.kind !== 'budget') return new GuardRows(own).has(claim) ? [callOf(GuardRows, 'keep', claim)] : [];
  const { counter, subject } = claim;
  if (new CalendarBudgets(own).isClosedCounter(counter)) return [callOf(BudgetRows, 'spend', counter)];
  const amount = new BudgetRows(own).used(counter, subject) ?? 0;
  return amount === 0 ? [] : [callOf(BudgetRows, 'raise', [{ counter, subject, amount }])];
}

/** A retry must neither be charged again, nor reuse a reservation that was released. */
function requestStates(own: StateStore, writes: readonly Write[]): readonly Call[] {
  return writes.flatMap((write) => {
    if (write.kind !== 'put-request' && write.kind !== 'remove-request') return [];
    const { subject, id } = write.kind === 'put-request' ? write.row : write;
    const row = new RequestRows(own).find(subject, id);
    return row === undefined ? callOf(RequestRows, 'remove', subject, id) : callOf(RequestRows, 'put', row);
  });
}

function voiding(
  use: Pick<Parameters<SharedApprovalRows['takeUse']>[0], 'approval' | 'at' | 'notice'>,
): Call {
  const ending = { state: 'expired', reason: VOIDED, by: 'lastmile', at: use.at };
  return callOf(ApprovalRows, 'close', [
    { id: use.approval, from: ['open', 'approved'], ending, notice: use.notice, orIfUsed: VOIDED },
  ]);
}

/** The change applies only after the one that it followed, so it never replaces a later policy. */
function policyChangeOf(own: StateStore, call: Call): readonly Call[] | undefined {
  const parameters = policyChangeParameters(call);
  if (parameters === undefined) return undefined;
  const [next] = parameters;
  const [previous, stored] = new ActivationRows(own).from(next.number - 1);
  if (previous === undefined || JSON.stringify(stored) !== JSON.stringify(next)) return [];
  return [callOf(ActivationRows, 'changeAfter', previous, ...parameters)];
}

function policyChangeParameters(call: Call): Readonly<Parameters<ActivationRows['change']>> | undefined {
  if (isCallOf(call, ActivationRows, 'change')) return call.parameters;
  if (!isCallOf(call, ActivationRows, 'changeAfter')) return undefined;
  const [, next, text] = call.parameters;
  return [next, text];
}

function lastPolicyChange(calls: readonly Call[]): Losses['policy'] {
  const last = calls.findLast(({ port }) => port === nameOfPort(ActivationRows));
  const [next] = (last && policyChangeParameters(last)) ?? [];
  return next && { number: next.number, body: JSON.stringify(next), hash: next.inForce.hash };
}

/** True for a restriction that was lifted again in the lost records. */
function isUndoneRestriction(own: StateStore, call: Call): boolean {
  if (isCallOf(call, FreezeRows, 'put') || isCallOf(call, FreezeRows, 'putClaim')) {
    const [{ kind, subject }] = call.parameters;
    return !new FreezeRows(own).all().some((row) => row.kind === kind && row.subject === subject);
  }
  if (isCallOf(call, KeyRows, 'restrict')) {
    const [name, version, to] = call.parameters;
    const resumed = to === SUSPENDED_DEACTIVATED ? 'deactivated' : 'active';
    return new KeyRows(own).settings(name, version)?.state === resumed;
  }
  const serials = new SerialRows(own);
  if (isCallOf(call, SerialRows, 'putDrain')) return !serials.isDrained(call.parameters[0]);
  if (isCallOf(call, SerialRows, 'putHold')) return !serials.plan(call.parameters[0]).isHeld;
  if (isCallOf(call, SerialRows, 'putRefusal')) return serials.turn(call.parameters[0]).refusedAt === '';
  if (isCallOf(call, TokenRows, 'putFinding')) {
    return new TokenRows(own).finding(call.parameters[0]) === undefined;
  }
  return false;
}

/** True for a change that was refused, or that a later one in the lost records reversed. */
function isUndoneChange(own: StateStore, call: Call): boolean {
  if (isCallOf(call, KeyRows, 'insert')) {
    const [{ name, version, objects }] = call.parameters;
    const stored = new KeyRows(own).all(name).find((row) => row.version === version);
    return stored?.objects.some(({ ckaId }) => ckaId === objects[0]?.ckaId) !== true;
  }
  if (isCallOf(call, MinDecryptRows, 'change')) {
    const [key, , to] = call.parameters;
    return new MinDecryptRows(own).of(key) < to;
  }
  if (isCallOf(call, MemberRows, 'change')) {
    const origin = removedBy(call.parameters[0]);
    const row = new MemberRows(own).all().find((member) => member.origin === origin);
    return origin !== undefined && row?.removal === undefined;
  }
  return false;
}

/** Classifies the methods whose effect depends on their parameters. */
function isSafeChange(call: Call): boolean {
  if (isCallOf(call, KeyRows, 'insert')) return true;
  if (isCallOf(call, KeyRows, 'changeStates')) return !call.parameters[1].some(isResumption);
  if (isCallOf(call, MinDecryptRows, 'change')) return call.parameters[2] > call.parameters[1];
  if (isCallOf(call, PlanRows, 'pause')) return call.parameters[1];
  if (isCallOf(call, MemberRows, 'change')) return removedBy(call.parameters[0]) !== undefined;
  return false;
}

function isResumption({ from, to }: { readonly from: string; readonly to: string }): boolean {
  if (from === 'compromised') return to === 'compromised-decrypts';
  return to === 'active' && from !== 'active' && from !== 'pre-activation';
}

/** Returns one call for each version, because the outbox drops duplicates. */
function encryptionTotals(lost: readonly Call[]): readonly Call[] {
  const totals = new Map<string, { readonly name: string; readonly version: number; count: number }>();
  for (const call of lost) {
    if (!isCallOf(call, EncryptionRows, 'reserve')) continue;
    const [name, version, count] = call.parameters;
    totals.getOrInsert(`${name}#${version}`, { name, version, count: 0 }).count += count;
  }
  return [...totals.values()].map(({ name, version, count }) =>
    callOf(EncryptionRows, 'reserve', name, version, count, Number.MAX_SAFE_INTEGER),
  );
}

function windowsIn(call: Call): readonly SharedWindow[] {
  if (isCallOf(call, WindowRows, 'lease') || isCallOf(call, WindowRows, 'take')) return [call.parameters[0]];
  if (!isCallOf(call, WriteRows, 'reserve')) return [];
  return call.parameters[0].filter((claim) => claim.kind === 'window');
}
