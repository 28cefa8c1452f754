/**
 * Plots make rare paths common. A plot is a list of stages, and a stage lists the actions that a seed chooses from.
 * A seed skips a stage now and then, and whenever none of its actions is possible.
 */

export type Stage = readonly string[];

export interface Plot {
  readonly weight: number;
  /** A seed follows the plot only while one of these actions is possible. */
  readonly needs: Stage;
  readonly stages: readonly Stage[];
}

function plot(weight: number, needs: Stage, ...stages: (Stage | string)[]): Plot {
  return { weight, needs, stages: stages.map((stage) => [stage].flat()) };
}

const SPEND = [
  'spend-daily',
  'spend-lifetime',
  'spend-guarded',
  'spend-sequence',
  'spend-hourly',
  'spend-quarterly',
  'claim-key',
  'guess',
  'get-approval',
];
const RESTRICT = [
  'freeze',
  'suspend',
  'compromise',
  'set-minimum',
  'change-policy',
  'change-tenant',
  'drain',
  'revoke',
  'reject',
];
const USE = ['encrypt', 'sign', 'mac', 'sign-jwt', 'sign-as-other', 'issue-certificate'];
const DESTROY = ['destroy', 'clean-up', 'clean-up', 'clean-up'];
const COUNT = ['ask-outstanding', 'ask-uses', 'ask-count', 'find-signature', 'ask-denials'];
const LIST = ['ask-freezes', 'ask-revocations', 'ask-policy', 'ask-budgets', 'ask-pool', 'status'];
const WRONG_TIME = ['wrong-clock', 'wrong-date'];
const OUTAGE = ['stop', 'stop', 'partition', 'crash', 'zone-fails'];
const HSM_FAULT = ['unreachable-hsm', 'busy-hsm', 'faulty-hsm', 'hsm-drops-out', 'drain'];
const SHOCK = [
  'restart',
  'restart',
  'crash',
  'downtime',
  'failover',
  'restore-database',
  'add-member',
  'leave',
];
const RECOVERY = ['restore', 'restore-state'];
const DEPARTURE = ['remove-member', 'remove-member', 'leave'];

/** Leaves an old version, restrictions and a scheduled destruction for later stages to change. */
const PREPARE = [
  'use-everywhere',
  'replace-version',
  'clean-up',
  RESTRICT,
  ['change-policy', 'change-tenant'],
];
/** Makes changes that a broker must not forget. */
const CHANGE = ['relax-everything', 'spend-everything', 'use-everywhere', 'restrict-everything'];
const PROBE = ['try-restricted', 'spend-again', LIST];
const RETIRE = ['replace-version', 'ask-outstanding', ['clean-up', 'accept-reads']];

export const PLOTS: readonly Plot[] = [
  // An accident follows changes.
  plot(
    3,
    SHOCK,
    SPEND,
    'minutes-pass',
    ...CHANGE,
    RESTRICT,
    SPEND,
    SHOCK,
    'retry-success',
    'status',
    ...PROBE,
  ),
  plot(
    6,
    ['backup'],
    ...PREPARE,
    'backup',
    ...CHANGE,
    RECOVERY,
    'ask-count',
    ...PROBE,
    'repair',
    'accept-gap',
    ...RETIRE,
    'spend-everything',
    COUNT,
  ),
  plot(
    3,
    ['snapshot'],
    'snapshot',
    ...CHANGE,
    ['replace-version', 'minutes-pass'],
    'revert',
    ...PROBE,
    'repair',
    'accept-gap',
    COUNT,
    ...RETIRE,
  ),
  plot(
    6,
    ['zone-fails'],
    'spend-everything',
    'use-everywhere',
    'zone-fails',
    ...PROBE,
    'restrict-everything',
    ['lose-absent', 'minutes-pass'],
    'repair',
    'spend-again',
    LIST,
  ),
  plot(
    6,
    DEPARTURE,
    'use-everywhere',
    'encrypt',
    DEPARTURE,
    COUNT,
    'repair',
    ...RETIRE,
    COUNT,
    'spend-again',
  ),
  plot(
    2.5,
    ['prune'],
    'use-everywhere',
    SPEND,
    'prune',
    'ask-count',
    ['prune', 'prune', 'reindex'],
    COUNT,
    ...RETIRE,
    'restart',
    ...PROBE,
  ),

  // Changes are made during an accident.
  plot(
    5,
    ['stop', 'partition'],
    'use-everywhere',
    'replace-version',
    OUTAGE,
    'clean-up',
    'ask-count',
    'restrict-everything',
    SPEND,
    ['restart', 'failover', 'ask-accidents', 'hours-pass'],
    ...PROBE,
    'repair',
  ),
  plot(
    5,
    WRONG_TIME,
    [...SPEND, 'approve-firmware'],
    'replace-version',
    DESTROY,
    WRONG_TIME,
    ...PROBE,
    'hours-pass',
    'try-restricted',
    'repair',
    'spend-again',
  ),
  plot(
    1.5,
    HSM_FAULT,
    'use-everywhere',
    HSM_FAULT,
    SPEND,
    ['read', 'rotate'],
    'ask-accidents',
    ...PROBE,
    'repair',
  ),

  // A job takes many steps.
  plot(
    4,
    ['replace-version'],
    'replace-version',
    'rewrap-anywhere',
    ['read-old', 'ask-uses'],
    ['ask-outstanding', 'weeks-pass'],
    [...DESTROY, 'accept-reads'],
    ['read-old', 'resume', 'restart', 'ask-uses'],
    'await-destruction',
  ),
  plot(
    1.5,
    ['rotate'],
    'use-everywhere',
    ['rotate', 'start-plan', 'await-rotation'],
    ['minutes-pass', 'restart'],
    USE,
    ['steer-rotation', 'steer-plan', 'retire'],
    'verify-locally',
    'read',
    'status',
  ),
  plot(
    2,
    RESTRICT,
    'use-everywhere',
    'replace-version',
    'restrict-everything',
    'try-restricted',
    RESTRICT,
    'relax-everything',
    'try-restricted',
  ),
  plot(
    2,
    ['get-approval'],
    'get-approval',
    ['reject', 'withdraw', 'freeze-approver', 'release-other', 'days-pass'],
    SHOCK,
    'spend-again',
  ),
  plot(
    2,
    ['approve-firmware'],
    ['approve-firmware', 'approve-slowly'],
    ['veto-firmware', 'restart', 'approve-firmware', 'wrong-clock'],
    'await-firmware',
    'read-trail',
  ),
  plot(2, ['govern'], 'govern', 'misuse-approval', 'repeat-change', [
    'edit-policy-file',
    'change-policy',
    'change-tenant',
  ]),
  plot(1, ['change-tenant'], 'change-tenant', 'sign-as-tenant', 'freeze-tenant-key', 'leave-tenant'),
  plot(
    2,
    ['steal'],
    'steal',
    ['partition', 'stop', 'ask-impact'],
    'respond',
    'ask-impact',
    ['repair', 'end-incident'],
    'ask-incident',
  ),
  plot(1, ['sign-as-other'], 'flood', ['minutes-pass', 'restart'], 'ask-denials', 'ask-report'),
  plot(1, ['renew'], 'renew', 'renew', SHOCK, 'renew-copy'),
];
