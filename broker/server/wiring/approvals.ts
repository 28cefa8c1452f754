/** Builds the approval service from its dependencies. */

import { ApprovalService } from '../../approvals/approval-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { statePath } from '../../common/state-files/names.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { KeyCatalog } from '../../keys/key-catalog.ts';
import type { BrokerClock } from '../../keyuse/enforcement/clock.ts';
import type { Freezes } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { SqliteWriter } from '../../state/tables/writes.ts';
import type { PolicyHolder } from '../policy/policy-holder.ts';

type Options = ConstructorParameters<typeof ApprovalService>[0];

interface ApprovalParts {
  readonly store: StateStore;
  readonly stateDirectory: string;
  /** The approvals of the cluster's other brokers. */
  readonly others: Options['others'];
  readonly audit: Sequencer;
  readonly evidence: Options['evidence'];
  readonly catalog: KeyCatalog;
  readonly policy: PolicyHolder;
  readonly freezes: Freezes;
  readonly clock: BrokerClock;
  readonly pagesAndEgress: { readonly party: Options['relyingParty']; readonly notify: Options['notify'] };
  readonly log: Log;
}

/** The caller must start the returned service. */
export function approvalService(parts: ApprovalParts): ApprovalService {
  const { store, others, audit, catalog, policy, freezes, clock, pagesAndEgress, log } = parts;
  return new ApprovalService({
    store: portOf(ApprovalRows, store),
    writer: new SqliteWriter(store),
    state: store,
    interruptedVotesFile: statePath(parts.stateDirectory, 'interruptedVotes'),
    others,
    audit,
    evidence: parts.evidence,
    policy: () => policy.current,
    basePolicy: () => policy.baseHash,
    clock,
    isFrozen: (approver) => freezes.isApproverFrozen(approver),
    isWorkloadFrozen: (spiffeId) => freezes.isWorkloadFrozen(spiffeId),
    hasIssuer: (name) => policy.hasIssuer(name),
    isTokenKey: (publicKey) => catalog.withPublicKey(publicKey).length > 0,
    relyingParty: pagesAndEgress.party,
    get notify() {
      return pagesAndEgress.notify;
    },
    log,
  });
}
