/** Sorts a period's changes to keys into rotations, destructions and all others, so that the report omits none. */

import type { ControlMethod } from '../../../base/methods.ts';
import type { ClosedPeriod } from '../../document/activity.ts';
import { type Approved, Votes } from '../access-history/approvals.ts';
import { rotationsIn } from '../key-changes.ts';
import { byTime, type Change, changesOf, describeChange, type Logs } from '../log-records.ts';

export type KeyChange = Change & Approved;

/** `by`, `reason` and the approvers are those of the request, also where the broker carries it out. */
export interface Destruction extends KeyChange {
  /** `destroying` has begun and cannot be cancelled, but some token may still hold the version. */
  readonly step: keyof typeof STEPS;
}

const STEPS = {
  scheduled: 'Schedule the destruction of',
  cancelled: 'Cancel the destruction of',
  destroying: 'Begin to destroy',
  destroyed: 'Destroy',
} as const;

type ChangingMethod = ControlMethod<{ effect: 'local' | 'restrictive' | 'permissive' | 'mixed' }>;

/** Whether a method changes a key's versions, replicas or rotation. A new method does not compile without a row. */
const CHANGES_A_KEY: Readonly<Record<ChangingMethod, boolean>> = {
  'Admin.CreateKey': true,
  'Admin.ImportKey': true,
  'Admin.AdoptUnknownVersions': true,
  'Admin.DismissUnknownVersions': true,
  'Admin.TakeOffReplicas': true,
  'Admin.RotateKey': true,
  'Admin.RotateLogKey': true,
  'Admin.PauseRotation': true,
  'Admin.ResumeRotation': true,
  'Admin.RollBackRotation': true,
  'Admin.ConfirmRotation': true,
  'Admin.StartRotationPlan': true,
  'Admin.PauseRotationPlan': true,
  'Admin.ResumeRotationPlan': true,
  'Admin.CancelRotationPlan': true,
  'Admin.PrepareKeyVersion': true,
  'Admin.ActivateKeyVersion': true,
  'Admin.SuspendKeyVersion': true,
  'Admin.ResumeKeyVersion': true,
  'Admin.DeactivateKeyVersion': true,
  'Admin.CompromiseKeyVersion': true,
  'Admin.RaiseMinDecryptVersion': true,
  'Admin.LowerMinDecryptVersion': true,
  'Admin.DestroyKeyVersion': true,
  'Admin.RetireKeyVersions': true,
  'Admin.BindKeyVersion': true,
  'Admin.ReplenishKey': true,
  'Admin.ReadmitToken': true,
  'Admin.CreateCsr': false,
  'Admin.RevokeCertificates': false,
  'Admin.DismissCertificates': false,
  'Admin.UnblockToken': false,
  'Admin.AcceptToken': false,
  'Admin.DrainToken': false,
  'Admin.UndrainToken': false,
  'Admin.ChangePin': false,
  'Admin.HoldLogins': false,
  'Admin.ReleaseLogins': false,
  'Admin.DeclarePinChange': false,
  'Admin.SwapModule': false,
  'Admin.Freeze': false,
  'Admin.Unfreeze': false,
  'Admin.AcceptClock': false,
  'Admin.AcknowledgeFindings': false,
  'Admin.AcknowledgeAnomalies': false,
  'Admin.ExpectFindings': false,
  'Admin.AddClusterMember': false,
  'Admin.RemoveClusterMember': false,
  'Admin.RecordFinalLog': false,
  'Admin.AcceptGap': false,
  'Admin.SetTenantPolicy': false,
  'Admin.ReloadPolicy': false,
  'Admin.ProposePolicy': false,
  'Admin.ActivatePolicy': false,
  'Admin.AbortPolicyStage': false,
  'Approvals.Approve': false,
  'Approvals.Reject': false,
  'Approvals.Withdraw': false,
  'Approvals.AcceptState': false,
};
/** The broker's own changes, for which there is no method. */
const OWN_CHANGES = new Map([
  ['init', 'Create key'],
  ['remove-unfinished', 'Remove an unfinished object of'],
]);
const KEY_OPERATIONS: ReadonlySet<string> = new Set([
  ...Object.entries(CHANGES_A_KEY).flatMap(([method, isListed]) => (isListed ? method : [])),
  ...OWN_CHANGES.keys(),
]);

const DESTROY = 'Admin.DestroyKeyVersion';
/** The last two cancel a scheduled destruction. */
const OF_DESTRUCTIONS = [DESTROY, 'Admin.ResumeKeyVersion', 'Admin.CompromiseKeyVersion'];
const KEYS_PER_QUERY = 50;
const UNKNOWN_APPROVERS: Approved = { approvedBy: [], hasUnknownApprovers: true };

/** Returns each list oldest first. @param changes with any outcome, oldest first */
export async function keyLifeIn(logs: Logs, changes: readonly Change[], period: ClosedPeriod) {
  const own = changes.filter((change) => isWithin(change, period) && mayHaveChangedKey(change));
  const rotations = rotationsIn(own);
  const history = await destructionHistory(logs, own, period);
  const votes = await Votes.read(logs, [...own, ...history]);
  const destructions = destructionsIn(history, period, votes);
  const listed = new Set([...rotations, ...destructions].map(entryId));
  const keyChanges: KeyChange[] = own
    .filter((change) => change.operation !== DESTROY && !listed.has(entryId(change)))
    .map((change) => ({ ...change, ...votes.of([change]) }));
  return { rotations, destructions, keyChanges };
}

/** Describes a change in a few words, such as `Destroy shop/cards@1`. */
export function describeKeyChange(change: KeyChange | Destruction): string {
  const verb = 'step' in change ? STEPS[change.step] : OWN_CHANGES.get(change.operation);
  const what = verb === undefined ? describeChange(change) : `${verb} ${versionOf(change)}`;
  return change.outcome === 'unknown' ? `${what} (outcome not logged)` : what;
}

export function versionOf({ key = '', version }: Change): string {
  return version ? `${key}@${version}` : key;
}

function mayHaveChangedKey({ operation, outcome, version }: Change): boolean {
  if (outcome !== 'done' && outcome !== 'unknown') return false;
  // The call has an entry of its own, beside one for each version that it retires.
  if (operation === 'Admin.RetireKeyVersions') return version !== undefined;
  return KEY_OPERATIONS.has(operation);
}

/** Reads back beyond the period, because a destruction is requested and approved long before it is carried out. */
async function destructionHistory(logs: Logs, own: readonly Change[], { until }: ClosedPeriod) {
  const concerned = own.filter(({ operation }) => OF_DESTRUCTIONS.includes(operation));
  const keys = [...new Set(concerned.flatMap(({ key }) => key ?? []))];
  const history: Change[] = [];
  for (let i = 0; i < keys.length; i += KEYS_PER_QUERY) {
    const key = keys.slice(i, i + KEYS_PER_QUERY);
    history.push(...(await changesOf(logs, { operation: OF_DESTRUCTIONS, key })));
  }
  return history.filter((change) => change.time < until && mayHaveChangedKey(change)).sort(byTime);
}

/** The broker logs several steps for one destruction, of which the period's last stands for all. */
function destructionsIn(history: readonly Change[], period: ClosedPeriod, votes: Votes): Destruction[] {
  const found = new Map<string, Destruction>();
  for (const { change, step, request } of stepsIn(history)) {
    if (!isWithin(change, period)) continue;
    if (step === 'scheduled' || step === 'cancelled') {
      found.set(entryId(change), { ...withActor(change), ...votes.of([change]), step });
      continue;
    }
    const version = versionOf(change);
    if (found.get(version)?.step === 'destroyed') continue;
    const approved = request === undefined ? UNKNOWN_APPROVERS : votes.of([request]);
    found.set(version, { ...change, ...approved, step });
  }
  return [...found.values()].sort(byTime);
}

/** Yields each step with the request that was pending for its version. */
function* stepsIn(history: readonly Change[]) {
  const requests = new Map<string, Change>();
  for (const change of history) {
    const version = versionOf(change);
    const request = requests.get(version);
    const step = stepOf(change, request);
    if (step === 'scheduled') requests.set(version, change);
    if (step === 'cancelled' && change.outcome === 'done') requests.delete(version);
    if (step !== undefined) yield { change, step, request };
  }
}

/** @param request the destruction that is pending for the version */
function stepOf(change: Change, request: Change | undefined): Destruction['step'] | undefined {
  const { operation, byBroker, state } = change;
  if (operation !== DESTROY) {
    // Resuming a version that a restore holds only ends the hold.
    return request?.outcome === 'done' && state !== 'destroy-scheduled' ? 'cancelled' : undefined;
  }
  if (!byBroker) return 'scheduled';
  if (state === 'destroyed') return 'destroyed';
  // An entry for one token has no state. Any other state means that a cancellation or a freeze came first.
  return state === undefined || state === 'destroying' ? 'destroying' : undefined;
}

/** Under `retire`, the broker requests a destruction with a SPIFFE ID of its own. */
function withActor(change: Change): Change {
  return change.detail['by'] === 'lastmile' ? { ...change, by: 'lastmile', byBroker: true } : change;
}

function isWithin({ time }: Change, { since, until }: ClosedPeriod): boolean {
  return time >= since && time < until;
}

function entryId({ origin, leaf }: Change): string {
  return `${leaf} ${origin}`;
}
