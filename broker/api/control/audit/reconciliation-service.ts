/** Implements the RPCs that run reconciliation on demand and acknowledge its findings. */

import { Failure } from '../../../common/errors/failure.ts';
import { findingText, problemsOf } from '../../../incident/reconciliation/alarms.ts';
import type { Reconciler } from '../../../incident/reconciliation/reconciler.ts';
import type { Finding } from '../../../incident/reconciliation/records.ts';
import { type OperatorMethods, type Permission, requireReason } from '../operator-methods.ts';

export function serveReconciliation(
  { serve, auditRead, change, position }: OperatorMethods,
  reconciler: Reconciler,
): void {
  serve('Audit', 'Reconcile', async (_request, permission) => {
    requireNoScope(permission);
    await auditRead(permission, {});
    await reconciler.reconcile();
    const { accounts } = reconciler;
    return {
      tokens: accounts.map((account) => {
        const { name, serial, source = '', since = '', until = '' } = account;
        return { name, serial, source, since, until, keys: account.totals() };
      }),
      findings: accounts.flatMap(({ findings }) => findings.map(describe)),
      problems: problemsOf(reconciler),
    };
  });

  serve('Admin', 'AcknowledgeFindings', async ({ token, reason }, permission) => {
    requireNoScope(permission);
    requireReason(reason);
    const accounts = reconciler.accounts.filter(({ name, serial }) => token === name || token === serial);
    if (accounts.length === 0)
      throw new Failure('REQUEST_INVALID', 'there is no token of that name or serial');
    const { value, leafIndex } = await change(permission, { token, why: reason }, async (note) => {
      const findings = await reconciler.acknowledge(accounts);
      note({ findings: findings.length });
      return findings;
    });
    return { findings: value.map(describe), log: position(leafIndex) };
  });
}

/** Rejects scoped roles, because the counts cover all workloads and name every key. */
function requireNoScope({ decision, method }: Permission): void {
  if (decision.scope !== undefined) {
    throw new Failure(
      'POLICY_DENIED',
      `${method} covers all keys and workloads: it needs a role without a scope`,
      { because: 'role-scoped' },
    );
  }
}

function describe(finding: Finding) {
  const { kind, token, key, ckaId, count } = finding;
  return { kind, token, key: key?.id ?? ckaId, count, text: findingText(finding) };
}
