/** Builds the reconciliation warnings that `lastmile status` shows. */

import { BROKER_BYPASS, describeFinding, WORKER_FAULTS } from '../../audit/tlog/reconciled/record.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { Reconciler } from './reconciler.ts';
import type { Finding } from './records.ts';

const SHOWN_FINDINGS = 5;

export function findingText({ kind, count, token, key, ckaId }: Finding): string {
  return describeFinding(kind, count, token, key?.id ?? ckaId);
}

export function problemsOf({ accounts, silent, lostState, isOverdue }: Reconciler): readonly string[] {
  return [
    ...accounts.flatMap(({ name, problem }) =>
      problem === undefined ? [] : `${BROKER_BYPASS}: token ${name}: ${problem}`,
    ),
    ...silent.map((name) => `${WORKER_FAULTS}: the worker of token ${name} did not report its counters`),
    ...(lostState === undefined
      ? []
      : [`reconciliation could not resume from its last record: ${lostState}`]),
    ...(isOverdue ? ['reconciliation is overdue: a token’s log or the audit log is not responding'] : []),
  ];
}

/** `unobserved` names the tokens whose usage count is not read. */
export function reconciliationWarnings(
  reconciler: Reconciler,
  unobserved: readonly string[],
): readonly string[] {
  const findings = reconciler.accounts.flatMap((account) => account.findings);
  return [
    ...findings.slice(0, SHOWN_FINDINGS).map(findingText),
    ...(findings.length === 0
      ? []
      : [`open reconciliation findings: ${findings.length}; ${lastmile`audit reconcile`} lists them`]),
    ...problemsOf(reconciler),
    ...(unobserved.length === 0
      ? []
      : [`${BROKER_BYPASS}: not observable on token ${unobserved.join(', ')}`]),
  ];
}
