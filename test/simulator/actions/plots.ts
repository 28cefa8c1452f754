/**
 * Plots make rare paths common. A plot is a list of stages, and a stage lists the actions that a seed chooses from.
 * A seed skips a stage now and then, and whenever none of its actions is possible.
 */

export type Stage = readonly string[];

export interface Plot {
  /** In each round of seeds, one seed opens with the plot for each of these numbers of brokers. */
  readonly brokers: readonly number[];
  /** Later in a seed, the plot starts only while one of these actions is possible. */
  readonly needs: Stage;
  readonly stages: readonly Stage[];
}

function plot(brokers: readonly number[], needs: Stage, ...stages: (Stage | string)[]): Plot {
  return { brokers, needs, stages: stages.map((stage) => [stage].flat()) };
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
  'remove-person',
  'drain',
  'revoke',
  'reject',
];
const USE = ['encrypt', 'sign', 'mac', 'sign-jwt', 'sign-as-other', 'issue-certificate'];
const DESTROY = ['destroy', 'clean-up', 'clean-up', 'clean-up'];
const COUNT = ['ask-outstanding', 'ask-uses', 'ask-count', 'find-signature', 'ask-denials'];
const LIST = ['ask-freezes', 'ask-revocations', 'ask-policy', 'ask-budgets', 'ask-pool', 'status'];
const WRONG_TIME = ['wrong-clock', 'wrong-date'];
const HSM_FAULT = [
  'unreachable-hsm',
  'busy-hsm',
  'faulty-hsm',
  'hsm-drops-out',
  'drain',
  'member-loses-key',
  'both-hsms-down',
];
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
const KEEP_COUNTS = ['rename-rules', 'name-limits'];
const BUDGET = ['spend-daily', 'spend-lifetime', 'spend-quarterly'];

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
const RETIRE = ['replace-version', 'ask-uses', 'ask-outstanding', ['clean-up', 'accept-reads']];
const AFTER_A_LOSS = ['ask-count', ...PROBE, 'repair', 'accept-gap', ...RETIRE, 'spend-everything', COUNT];
const DURING_AN_OUTAGE = [
  'clean-up',
  'ask-count',
  'restrict-everything',
  'try-restricted',
  SPEND,
  ['restart', 'failover', 'ask-accidents', 'hours-pass'],
  ...PROBE,
  'repair',
];
const REUSE_IDS = [
  ['spend-metered', 'spend-metered', 'spend-metered', 'spend-approved', 'sign-list', 'spend-guarded'],
  'reuse-ids',
  ['outwait-memory', 'outwait-memory', 'restart', 'crash', 'failover', 'rotate'],
  'reuse-ids',
];

export const PLOTS: readonly Plot[] = [
  // An accident follows changes.
  plot([1, 2], SHOCK, ...CHANGE, RESTRICT, SPEND, SHOCK, 'retry-success', 'status', ...PROBE),
  plot(
    [1, 1],
    ['restart'],
    SPEND,
    BUDGET,
    'minutes-pass',
    BUDGET,
    'minutes-pass',
    'restart',
    'status',
    'spend-again',
  ),
  plot([1, 1, 2], ['backup'], ...PREPARE, 'backup', ...CHANGE, 'restore', 'ask-policy', ...AFTER_A_LOSS),
  plot([1, 1, 1, 2], ['backup'], ...PREPARE, 'backup', ...CHANGE, 'restore-state', ...PROBE, 'repair'),
  plot(
    [1, 2, 2],
    ['snapshot'],
    'snapshot',
    ...CHANGE,
    ['replace-version', 'minutes-pass'],
    'revert',
    ...AFTER_A_LOSS,
  ),
  plot(
    [3, 3],
    ['zone-fails'],
    'spend-everything',
    'use-everywhere',
    'zone-fails',
    ...PROBE,
    'repair',
    'spend-again',
  ),
  plot(
    [3],
    ['zone-fails'],
    'backup',
    'zone-fails',
    ['outgrow-absent', 'outgrow-absent', 'restrict-everything'],
    'lose-absent',
    'repair',
    ...PROBE,
  ),
  plot(
    [2, 2],
    ['remove-member'],
    'use-everywhere',
    'encrypt',
    'remove-member',
    'ask-count',
    'repair',
    ...RETIRE,
  ),
  plot([2], ['leave'], ...CHANGE, 'leave', ...AFTER_A_LOSS),
  plot(
    [1, 2, 2],
    ['prune'],
    'use-everywhere',
    SPEND,
    'prune',
    'ask-count',
    ['prune', 'prune', 'reindex'],
    ...RETIRE,
    'restart',
    ...PROBE,
  ),

  // Changes are made during an accident.
  plot([2, 2], ['stop'], 'use-everywhere', 'replace-version', 'stop', ...DURING_AN_OUTAGE),
  plot([2], ['partition'], 'use-everywhere', 'replace-version', 'partition', ...DURING_AN_OUTAGE),
  plot(
    [1, 3],
    WRONG_TIME,
    SPEND,
    'replace-version',
    'clean-up',
    'wrong-date',
    'try-restricted',
    'restart',
    'minutes-pass',
    ...PROBE,
    'repair',
    'spend-again',
  ),
  plot(
    [1, 1, 3],
    WRONG_TIME,
    [...BUDGET, 'approve-firmware'],
    'hours-pass',
    'wrong-clock',
    ...PROBE,
    'hours-pass',
    'try-restricted',
    'repair',
    'spend-again',
  ),
  plot(
    [2],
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
    [1, 2],
    ['replace-version'],
    'use-everywhere',
    'replace-version',
    'rewrap-anywhere',
    ['read-old', 'read-old', 'ask-uses'],
    ['ask-outstanding', 'weeks-pass'],
    [...DESTROY, 'accept-reads'],
    ['read-old', 'resume', 'restart'],
    'await-destruction',
  ),
  plot(
    [1],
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
    [2],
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
    [1, 2],
    ['get-approval'],
    'get-approval',
    ['reject', 'withdraw', 'freeze-approver', 'release-other', 'days-pass'],
    SHOCK,
    'spend-again',
  ),
  plot(
    [1],
    ['approve-firmware'],
    'approve-slowly',
    ['restart', 'wrong-clock'],
    'await-firmware',
    'approve-firmware',
    'veto-firmware',
    'await-firmware',
    'read-trail',
  ),
  plot([1, 2], ['govern'], 'govern', 'misuse-approval', 'repeat-change', [
    'edit-policy-file',
    'change-policy',
    'change-tenant',
    'remove-person',
  ]),
  plot(
    [1, 2],
    ['weaken-alone'],
    ['override-quorum', 'change-policy'],
    'weaken-alone',
    'weaken-with-votes',
    ['change-harmlessly', 'freeze-administrator'],
    'activate-outdated',
    'reuse-name',
    'restart',
    'weaken-alone',
  ),
  plot(
    [1, 2],
    ['rename-rules'],
    'spend-everything',
    KEEP_COUNTS,
    'spend-again',
    ['offer-overlap', 'try-dry-run', 'declare-alternative'],
    'delete-typed-rule',
    KEEP_COUNTS,
    SHOCK,
    'sign-raw-bytes',
    'spend-again',
    'ask-budgets',
  ),
  plot([1], ['change-tenant'], 'change-tenant', 'sign-as-tenant', 'freeze-tenant-key', 'leave-tenant'),
  plot(
    [2],
    ['steal'],
    'steal',
    'ask-impact',
    ['partition', 'partition', 'stop'],
    'respond',
    'ask-impact',
    ['repair', 'end-incident'],
    'ask-incident',
  ),
  plot([1], ['flood'], 'flood', ['minutes-pass', 'restart'], 'ask-denials', 'ask-report', 'await-window'),
  plot(
    [1],
    ['prepare'],
    'use-everywhere',
    ['prepare', 'import'],
    'activate',
    ['deactivate', 'suspend'],
    'crash',
    'try-restricted',
    'resume',
    'find-signature',
    'status',
  ),
  plot(
    [1],
    ['replace-hsm'],
    'use-everywhere',
    ['replace-hsm', 'clone-hsm'],
    'rotate',
    'repair',
    'retire-hsm',
    'read',
  ),
  plot(
    [2],
    ['stage-policy'],
    'change-policy',
    'stage-policy',
    'spend-everything',
    ['failover', 'restore-database', 'vacuum'],
    'minutes-pass',
    ...PROBE,
  ),
  plot(
    [1],
    ['renew'],
    'renew',
    ['renew', 'retry-renewal', 'renew-elsewhere'],
    SHOCK,
    'renew-copy',
    'renew',
    'stop-renewing',
  ),

  // A client sends its request IDs again after the brokers have forgotten the responses.
  plot(
    [1, 2],
    ['shorten-memory'],
    'shorten-memory',
    ...REUSE_IDS,
    ...REUSE_IDS,
    'reuse-any-id',
    'find-released',
    'ask-budgets',
  ),
  plot(
    [1, 2],
    ['spend-metered'],
    ...REUSE_IDS,
    'retry-through-fault',
    ['partition', 'wrong-clock'],
    'issue-with-id',
    'insist-on-approved',
    'repair',
    'reuse-any-id',
    'find-released',
    'ask-budgets',
  ),
];

/** Consecutive seeds go through this list, so that a few minutes try every plot on a new deployment. */
export const OPENINGS = PLOTS.flatMap((one, index) =>
  // The position spreads a plot's openings evenly over the round.
  one.brokers.map((brokers, i) => ({
    plot: one,
    brokers,
    position: (i + index / PLOTS.length) / one.brokers.length,
  })),
).sort((a, b) => a.position - b.position);
