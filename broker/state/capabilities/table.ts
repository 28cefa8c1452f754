/**
 * The table of capabilities, which decides whether a member or the target of a rollback is too old. Other releases read
 * the names, so never change or remove one.
 *
 * A policy term needs only `policyTerm`, and an RPC only `roleMethod`. For anything else, also call `requireCapability`
 * before the first use.
 */

import { quorumsOf } from '../../../policy/decide/rule-quorum.ts';
import type { CertificateProfile, Limit } from '../../../policy/decision.ts';
import type { LoadedPolicy } from '../../../policy/load/load.ts';
import { isLogKeyName, isRenewalCaName } from '../../../policy/names/key-name.ts';
import { isPoolKeyName } from '../../../policy/names/pool-key-name.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { CapabilityWithTable } from '../sqlite/first-use-tables.ts';
import { AcceptedReadRows, type VersionName } from '../tables/accepted-read-rows.ts';
import { ApprovalRows } from '../tables/approval-rows.ts';
import { CertificateRows } from '../tables/certificate-rows.ts';
import { type CrlRow, CrlRows } from '../tables/crl-rows.ts';
import { type DestructionRow, DestructionRows, refusalOf } from '../tables/destruction-rows.ts';
import { isRetired } from '../tables/key-rows.ts';
import { type RenewalDismissal, RenewalDismissalRows } from '../tables/renewal-dismissal-rows.ts';
import type { Announcement, CapabilityRow, RollbackRule, RowWithTable, StoredData } from './row.ts';

const REQUESTS = 'the stored approval requests, which are kept for 30 days after they close and use';

const TABLE = {
  'ES256 log key': {
    heartbeat: isFromRelease3,
    offer: indexFormatFrom(6),
    neededBy: 'running members',
    inPolicy: 'never',
    rollback: unreadable('ends', 'the log, which has an ES256 key', ({ catalog }) =>
      catalog.all().some(({ name, spec }) => isLogKeyName(name, catalog.logKey) && spec.type === 'ec'),
    ),
  },
  ES256K: {
    heartbeat: isFromRelease3,
    offer: flag('readsCompressed'),
    neededBy: 'running members',
    inPolicy: 'never',
    rollback: warning('cannot use ES256K keys: move their workloads to other keys', ({ catalog }) =>
      catalog.all().some(({ algorithms }) => algorithms.includes('ES256K')),
    ),
  },
  'audit.compression': {
    heartbeat: isFromRelease3,
    offer: flag('readsCompressed'),
    neededBy: 'no member',
    inPolicy: 'never',
    rollback: unreadable('ends', 'the log, which now has compressed files (audit.compression)', (data) =>
      data.isLogCompressed(),
    ),
  },
  'bind and manifests': {
    heartbeat: isFromRelease3,
    offer: flag('readsCompressed'),
    neededBy: 'running members',
    // Earlier releases accept such a policy beside any member, and refuse only its requests.
    inPolicy: 'never',
    rollback: unreadable('blocks', `${REQUESTS} \`bind\` or \`covers: manifest\``, ({ store }) =>
      new ApprovalRows(store).hasBoundOrManifest(),
    ),
  },
  retire: {
    ...policyTerm(({ keys }) => keys.some(({ retire }) => retire !== undefined)),
    offer: indexFormatFrom(8),
    neededBy: 'running members',
    rollback: warning(
      'publishes retired key versions again: to keep them unpublished, stay on this build',
      ({ catalog }) => catalog.all().some(isRetired),
    ),
  },
  'rotation.spread': {
    ...policyTerm(({ keys }) => keys.some(({ rotation }) => rotation.spread !== undefined)),
    offer: indexFormatFrom(8),
    neededBy: 'running members',
  },
  'key freezes': {
    // The list came with the same release, and is still in a stopped member's heartbeat.
    heartbeat: (reports) => 'features' in reports,
    offer: indexFormatFrom(8),
    neededBy: 'members that have run',
    inPolicy: 'never',
    rollback: warning(
      'accepts another certificate for the key of a frozen credential: freeze its workload too',
      ({ freezes }) => freezes.list().some(({ credentialKeys }) => credentialKeys !== undefined),
    ),
  },
  'quorum.all': {
    ...quorumTerm('all'),
    offer: flag('readsSeats'),
    rollback: unreadable('blocks', `${REQUESTS} a quorum with \`all\``, ({ store }) =>
      new ApprovalRows(store).hasSeats(),
    ),
  },
  'quorum.any': {
    ...quorumTerm('any'),
    rollback: unreadable('blocks', `${REQUESTS} a quorum with \`any\``, ({ store }) =>
      new ApprovalRows(store).hasMember('any'),
    ),
  },
  'quorum.wait': {
    ...quorumTerm('waitMs'),
    rollback: unreadable('blocks', `${REQUESTS} a quorum with \`wait\``, ({ store }) =>
      new ApprovalRows(store).hasMember('waitSeconds'),
    ),
  },
  'limits.zone': {
    ...policyTerm(({ rules }) =>
      rules.some(({ dynamic }) => dynamic?.limits.some(({ calendar }) => calendar !== undefined)),
    ),
    offer: flag('readsSeats'),
  },
  'quarterly and yearly limits': policyTerm(
    ({ rules, namedLimits }) =>
      namedLimits.some(isByQuarterOrYear) ||
      rules.some(({ dynamic }) => dynamic?.limits.some(isByQuarterOrYear)),
  ),
  'named limits': { ...policyTerm(({ limitUsers }) => limitUsers.size > 0), offer: flag('readsSeats') },
  emergency: policyTerm(({ rules }) => rules.some(({ dynamic }) => dynamic?.isEmergency)),
  'except-emergency': policyTerm(({ rules }) => rules.some(({ dynamic }) => dynamic?.exceptsEmergency)),
  'Admin.ListBudgets': { ...roleMethod('Admin.ListBudgets'), offer: flag('readsSeats') },
  'switch-over': {
    heartbeat: 'listed',
    offer: flag('readsSwitchedOver'),
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: unreadable(
      'ends',
      'the state, because the cluster has switched over',
      ({ store }) => store.isSwitchedOver,
    ),
  },
  'cut-off': {
    heartbeat: 'listed',
    offer: flag('enforcesCutOffs'),
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: { effect: 'warns', uses: ({ freezes }) => freezes.cutOffWorkloads().map(ignoredCutOff) },
  },
  'claim-key': {
    ...policyTerm(({ rules }) =>
      rules.some(({ operations, deniesAll }) => !deniesAll && operations.includes('claim-key')),
    ),
    offer: flag('enforcesCutOffs'),
    rollback: warning(
      'lets workloads use pool keys that they have not claimed: remove the rules that name a key pool',
      ({ catalog }) => catalog.all().some(({ name }) => isPoolKeyName(name)),
    ),
  },
  'unkeyed digests': {
    heartbeat: (reports) => 'keyedDigests' in reports,
    offer: flag('enforcesCutOffs'),
    neededBy: 'members that have run',
    inPolicy: 'never',
    rollback: warning(
      'logs digests that confirm guesses at plaintexts: protect its backups like the plaintexts',
      () => true,
    ),
  },
  'destruction-holds': {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: {
      effect: 'blocks',
      uses: (data) => scheduledDestructions(data).filter(mayBeHeld).map(ignoredHold),
    },
  },
  renewal: {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: warning(
      'refuses renewed certificates: give their hosts certificates from the bootstrap CA',
      ({ catalog }) => catalog.all().some(({ name }) => isRenewalCaName(name, catalog.logKey)),
    ),
  },
  'clock-votes': {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'members that have run',
    inPolicy: 'never',
    rollback: 'stores nothing',
  },
  'accept-reads': {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: {
      effect: 'blocks',
      uses: (data) => [
        ...new AcceptedReadRows(data.store).versions().map(unreadableAcceptance),
        ...scheduledDestructions(data).filter(mayBeHeldByRead).map(ignoredHold),
      ],
    },
  },
  'Admin.DismissCertificates': {
    ...roleMethod('Admin.DismissCertificates'),
    neededBy: 'every member',
    rollback: {
      effect: 'blocks',
      uses: ({ store }) => new RenewalDismissalRows(store).all().map(unreadableDismissal),
    },
  },
  'operations: [all]': policyTerm(({ rules }) => rules.some(({ deniesAll }) => deniesAll)),
  mlDsaIssuer: {
    ...profileTerm('mlDsaIssuer'),
    rollback: { effect: 'blocks', uses: (data) => neededMlDsaCrls(data).map(unsignableCrl) },
  },
  mlDsaSubjects: profileTerm('mlDsaSubjects'),
  'Admin.DeclarePinChange': roleMethod('Admin.DeclarePinChange'),
  'PIN ages': {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'no member',
    inPolicy: 'never',
    rollback: unknownSettings(['pin_max_age'], ['accepted_risks', 'pin-old']),
  },
  'object claims': {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'every member',
    inPolicy: 'never',
    rollback: 'stores nothing',
  },
  networks: policyTerm(({ rules }) => rules.some(({ dynamic }) => dynamic?.networks !== undefined)),
} satisfies Record<string, CapabilityRow> & Record<CapabilityWithTable, RowWithTable>;

export type Capability = keyof typeof TABLE;
export const CAPABILITIES: Readonly<Record<Capability, CapabilityRow>> = TABLE;
export const CAPABILITY_NAMES = Object.keys(TABLE) as readonly Capability[];

export function isAnnounced(
  name: Capability,
  where: 'heartbeat' | 'offer',
  announcement: Announcement,
): boolean {
  const { features } = announcement;
  if (Array.isArray(features) && features.includes(name)) return true;
  const announced = CAPABILITIES[name][where];
  return announced !== 'listed' && announced(announcement);
}

export function isInPolicy(name: Capability, policy: LoadedPolicy): boolean {
  const { inPolicy } = CAPABILITIES[name];
  return inPolicy !== 'never' && inPolicy(policy);
}

/** The whole row of a term that exists only in the policy. */
function policyTerm(inPolicy: (policy: LoadedPolicy) => boolean): CapabilityRow {
  return {
    heartbeat: 'listed',
    offer: 'listed',
    neededBy: 'every member',
    inPolicy,
    rollback: 'stores nothing',
  };
}

/** The whole row of an RPC. A build rejects a role that names a method which it does not have. */
function roleMethod(method: string): CapabilityRow {
  return policyTerm(({ roles }) =>
    roles.some(({ methods, tenant }) => tenant === undefined && methods.includes(method)),
  );
}

function unreadable(
  effect: 'ends' | 'blocks',
  what: string,
  isStored: (data: StoredData) => boolean | Promise<boolean>,
): RollbackRule {
  const use = `cannot read ${what}: stay on this build or a later one`;
  return { effect, uses: async (data) => ((await isStored(data)) ? [use] : []) };
}

/** An older build rejects a lastmile.yaml that has one of these keys. */
function unknownSettings(...paths: readonly (readonly string[])[]): RollbackRule {
  const use = (path: readonly string[]): string =>
    `cannot load a lastmile.yaml with \`${path.join('.')}\`: remove it, and run ${lastmile`config reload`}`;
  return { effect: 'blocks', uses: (data) => paths.filter((path) => data.hasSetting(...path)).map(use) };
}

function warning(use: string, applies: (data: StoredData) => boolean): RollbackRule {
  return { effect: 'warns', uses: (data) => (applies(data) ? [use] : []) };
}

/** Release 0.3.0 offers the first flag, and 0.5.0 all four. */
function flag(name: 'readsCompressed' | 'readsSeats' | 'readsSwitchedOver' | 'enforcesCutOffs') {
  return (offer: Announcement) => offer[name] === true;
}

/** Recognises the releases that added no flag: 0.2.0 offers format 6, and 0.4.0 format 8. */
function indexFormatFrom(first: number) {
  return (offer: Announcement) => Number(offer['indexFormat']) >= first;
}

/** Release 0.3.0 reports its approval format, and later ones also list features. */
function isFromRelease3(reports: Announcement): boolean {
  return 'approval-format' in reports || 'features' in reports;
}

function quorumTerm(term: 'all' | 'any' | 'waitMs'): CapabilityRow {
  return policyTerm((policy) => quorumsOf(policy).some(({ quorum }) => quorum[term] !== undefined));
}

/** An older build rejects the term even with the value `false`. */
function profileTerm(term: keyof CertificateProfile): CapabilityRow {
  return policyTerm(({ certificateProfiles }) => certificateProfiles.some((profile) => term in profile));
}

function isByQuarterOrYear({ calendar }: Limit): boolean {
  return calendar?.unit === 'quarter' || calendar?.unit === 'year';
}

function ignoredCutOff(workload: string): string {
  return `ignores the cut-off of ${workload}, and accepts its unexpired certificates and JWTs from before the freeze: to refuse them, run ${lastmile`freeze workload ${workload} --reason '…'`}`;
}

interface ScheduledDestruction extends DestructionRow {
  readonly isOverdue: boolean;
  readonly hasRefusal: boolean;
}

/** Leaves out signing versions, whose destruction no use holds. */
function scheduledDestructions({ store, catalog }: StoredData): ScheduledDestruction[] {
  const scheduled = catalog
    .all()
    .filter(({ state, purpose }) => state === 'destroy-scheduled' && purpose !== 'sign');
  return scheduled.flatMap((version) => {
    const row = new DestructionRows(store).find(version.name, version.version);
    if (row === undefined) return [];
    return {
      ...row,
      isOverdue: row.dueAt <= Date.now(),
      hasRefusal: refusalOf(row, version) !== undefined,
    };
  });
}

/** True for every overdue destruction, because a gap that holds one leaves no mark. */
function mayBeHeld({ isOverdue, hasRefusal }: ScheduledDestruction): boolean {
  return isOverdue || hasRefusal;
}

/** A recent read leaves no mark either. A build with `destruction-holds` obeys the mark of a refusal. */
function mayBeHeldByRead(destruction: ScheduledDestruction): boolean {
  if (destruction.hasRefusal) return false;
  if (destruction.despiteReads) return false;
  return destruction.isOverdue;
}

function ignoredHold({ key, version }: DestructionRow): string {
  return `would destroy ${key}@${version}, which data may still need: first run ${lastmile`keys resume ${key}@${version} --reason '…'`}`;
}

function unreadableAcceptance({ key, version }: VersionName): string {
  return `cannot read the state while ${key}@${version} awaits destruction with accepted reads: wait until it is destroyed, or run ${lastmile`keys resume ${key}@${version} --reason '…'`}`;
}

function unreadableDismissal({ workload, firstKey }: RenewalDismissal): string {
  return `cannot read the state while a line of renewals of ${workload} is dismissed or replaced: first run ${lastmile`ca dismiss ${firstKey} --undo --reason '…'`}`;
}

/** Returns the CRLs of ML-DSA keys that have a certificate which is neither expired nor revoked. */
function neededMlDsaCrls({ store, catalog }: StoredData): CrlRow[] {
  const versions = catalog.all().filter(({ spec }) => spec.type === 'ml-dsa');
  if (versions.length === 0) return [];
  const certificates = new CertificateRows(store);
  return new CrlRows(store)
    .all()
    .filter((crl) => versions.some(({ name, version }) => name === crl.key && version === crl.version))
    .filter(({ authorityKeyId }) => certificates.lastExpiry(authorityKeyId, false) > Date.now());
}

function unsignableCrl({ key, version }: CrlRow): string {
  return `cannot sign the CRL of ${key}@${version}, an ML-DSA key: wait until its certificates expire, or replace them and run ${lastmile`certificates revoke --issuer ${key}@${version} --reason-code superseded --yes --reason '…'`}`;
}
