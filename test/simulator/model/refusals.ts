/** Check 5: an accident explains only some refusals, of some requests, at some brokers. */

import { windowOf } from './clocks.ts';
import type { Limit } from './limits.ts';
import type { Model } from './model.ts';
import { isSentElsewhere, type Use } from './outcome.ts';
import { BUILT, freshnessOf, MINUTE, QUORUMS, SECOND, SPENDERS } from './terms.ts';

/** A workload's request, or a command, whose `workload` is `operator`. */
export type Refused = Pick<Use, 'host' | 'workload' | 'refusal'> & Partial<Use>;

interface Explanation {
  readonly limit: Limit;
  readonly reasons: readonly string[];
  applies(model: Model, call: Refused): boolean;
}

const NO_TOKEN = ['TOKEN_UNREACHABLE', 'BUSY', 'DEADLINE_EXCEEDED', 'INTERNAL'];
const UNKNOWN_VERSION = ['CIPHERTEXT_REJECTED', 'KEY_UNUSABLE', 'not valid'];

const EXPLANATIONS: readonly Explanation[] = [
  {
    limit: 'brokerDown',
    reasons: ['BROKER_UNREACHABLE', 'CONNECTION_LOST'],
    applies: ({ situation }, { host }) => situation.isDown(host),
  },
  {
    limit: 'unconfirmedStart',
    reasons: ['TOKEN_UNREACHABLE'],
    applies: awaitsConfirmation,
  },
  {
    limit: 'unconfirmedStart',
    reasons: ['STATE_UNAVAILABLE'],
    applies: (model, call) => awaitsConfirmation(model, call) && writesState(call),
  },
  {
    limit: 'databaseOutage',
    reasons: ['STATE_UNAVAILABLE'],
    applies(model, call) {
      const since = model.situation.withoutDatabaseSince(call.host);
      if (since === undefined) return false;
      // A restored or reverted replica is as old as its copy, and a wrong clock makes one look old.
      if (model.situation.has('recovery') || model.situation.has('wrong-clock', call.host)) return true;
      return writesState(call) || model.now() - since > freshnessOf(call.workload) - MINUTE;
    },
  },
  {
    limit: 'databaseOutage',
    reasons: UNKNOWN_VERSION,
    applies: ({ situation }, { host, input }) => input?.madeBy.at >= situation.withoutDatabaseSince(host),
  },
  {
    // A command waits for the answer of a member until that member counts as silent.
    limit: 'unreadMember',
    reasons: ['DEADLINE_EXCEEDED', 'CONNECTION_LOST'],
    applies: ({ situation, now }, { workload }) =>
      workload === 'operator' &&
      situation.beginningsOf('crashed', 'partitioned').some((at) => now() - at < 10 * SECOND),
  },
  {
    limit: 'loginDuringOutage',
    reasons: ['TOKEN_UNREACHABLE'],
    applies: ({ situation, startedAt }, { host }) =>
      startedAt.get(host) >= situation.withoutDatabaseSince(host),
  },
  {
    limit: 'absentMember',
    reasons: ['STATE_UNAVAILABLE'],
    applies: ({ situation }, call) => situation.hasAny('failover', 'vacuum') && writesState(call),
  },
  {
    limit: 'asynchronousDatabase',
    reasons: ['STATE_UNAVAILABLE'],
    applies: ({ situation }, call) => situation.has('asynchronous-database') && writesState(call),
  },
  {
    limit: 'hsmDown',
    reasons: NO_TOKEN,
    applies: lacksHsm,
  },
  {
    limit: 'hsmDown',
    reasons: ['KEY_UNUSABLE'],
    applies: (model, call) => model.situation.has('lost-key', call.host) && lacksHsm(model, call),
  },
  {
    limit: 'wrongClock',
    reasons: ['BUSY', 'POLICY_DENIED', 'APPROVAL_REQUIRED'],
    applies: ({ situation }, call) => situation.mayDoubtClock(call.host) && needsClock(call),
  },
  {
    // A clock that is behind shows a time before the issuer's certificate.
    limit: 'wrongClock',
    reasons: ['KEY_UNUSABLE'],
    applies: ({ situation }, { host, operation, refusal }) =>
      situation.has('wrong-clock', host) &&
      operation === 'sign-certificate' &&
      refusal.message.includes('is not valid before'),
  },
  {
    limit: 'stoppedApprovals',
    reasons: ['BUSY'],
    applies: ({ situation }, { workload, refusal }) =>
      situation.has('recovery') && workload in QUORUMS && refusal.message.includes('approvals are stopped'),
  },
  {
    limit: 'heldByRestore',
    reasons: ['KEY_UNUSABLE'],
    applies: ({ situation, holds }, { key, operation, refusal }) =>
      situation.has('recovery') &&
      holds.mayHold(key) &&
      operation !== 'decrypt' &&
      refusal.message.includes('is held'),
  },
  {
    limit: 'heldByRestore',
    reasons: ['TOKEN_UNREACHABLE'],
    applies: ({ situation }, { operation, refusal }) =>
      situation.hasHsmTrouble && operation !== 'decrypt' && refusal.message.includes('since the restore'),
  },
  {
    // The state may select a version that was destroyed after the backup.
    limit: 'changesAfterBackup',
    reasons: ['KEY_UNUSABLE'],
    applies: ({ situation }, { showsDestroyedVersion }) => situation.has('recovery') && showsDestroyedVersion,
  },
  {
    // The kept log names the version, but only adoption brings it back.
    limit: 'changesAfterBackup',
    reasons: UNKNOWN_VERSION,
    applies: ({ situation, backedUpVersions }, { input }) =>
      situation.has('recovery') &&
      input !== undefined &&
      backedUpVersions?.includes(`${input.key}@${input.version}`) === false,
  },
  {
    limit: 'changesAfterBackup',
    reasons: UNKNOWN_VERSION,
    applies: ({ situation }, { input }) => situation.has('recovery') && input?.madeBy.lostBy !== undefined,
  },
  {
    limit: 'changesAfterBackup',
    reasons: ['KEY_UNUSABLE'],
    applies: ({ situation }, { operation, lacksActiveVersion }) =>
      situation.has('recovery') && lacksActiveVersion && operation !== 'decrypt',
  },
];

/** Returns the documented limit under which a present accident causes this refusal. */
export function accidentBehind(model: Model, call: Refused): Limit | undefined {
  const { reason } = call.refusal;
  return EXPLANATIONS.find(({ reasons, applies }) => reasons.includes(reason) && applies(model, call))?.limit;
}

/** If another member can serve the request, the only excused answer is the one that sends the caller there. */
function lacksHsm({ situation, restrictions }: Model, call: Refused): boolean {
  if (call.hasWorkingHsm) return false;
  if (!situation.hasHsmTrouble) return restrictions.subjects('drain').length > 0;
  // Any other accident can keep the members from hearing each other, or make the peer's own tests fail.
  if (call.hasAblePeer && situation.hasOnly('lost-key')) return isSentElsewhere(call);
  return true;
}

function writesState({ workload, operation }: Refused): boolean {
  return workload === 'operator' || ['claim-key', 'renew'].includes(operation) || SPENDERS.includes(workload);
}

function needsClock({ workload, operation }: Refused): boolean {
  if (windowOf(workload) !== undefined || workload in QUORUMS) return true;
  return BUILT.includes(operation);
}

function awaitsConfirmation({ situation, startedAt, now }: Model, { host }: Refused): boolean {
  const started = startedAt.get(host);
  if (now() - started > 70 * SECOND) return false;
  return situation.beginningsOf('crashed', 'partitioned').some((at) => at <= started);
}
