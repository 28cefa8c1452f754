/** What each method of the control listener does to a cluster. One that is not named here is taken to do everything. */

import type { AdminMethod, ApprovalsMethod, Method } from '../../../proto/methods.ts';

interface Effect {
  /** It changes what the brokers share: its answer waits for the others, and names them. */
  readonly isShared: boolean;
  readonly takesAway: boolean;
  /** It is refused beyond the grace: whoever asks may have been frozen, or have lost the role, long ago. */
  readonly grants: boolean;
}

type Names = readonly (AdminMethod | ApprovalsMethod)[];

const READS = /^(Get|List|Check|Explain|Diff|Watch|PlanRotations$)/;
/** Of one broker, and what an operator needs to bring that back or take it out. */
const MENDS: Names = [
  'DrainBroker',
  'ReloadConfiguration',
  'UpgradeBroker',
  'RollBackBroker',
  'SnapshotState',
  'GoOnWithout',
  'RewriteJournal',
  'RebuildAuditIndex',
];
const OF_ONE_BROKER: Names = ['AcceptClock', 'AcknowledgeFindings', 'CreateCsr', 'SwapModule'];
const ONLY_TAKES: Names = [
  'Freeze',
  'SuspendKeyVersion',
  'DeactivateKeyVersion',
  'CompromiseKeyVersion',
  'RaiseMinDecryptVersion',
  'RevokeCertificates',
  'PauseRotation',
  'PauseRotationPlan',
  'CancelRotationPlan',
  'DrainToken',
  'HoldLogins',
  'Reject',
  'Withdraw',
];
/** A broker that has not heard of them refuses more than it need, or goes on with a key that is still good. */
const ONLY_GIVES: Names = [
  'Unfreeze',
  'CreateKey',
  'ImportKey',
  'RotateKey',
  'RotateLogKey',
  'ResumeRotation',
  'StartRotationPlan',
  'ResumeRotationPlan',
  'PrepareKeyVersion',
  'ActivateKeyVersion',
  'ResumeKeyVersion',
  'LowerMinDecryptVersion',
  'BindKeyVersion',
  'ReplenishKey',
  'UnblockToken',
  'AcceptToken',
  'UndrainToken',
  'ReleaseLogins',
  'ChangePin',
  'ProposePolicy',
  'Approve',
];

export function effectOf({ service, name }: Pick<Method, 'service' | 'name'>): Effect {
  const isIn = (names: readonly string[]): boolean => names.includes(name);
  if (service === 'Audit' || READS.test(name) || isIn(MENDS))
    return { isShared: false, takesAway: false, grants: false };
  if (isIn(OF_ONE_BROKER)) return { isShared: false, takesAway: false, grants: true };
  return { isShared: true, takesAway: !isIn(ONLY_GIVES), grants: !isIn(ONLY_TAKES) };
}
