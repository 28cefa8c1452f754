/** Defines the posture checks. A subject is a key's name and never a version, so that a rotation changes no row. */

import { needsKeyPerToken, parseAlgorithm, specFor } from '../../../../hsm-adapters/algorithms.ts';
import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { isReservedKeyName } from '../../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../../policy/names/pool-key-name.ts';
import { describeAlternatives } from '../../../../policy/rule/alternatives.ts';
import { haveWindowsEnded } from '../../../../policy/rule/rotation-windows.ts';
import { isForEmergencies } from '../../../../policy/terms/emergency.ts';
import { acceptedGapId } from '../../../audit/query/log-start.ts';
import type { AlarmId } from '../../../common/alarms/kinds/table.ts';
import { restoreNote } from '../../../incident/findings/records.ts';
import { stateOf } from '../../../keys/current-version.ts';
import { DEFAULT_MARK } from '../../../server/config/security-drift.ts';
import { certificateFromAnywhere, FROM_ANYWHERE } from './certificate-from-anywhere.ts';
import { DAY_MS, type PostureFacts, UNUSED_DAYS } from './facts.ts';
import { pinAges } from './pin-age.ts';
import { unknownCause } from './unknown-causes.ts';

export interface PostureRow {
  readonly check: string;
  readonly subject: string;
  readonly result: 'pass' | 'fail' | 'unknown';
  readonly detail: string;
}

/** The failure's description, false or a caveat for a pass, or why the facts do not say. Undefined if a fact was not read. */
type Verdict = string | false | { readonly caveat: string } | { readonly unknown: string } | undefined;
type Check = (facts: PostureFacts) => readonly (readonly [subject: string, verdict: Verdict])[] | undefined;
type Versions = NonNullable<PostureFacts['versions']>;
type Broker = PostureFacts['brokers'][number];

const UNREAD = { unknown: unknownCause('unread') };
const PARTIAL = { unknown: unknownCause('partial') };
const OPEN_DAYS = 7;
const GONE = ['compromised', 'destroy-scheduled', 'destroying', 'destroyed'];
const JWT_KINDS = ['oidc', 'jwt-svid'];

const eachRule =
  (judge: (rule: LoadedRule, facts: PostureFacts) => Verdict): Check =>
  (facts) =>
    facts.loaded?.rules
      .filter(
        ({ effect, dynamic }) =>
          effect === 'allow' &&
          Math.max(dynamic?.schedule.notAfter ?? Infinity, dynamic?.observeUntil ?? 0) > facts.now,
      )
      .map((rule) => [rule.id, judge(rule, facts)]);

/** Covers the versions that need their private key. The log key has one replica, and no settings in the policy. */
const eachKey =
  (judge: (key: string, versions: Versions, facts: PostureFacts) => Verdict, withLogKey = false): Check =>
  (facts) => {
    const needed = facts.versions
      ?.filter(({ key }) => withLogKey || !isReservedKeyName(key))
      .filter((one) => !GONE.includes(stateOf(one)))
      .filter((one) => stateOf(one) !== 'deactivated' || one.purpose !== 'sign');
    return (
      needed && [...Map.groupBy(needed, ({ key }) => key)].map(([key, own]) => [key, judge(key, own, facts)])
    );
  };

const eachBroker =
  (judge: (broker: Broker, facts: PostureFacts) => ReturnType<Check>): Check =>
  (facts) => [
    ...facts.brokers.flatMap((broker) => judge(broker, facts) ?? [[broker.origin, undefined] as const]),
    ...(facts.isWhole ? [] : [['other brokers', PARTIAL] as const]),
  ];

const replicasOf = ({ replicas }: Versions[number]) => replicas.filter(({ state }) => state !== 'taken-off');

/** A second token would add a public key to a version that cannot be replicated, so only one is expected of it. */
function neededReplicas({ algorithms, madeWith }: Versions[number]): number {
  if (madeWith !== 1) return 2;
  const algorithm = parseAlgorithm(algorithms[0] ?? '');
  if (algorithm === undefined) return 2;
  return needsKeyPerToken(specFor(algorithm, 2048)) ? 1 : 2;
}

/** An unused rule is only listed. Time alone makes one, and a restore or pruning hides its uses. */
export const isJudged = ({ check }: PostureRow): boolean => check !== 'unused-rule';

/** A predecessor's findings are not open at any broker, so the detector's note of a restore is no gap. */
export function detectorProblems(detector: Broker['detector']): Record<'gaps' | 'notes', string[]> {
  const restoredAt = detector?.start?.restoredAt;
  const note = restoredAt && restoreNote(restoredAt);
  const { gaps = [], notes = [] } = Object.groupBy(detector?.problems ?? [], (one) =>
    one === note ? 'notes' : 'gaps',
  );
  return { gaps, notes };
}

/** True if the broker raises this alarm. An accepted risk still fails its check: only a baseline accepts a failure. */
function hasRisk({ access }: Broker, id: AlarmId, token?: string): boolean {
  const risks = access?.risks?.filter((risk) => risk.id === id) ?? [];
  return risks.some(({ about }) => token === undefined || about.includes(token));
}

function softwareTokens(broker: Broker): NonNullable<Broker['tokens']> {
  const { tokens = [] } = broker;
  return tokens.filter(({ name, software }) => software || hasRisk(broker, 'token-not-hardware', name));
}

/** False only if the broker's settings show that it has no issuer of JWTs. */
function mayAcceptJwts({ access }: Broker): boolean {
  const settings = access?.settings ?? {};
  if (settings['attestation.jwt_svid']?.replace(DEFAULT_MARK, '') !== 'false') return true;
  return Object.keys(settings).some((key) => key.startsWith('attestation.issuers['));
}

/** An alert fails at once. A notice, such as a new workload's first use, can wait for a review. */
function openFindings(
  { origin, detector, reconciled }: Broker,
  { history, now }: PostureFacts,
): ReturnType<Check> {
  if (detector === undefined || history === undefined) return undefined;
  const bypasses = history.bypasses
    .filter((one) => (one.origin ?? origin) === origin)
    .map((one) => ({ ...one, id: `reconciliation-${one.leaf}` }));
  const due = [...detector.findings, ...bypasses]
    .filter(({ severity, firstAt }) => severity === 'alert' || now - Date.parse(firstAt) > OPEN_DAYS * DAY_MS)
    .map(({ id, firstAt, text }) => [`${id} at ${origin}`, `open since ${firstAt}: ${text}`] as const);
  const problems = detector.state === 'off' ? [] : detectorProblems(detector).gaps;
  if (problems.length > 0) return [...due, [origin, { unknown: problems.join('; ') }]];
  if (reconciled === undefined) return [...due, [origin, UNREAD]];
  if (reconciled.findings.length <= bypasses.length) return due;
  return [...due, [origin, { unknown: unknownCause('undatedFinding') }]];
}

/** Without the alarm, gives no row if the mode is not reported, or is the development profile's `auto`. */
function processIsolation(broker: Broker): ReturnType<Check> {
  const { origin, access } = broker;
  if (access === undefined) return undefined;
  const mode = access.settings?.['isolation.mode']?.replace(DEFAULT_MARK, '');
  if (hasRisk(broker, 'shared-user') || mode === '"shared"') {
    return [
      [
        origin,
        'its processes share one user, so native code in any of them can read the PINs and change the state and the audit log',
      ],
    ];
  }
  if (mode !== '"users"') return [];
  return [[origin, { caveat: 'each child process has its own user, but the broker process runs as root' }]];
}

/** Baselines store these names, so never rename one. */
export const CHECKS: Readonly<Record<string, Check>> = {
  governance: ({ loaded }) =>
    loaded && [['policy', !loaded.governance && 'one person can change the policy: set `governance`']],
  'destruction-approval': eachKey(
    (key, _, { policy }) =>
      policy &&
      !policy.lifecycleQuorum('Admin.DestroyKeyVersion', key) &&
      'no `lifecycle` rule names Admin.DestroyKeyVersion for it',
  ),
  'bearer-tokens': eachRule(({ dynamic }, { brokers, isWhole }) => {
    const { refusesBearer, strength } = dynamic?.identity?.evidence ?? {};
    const isBound =
      refusesBearer ||
      strength === 'hardware-signed' ||
      dynamic?.evidence.some((kind) => !JWT_KINDS.includes(kind));
    if (isBound) return false;
    if (brokers.some(mayAcceptJwts)) {
      return 'it would accept a bearer token: set `evidence: { bearer: false }`';
    }
    return !isWhole && PARTIAL;
  }),
  [FROM_ANYWHERE]: eachRule(certificateFromAnywhere),
  'rule-limit': eachRule((rule) => {
    const { dynamic, operations } = rule;
    const isUnbounded = !dynamic?.limits.length && !dynamic?.quorum;
    if (isUnbounded && operations.some((one) => one !== 'verify')) {
      return 'it has no `limits` and no `quorum`';
    }
    const [caveat] = describeAlternatives(rule);
    return caveat !== undefined && { caveat };
  }),
  'dry-run': eachRule(
    ({ dynamic }, { now }) =>
      (dynamic?.observeUntil ?? 0) > now &&
      'it has `mode: observe`, and enforces only its constraints on content',
  ),
  'unused-rule': eachRule(({ id, operations, dynamic }, { history }) => {
    // The log does not name the rule of a successful `verify`.
    if (operations.includes('verify')) return false;
    if (isForEmergencies(dynamic) || history?.usedRules.has(id)) return false;
    if (history === undefined) return undefined;
    if (history.gaps.length > 0) {
      return {
        unknown: `no use was found, but the logs that were read lack part of the last ${UNUSED_DAYS} days`,
      };
    }
    return !history.isYoung && `it allowed nothing in the last ${UNUSED_DAYS} days`;
  }),
  'rotation-schedule': eachKey((key, versions, { policy, now }) => {
    // Its program rolls over by claiming another key.
    if (isPoolKeyName(key)) return false;
    const rotation = policy?.keyTerms(key)?.rotation;
    const current = versions.findLast((one) => stateOf(one) === 'active');
    if (haveWindowsEnded(rotation, current?.createdAt, now)) {
      return 'none of its `rotation.windows` opens once it is due';
    }
    const { everyMs, afterUses } = rotation ?? {};
    return (
      policy &&
      (everyMs ?? afterUses) === undefined &&
      'the policy sets no `rotation.every` or `rotation.afterUses`'
    );
  }),
  'rotation-overdue': eachKey((key, _, { overdue, policy, isWhole }) => {
    if (overdue === undefined) return undefined;
    const due = overdue.keys.find((one) => one.key === key);
    if (due !== undefined) return due.why;
    if (!isWhole && policy?.keyTerms(key)?.rotation.afterUses !== undefined) return PARTIAL;
    const gap = overdue.gaps.find((one) => one.key === key);
    return gap !== undefined && { unknown: String(gap.message) };
  }),
  replicas: eachKey((_, versions, { brokers, isWhole }) => {
    const isThere = ({ serial, state }: Versions[number]['replicas'][number]): boolean =>
      state === 'gone'
        ? brokers.some(({ tokens }) => tokens?.some(({ knownSerial }) => knownSerial === serial))
        : state !== 'unusable';
    const single = versions.find((one) => replicasOf(one).filter(isThere).length < neededReplicas(one));
    // The token may be configured at a broker that was not read.
    if (!isWhole && single?.replicas.some(({ state }) => state === 'gone')) return PARTIAL;
    const isProven = (replica: Versions[number]['replicas'][number]): boolean =>
      isThere(replica) && replica.state !== 'untested';
    // An untested replica is neither lost nor proven.
    if (
      single === undefined &&
      versions.some((one) => replicasOf(one).filter(isProven).length < neededReplicas(one))
    ) {
      return { unknown: unknownCause('untestedReplica') };
    }
    return single !== undefined && `version ${single.version} has fewer than two replicas`;
  }),
  'software-token': eachKey((_, versions, { brokers }) => {
    const serials = new Set(versions.flatMap(replicasOf).map(({ serial }) => serial));
    const known = brokers.flatMap(({ tokens = [] }) => tokens);
    const soft = brokers.flatMap(softwareTokens).find(({ knownSerial }) => serials.has(knownSerial));
    if (soft !== undefined)
      return `token ${soft.name} ${soft.custody === 'software' ? 'is a software token' : 'is not known to keep keys in hardware'}`;
    if (brokers.some(({ tokens }) => tokens === undefined)) return undefined;
    const unseen = [...serials].find((serial) => !known.some(({ knownSerial }) => knownSerial === serial));
    return unseen !== undefined && { unknown: `no broker that was read has its token with serial ${unseen}` };
  }, true),
  'extra-usages': eachKey((_, versions) => {
    const usages = new Set(versions.flatMap(({ extraUsages }) => extraUsages));
    return usages.size > 0 && `anyone with the PIN can also use it to ${[...usages].join(', ')}`;
  }, true),
  'pin-custody': eachBroker(({ origin, tokens }) =>
    tokens?.map(({ name, pinInCustody }) => [
      `token ${name} at ${origin}`,
      !pinInCustody && 'its PIN is not sealed, so the host logs in without custodians',
    ]),
  ),
  'pin-age': eachBroker(({ origin, tokens }) => tokens && pinAges(origin, tokens)),
  'process-isolation': eachBroker(processIsolation),
  witness: eachBroker((broker) => {
    const { origin, checkpoint } = broker;
    const failure = 'no quorum of witnesses cosigned its latest checkpoint';
    if (hasRisk(broker, 'log-not-witnessed')) return [[origin, failure]];
    const isCosigned = checkpoint
      ?.split('\n')
      .some((line) => line.startsWith('— ') && !line.startsWith(`— ${origin} `));
    return [[origin, checkpoint && !isCosigned && failure]];
  }),
  'usage-counts': eachBroker((broker) =>
    broker.reconciled?.tokens.map(({ name, source, until }) => [
      `token ${name} at ${broker.origin}`,
      (hasRisk(broker, 'token-without-usage-log', name) || source === '' || until === '') &&
        'it gives no usage count, so direct use of its keys goes unnoticed',
    ]),
  ),
  detection: eachBroker(({ origin, detector }) => [
    [
      origin,
      detector && ['off', 'stalled'].includes(detector.state) && `anomaly detection is ${detector.state}`,
    ],
  ]),
  'open-finding': eachBroker(openFindings),
  'accepted-gap': ({ acceptedGaps }) =>
    acceptedGaps?.map((gap) => [
      acceptedGapId(gap),
      `${gap.by} accepted at ${gap.at} (#${gap.leaf}) that these entries are missing: ${gap.reason}`,
    ]),
};

export function runChecks(facts: PostureFacts): PostureRow[] {
  return Object.entries(CHECKS).flatMap(([check, run]) =>
    (run(facts) ?? [['all', UNREAD]]).map(([subject, verdict = UNREAD]): PostureRow => {
      if (verdict === false) return { check, subject, result: 'pass', detail: '' };
      if (typeof verdict === 'string') return { check, subject, result: 'fail', detail: verdict };
      if ('caveat' in verdict) return { check, subject, result: 'pass', detail: verdict.caveat };
      return { check, subject, result: 'unknown', detail: verdict.unknown };
    }),
  );
}
