/** Says when an action can have its effect, so that seeds waste few steps. A replay runs its steps regardless. */

import type { Host } from '../deployment/host.ts';
import { idOf } from '../deployment/policy.ts';
import { KEYS, LIFETIME, MINUTE, RECENT_READ } from '../model/terms.ts';
import type { World } from '../world.ts';
import { canRestoreState } from './disks.ts';
import { ROTATED_KEYS } from './keys.ts';
import { reusable } from './reuse.ts';

/** It must send no request, or a replay would differ from its seed. */
type Precondition = (world: World, host: Host) => boolean;

function all(...conditions: Precondition[]): Precondition {
  return (world, host) => conditions.every((holds) => holds(world, host));
}

function hasVersion(keys: readonly string[], ...states: string[]): Precondition {
  return (_world, host) => keys.some((key) => host.versions(key).some(({ state }) => states.includes(state)));
}

function hasRestriction(prefix: string, subject?: string): Precondition {
  return ({ model }) => model.restrictions.subjects(prefix).some((one) => (subject ?? one) === one);
}

function hasRequest(workload: string): Precondition {
  return ({ model }) =>
    model.uses.findLast((use) => use.workload === workload)?.refusal?.reason === 'APPROVAL_REQUIRED';
}

const isHealthy: Precondition = ({ model }) => model.situation.isHealthy;
const isCluster: Precondition = ({ deployment }) => deployment.isCluster;
const hasPeer: Precondition = ({ deployment }) => deployment.running.length > 1;
const canWrite: Precondition = ({ model }, host) =>
  model.situation.withoutDatabaseSince(host.name) === undefined;
const canCount: Precondition = ({ model }) => !model.situation.hasAny('stopped', 'crashed', 'partitioned');
const hasRetired = hasVersion(ROTATED_KEYS, 'deactivated');
const isThiefFrozen = hasRestriction('freeze workload', idOf('leaked'));
const hasIncident: Precondition = ({ incident }) => incident !== undefined;
const hasThirdHsm: Precondition = ({ deployment }) => Object.keys(deployment.hsms).length > 2;
const hasRenewal: Precondition = ({ deployment }) => deployment.hasRenewal;

const hasRecentRequest: Precondition = ({ model }) =>
  model.now() - model.uses.findLast(({ fields }) => fields.requestId)?.at < MINUTE;

const hasReusableId: Precondition = (world) => reusable(world).length > 0;

const hasOldCiphertext: Precondition = ({ model }, host) => {
  const current = host.versions(KEYS.data).findLast(({ state }) => state === 'active')?.version;
  return model.holdings.of(KEYS.data).some(({ version, isLeftBehind }) => version < current && !isLeftBehind);
};

const hasUnneededVersion: Precondition = ({ model }, host) => {
  const usable = host.versions(KEYS.data).filter(({ state }) => !/destroy|pre-activation/.test(state));
  if (usable.length < 2 || model.mayHaveLosses) return false;
  const isUnneeded = ({ version }) =>
    model.holdings.outstanding(version).length === 0 &&
    model.holdings.readsSince(model.now() - RECENT_READ, KEYS.data, version).length === 0;
  return usable.slice(0, -1).every(isUnneeded);
};

export const PRECONDITIONS: Readonly<Record<string, Precondition>> = {
  status: isHealthy,
  'ask-accidents': ({ model }) =>
    model.situation.hasAny('stopped', 'crashed', 'partitioned', 'unreachable-hsm'),
  'ask-budgets': ({ model }) => model.uses.some(({ workload }) => workload in LIFETIME),
  'ask-pool': ({ model }) => model.uses.some(({ operation }) => operation === 'claim-key'),
  'ask-denials': ({ model }) => model.uses.some(({ workload }) => workload === 'stranger'),
  'ask-revocations': hasRestriction('revoke'),
  'find-signature': ({ model }) => model.holdings.of(KEYS.code).length > 0,

  read: ({ model }) => model.holdings.items.length > 0,
  copy: ({ model }) => model.holdings.of(KEYS.data).length > 0,
  'read-old': ({ model }) =>
    model.holdings.items.some(({ key, isLeftBehind }) => isLeftBehind || key === KEYS.mac),
  rewrap: hasOldCiphertext,
  'rewrap-anywhere': hasOldCiphertext,
  'sign-through-rotation': isHealthy,

  rotate: canWrite,
  'replace-version': canWrite,
  'await-rotation': isHealthy,
  destroy: all(canCount, hasUnneededVersion),
  'clean-up': hasRetired,
  'accept-reads': all(canCount, hasRetired),
  abandon: all(canCount, hasVersion([KEYS.data], 'deactivated')),
  'await-destruction': hasVersion(ROTATED_KEYS, 'destroy-scheduled'),
  activate: hasVersion(ROTATED_KEYS, 'pre-activation'),
  resume: hasVersion(ROTATED_KEYS, 'suspended', 'destroy-scheduled'),
  'set-minimum': hasVersion([KEYS.data], 'deactivated'),
  'report-theft': canWrite,
  'recover-from-theft': all(canWrite, hasRestriction('steal')),
  dismiss: isHealthy,
  'steer-rotation': (_world, host) => ROTATED_KEYS.some((key) => host.versions(key).length > 1),
  'steer-plan': ({ deployment }) => deployment.network.succeeded.has('Admin.StartRotationPlan'),

  retry: hasRecentRequest,
  'retry-success': hasRecentRequest,
  'shorten-memory': ({ model }) => !model.retries.isMemoryShort,
  'reuse-ids': hasReusableId,
  'reuse-any-id': hasReusableId,
  'outwait-memory': hasReusableId,
  approve: hasRequest('release'),
  reject: hasRequest('release'),
  withdraw: hasRequest('release'),
  'await-firmware': hasRequest('firmware'),
  'veto-firmware': hasRequest('firmware'),

  unfreeze: all(canWrite, hasRestriction('freeze')),
  'relax-everything': canWrite,
  'change-policy': canWrite,
  'stage-policy': all(isCluster, canWrite),
  revoke: ({ model }) => model.uses.some(({ fields, response }) => fields.profile === 'leaf' && response),
  'retry-renewal': hasRenewal,
  'renew-copy': all(isHealthy, hasRenewal),
  'renew-elsewhere': hasRenewal,
  'stop-renewing': all(isHealthy, hasRenewal),
  'rotate-renewal-ca': hasRenewal,
  govern: canWrite,
  'repeat-change': all(canWrite, hasRestriction('require', 'lifecycle')),
  'misuse-approval': all(canWrite, hasRestriction('require', 'lifecycle')),
  'edit-policy-file': all(isHealthy, hasRestriction('require', 'governance')),
  'change-tenant': canWrite,
  'remove-person': canWrite,
  'weaken-alone': canWrite,
  'weaken-with-votes': all(isHealthy, ({ policy }) => !policy.hasContractor),
  'change-harmlessly': canWrite,
  'activate-outdated': isHealthy,
  'override-quorum': canWrite,
  'freeze-administrator': canWrite,
  'reuse-name': isHealthy,
  'offer-overlap': isHealthy,
  'declare-alternative': canWrite,
  'rename-rules': all(canWrite, ({ model }) => model.restrictions.subjects('freeze rule').length === 0),
  'name-limits': canWrite,
  'try-dry-run': isHealthy,
  'delete-typed-rule': isHealthy,
  'sign-raw-bytes': ({ model }) => model.uses.some(({ key }) => key === KEYS.stamp),

  steal: (world, host) => !isThiefFrozen(world, host),
  respond: all(hasIncident, (world, host) => !isThiefFrozen(world, host)),
  'ask-impact': hasIncident,
  'ask-incident': ({ incident, branchedAt }) => incident?.order > branchedAt,
  'end-incident': all(canWrite, isThiefFrozen),

  stop: all(hasPeer, ({ deployment }) => deployment.running.length === deployment.hosts.length),
  start: ({ deployment }) => deployment.running.length < deployment.hosts.length,
  failover: isCluster,
  'restore-database': isCluster,
  vacuum: isCluster,
  'zone-fails': all(hasPeer, isHealthy),
  'refuse-snapshots': all(isCluster, isHealthy),
  subscribe: all(isCluster, isHealthy),
  'rewrite-journal': all(isCluster, isHealthy),
  partition: isCluster,
  reconnect: ({ deployment }) => deployment.hosts.some(({ isPartitioned }) => isPartitioned),
  'add-member': all(isHealthy, ({ deployment }) => deployment.hosts.length < 3),
  'remove-member': hasPeer,
  leave: isCluster,

  undrain: hasRestriction('drain', 'b'),
  'hold-logins': isHealthy,
  'clone-hsm': all(isHealthy, (world, host) => !hasThirdHsm(world, host)),
  'retire-hsm': all(isHealthy, hasThirdHsm),
  'accept-hsm': ({ model }) => model.situation.has('replaced-hsm'),

  restore: ({ backup }) => backup !== undefined,
  'restore-state': canRestoreState,
  'outgrow-absent': ({ model }) => model.situation.has('failover'),
  'lose-absent': ({ model }) => model.situation.has('failover'),
  'accept-gap': ({ model }) => model.mayHaveLosses,
  revert: ({ deployment, snapshots }) => deployment.hosts.some((host) => snapshots.has(host)),
};
