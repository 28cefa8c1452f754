/** Puts each alarm that another explains under its cause, so that one fault gives one page. */

import { type Alarm, type Suspect, worstFirst } from './alarm.ts';
import { SEVERITIES, type Severity } from './kinds/kind.ts';
import { ALARM_KINDS, type AlarmId } from './kinds/table.ts';

/** The reasons why a broker cannot write the cluster's state. */
const DATABASE: readonly AlarmId[] = [
  'cluster-database-unreachable',
  'cluster-replica-unwritable',
  'cluster-standby-away',
  'cluster-standby-asynchronous',
  'cluster-awaits-members',
  'cluster-records-lost',
  'cluster-database-foreign',
  'cluster-records-pruned',
  'cluster-diverged',
  'cluster-record-invalid',
  'cluster-release-too-old',
  'cluster-origin-duplicated',
  'cluster-start-unconfirmed',
  'cluster-broker-stopping',
];
const MEMBER_ABSENT: readonly AlarmId[] = ['cluster-member-absent', 'cluster-member-state-lost'];
const MEMBER_DOWN: readonly AlarmId[] = ['cluster-member-silent', 'cluster-member-stopped'];
/** A token in one of these states has no working worker. */
const TOKEN_BROKEN: readonly AlarmId[] = [
  'token-quarantined',
  'token-unrecognised',
  'token-login-blocked',
  'token-login-withheld',
  'token-sealed',
  'token-down',
];
const TOKEN_DRAINED: readonly AlarmId[] = ['token-drained', 'token-drained-long'];
const TOKEN_SICK: readonly AlarmId[] = ['token-marked', 'token-slow', 'token-degraded'];
const REPLICA_BROKEN: readonly AlarmId[] = ['replica-missing', 'replica-failing'];
const LOG_UNSIGNED: readonly AlarmId[] = [
  'log-key-missing',
  'log-key-retired',
  'log-key-lost',
  'log-key-unavailable',
  'checkpoint-unwritable',
];
const CLOCK_WRONG: readonly AlarmId[] = ['clock-outvoted', 'clock-stepped'];

/** The causes that the sources of alarms name in `follows`. */
export const SUSPECTS = {
  database: { ids: DATABASE },
  /** Only a disk that is full has these names. One that is almost full explains no failed write. */
  fullDisk: (disk: 'log' | 'state'): Suspect => ({ ids: ['disk-almost-full'], name: `full ${disk} disk` }),
  noDescriptors: { ids: ['gateways-down'], name: 'broker without descriptors' },
  tokenOut: (name: string): Suspect => ({ ids: [...TOKEN_BROKEN, ...TOKEN_DRAINED], name }),
  tokenSick: (name: string | undefined): Suspect => ({ ids: [...TOKEN_BROKEN, ...TOKEN_SICK], name }),
  replicaBroken: (token: string): Suspect => ({ ids: REPLICA_BROKEN, name: token }),
  keyUnserved: (version: string): Suspect => ({
    ids: ['key-unusable', 'key-lost', 'key-slow'],
    name: version,
  }),
  auditStopped: { ids: ['log-unwritable', 'log-inconsistent'] },
  stateUnusable: {
    ids: [
      'cluster-grace-exceeded',
      'cluster-replica-stale',
      'cluster-not-synchronised',
      'policy-superseded',
      'restore-unconfirmed',
    ],
  },
  deviceGone: (serial: string): Suspect => ({ ids: ['device-gone'], name: serial }),
  memberDown: (origin: string): Suspect => ({ ids: [...MEMBER_ABSENT, ...MEMBER_DOWN], name: origin }),
  clockWrong: { ids: CLOCK_WRONG },
  rootInvalid: invalidCertificate('a trust root'),
  bundleEmpty: (trustDomain: string): Suspect => ({ ids: ['trust-bundle-empty'], name: trustDomain }),
  keysUnavailable: (setting: string): Suspect => ({
    ids: ['jwks-unusable', 'jwks-stale', 'trust-source-failing'],
    name: setting,
  }),
} as const;

/** Returns the sets of suspects that could each explain the alarm. */
type Explanations = (effect: Alarm) => readonly (readonly Suspect[])[];

function anyOf(...ids: readonly AlarmId[]): Explanations {
  return () => [[{ ids }]];
}

/** Each name in the effect's `about` needs a cause with that name. */
function sameSubject(...ids: readonly AlarmId[]): Explanations {
  return ({ about }) => [about.map((name) => ({ ids, name }))];
}

/** Only the first name in `about` is the subject. */
function sameFirstName(...ids: readonly AlarmId[]): Explanations {
  return ({ about }) => [about.slice(0, 1).map((name) => ({ ids, name }))];
}

function either(...all: readonly Explanations[]): Explanations {
  return (effect) => all.flatMap((one) => one(effect));
}

const fullLogDisk: Explanations = () => [[SUSPECTS.fullDisk('log')]];
const fullStateDisk: Explanations = () => [[SUSPECTS.fullDisk('state')]];
const noDescriptors: Explanations = () => [[SUSPECTS.noDescriptors]];
const database = anyOf(...DATABASE);
/** Only a majority of the members shows that it is this clock which is wrong. */
const outvotedClock = anyOf('clock-outvoted');
const unusableKey = sameSubject('key-unusable', 'key-lost');

/** The explanations that need nothing but the alarm's ID and `about`. They also hold for an alarm from before a restart. */
const EXPLANATIONS: Readonly<Partial<Record<AlarmId, Explanations>>> = {
  'cluster-replica-unwritable': fullStateDisk,
  'cluster-broker-stopping': anyOf('broker-stopping'),
  'cluster-not-synchronised': database,
  'cluster-replica-stale': database,
  'cluster-grace-ending': database,
  'cluster-grace-exceeded': database,
  'cluster-restrictions-pending': database,
  'cluster-compaction-failing': database,
  'cluster-member-blocked': database,
  'cluster-member-silent': either(sameSubject(...MEMBER_ABSENT), sameSubject('cluster-awaits-members')),
  'cluster-member-stopped': either(sameSubject(...MEMBER_ABSENT), sameSubject('cluster-awaits-members')),
  'cluster-work-held': sameSubject(...MEMBER_ABSENT),
  'cluster-policy-stage-overdue': database,
  'certificates-unreplicated': database,
  'certificate-store-failing': either(database, fullStateDisk),
  'publication-stale': anyOf('cluster-grace-exceeded'),
  'anomaly-baselines-unshared': either(sameSubject(...MEMBER_ABSENT, ...MEMBER_DOWN), database),
  'key-change-awaits-cluster': either(database, anyOf('cluster-work-held')),
  'key-change-awaits-member': database,
  'pin-changer-silent': database,

  'log-unwritable': either(fullLogDisk, noDescriptors),
  'checkpoint-unwritable': either(fullLogDisk, noDescriptors),
  'anomaly-detection-stalled': either(anyOf('log-unwritable'), fullStateDisk),
  'reconciliation-overdue': anyOf('log-unwritable'),
  'retention-awaits-checkpoint': anyOf(...LOG_UNSIGNED),
  'key-status-unsigned': anyOf(...LOG_UNSIGNED, ...CLOCK_WRONG),
  'witness-quorum-missing': anyOf('witness-conflict', 'witness-failing', ...LOG_UNSIGNED),

  'token-marked': sameSubject(...TOKEN_BROKEN),
  'token-degraded': sameSubject('token-marked', 'token-slow', ...REPLICA_BROKEN),
  'token-unlisted': sameSubject(...TOKEN_BROKEN, ...TOKEN_SICK),
  'reconciliation-worker-silent': sameSubject(...TOKEN_BROKEN, ...TOKEN_SICK),
  'leftover-not-removed': either(
    sameFirstName(...TOKEN_BROKEN, ...TOKEN_DRAINED),
    database,
    anyOf(...MEMBER_ABSENT),
  ),
  'key-slow': anyOf('token-slow'),
  'crl-unsigned': either(unusableKey, database),
  'crl-missing': either(unusableKey, database),

  'clock-uncertain': anyOf(...CLOCK_WRONG),
  'clock-unseen-time': anyOf(...CLOCK_WRONG),
  'key-change-clock-uncertain': anyOf(...CLOCK_WRONG, 'clock-unsynchronised', 'clock-uncertain'),
  'key-change-postponed': anyOf('clock-unseen-time'),
  'tls-certificate-expiring': outvotedClock,
  'tls-certificate-about-to-expire': outvotedClock,
  'tls-certificate-expired': outvotedClock,
  'client-certificate-expiring': outvotedClock,
  'client-certificate-expired': outvotedClock,
  'profile-issuer-not-yet-valid': outvotedClock,
  'profile-issuer-expiring': outvotedClock,
  'profile-issuer-about-to-expire': outvotedClock,
  'profile-issuer-expired': outvotedClock,
  'backup-old': outvotedClock,
  'tls-certificate-not-yet-valid': anyOf(...CLOCK_WRONG),
  'broker-certificate-invalid': () => [
    [invalidCertificate('broker.certificate')],
    [invalidCertificate('workload_api')],
    [SUSPECTS.clockWrong],
  ],
  'no-valid-trust-root': () => [[SUSPECTS.rootInvalid], [SUSPECTS.clockWrong]],

  'notifications-failing': anyOf('egress-down'),
  'telemetry-rejected': anyOf('egress-down'),
  'telemetry-dropped': sameSubject('telemetry-rejected'),
  'policy-file-held': anyOf('policy-superseded'),
  'restore-rotation-paused': sameSubject('restore-encryption-disabled'),
  'client-certificate-about-to-expire': sameSubject('client-certificate-expiring', 'renewal-stopped'),
  'renewal-stopped': anyOf('renewal-ca-missing'),
  // An expired certificate explains no request that has got through, which the alarm with a `place` is about.
  'workloads-refused': (effect) =>
    effect.place === undefined ? sameSubject('client-certificate-expired', 'renewal-expired')(effect) : [],
};

function invalidCertificate(name: string): Suspect {
  return { ids: ['tls-certificate-expired', 'tls-certificate-not-yet-valid'], name };
}

/** Sets `cause` on each effect, to the alarm at the root of its chain of causes. The order stays. */
export function withCauses(alarms: readonly Alarm[]): Alarm[] {
  const open = new OpenAlarms(alarms);
  return alarms.map((one) => {
    const root = open.rootOf(one);
    return root === one ? one : { ...one, cause: { id: root.id, about: root.about } };
  });
}

class OpenAlarms {
  readonly #byId: ReadonlyMap<AlarmId, readonly Alarm[]>;
  readonly #direct = new Map<Alarm, Alarm | undefined>();

  /** An accepted risk pages nobody, so it must cover nothing. */
  constructor(alarms: readonly Alarm[]) {
    this.#byId = Map.groupBy(
      alarms.filter(({ accepted }) => accepted === undefined),
      ({ id }) => id,
    );
  }

  /** Alarms that explain each other would hide each other, so none of them becomes an effect. */
  rootOf(effect: Alarm): Alarm {
    const seen = new Set<Alarm>();
    for (let one = effect; !seen.has(one);) {
      seen.add(one);
      const cause = this.#direct.getOrInsertComputed(one, (alarm) => this.#causeOf(alarm));
      if (cause === undefined) return one;
      one = cause;
    }
    return effect;
  }

  #causeOf(effect: Alarm): Alarm | undefined {
    if (ALARM_KINDS[effect.id].isCompromise === true) return undefined;
    const alternatives = effect.followsAny?.map((suspect) => [suspect]) ?? [];
    const explanations = [
      effect.follows ?? [],
      ...alternatives,
      ...(EXPLANATIONS[effect.id]?.(effect) ?? []),
    ];
    for (const suspects of explanations) {
      const causes = suspects.flatMap((suspect) => this.#find(suspect) ?? []);
      // A cause covers only what it explains, so every suspect must have an alarm.
      if (causes.length === 0 || causes.length < suspects.length) continue;
      // If one token is drained and the other dies, the dead one is the cause.
      return worstFirst(causes)[0];
    }
    return undefined;
  }

  #find({ ids, name }: Suspect): Alarm | undefined {
    const candidates = ids.flatMap((id) => this.#byId.get(id) ?? []);
    return candidates.find(
      ({ about, place }) => name === undefined || place === name || about.includes(name),
    );
  }
}

interface Linked {
  readonly id: string;
  readonly about: readonly string[];
  readonly severity: string;
  readonly cause?: Pick<Linked, 'id' | 'about'> | null | undefined;
}

interface Incident<One> {
  readonly cause: One;
  readonly effects: readonly One[];
  /** The worst of the cause's own and its effects'. */
  readonly severity: Severity;
}

/** Groups alarms under their causes, in the causes' order. An effect whose cause is not listed stands alone. */
export function incidentsOf<One extends Linked>(alarms: readonly One[]): Incident<One>[] {
  const heads = alarms.filter(({ cause }) => !cause);
  const byHead = Map.groupBy(alarms, (one) => (one.cause ? heads.find(isNamedBy(one.cause)) : one) ?? one);
  return alarms
    .filter((one) => byHead.has(one))
    .map((cause) => {
      const all = byHead.get(cause) ?? [];
      return { cause, effects: all.filter((one) => one !== cause), severity: worstOf(all) };
    });
}

/** A severity from a later release counts as a warning. */
export function worstOf(all: readonly Pick<Linked, 'severity'>[]): Severity {
  return SEVERITIES.find((level) => all.some(({ severity }) => severity === level)) ?? 'warning';
}

function isNamedBy({ id, about }: Pick<Linked, 'id' | 'about'>): (alarm: Linked) => boolean {
  return (alarm) => {
    if (alarm.id !== id) return false;
    // `about` can list thousands of key versions.
    return alarm.about === about || includesAll(alarm.about, about);
  };
}

function includesAll(all: readonly string[], some: readonly string[]): boolean {
  const names = new Set(all);
  return some.every((name) => names.has(name));
}
