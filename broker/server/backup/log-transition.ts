/**
 * Moves a restored state to a new log, after replaying the readable part of the old one. Later activity is
 * unknown, so every approval, budget and guard is treated as exhausted.
 */

import { rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { LoadedPolicy } from '../../../policy/load/load.ts';
import type { Entry } from '../../audit/entry/entry-format.ts';
import { joinSums, sumsOf } from '../../audit/publish/pruned-sums.ts';
import { acceptedGapIn, widestGaps } from '../../audit/query/accepted-gaps.ts';
import type { AcceptedGap } from '../../audit/query/queries.ts';
import { PrunedSummary } from '../../audit/retention/pruned-summary.ts';
import { FileStorage } from '../../audit/write/file-storage.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { statePath } from '../../common/state-files/names.ts';
import { STATE_FILES } from '../../common/state-files/table.ts';
import { decodeGuards } from '../../keyuse/enforcement/guards/guard-entries.ts';
import { recoverGuards } from '../../keyuse/enforcement/guards/guard-recovery.ts';
import { loggedGuesses } from '../../keyuse/enforcement/guess-counter.ts';
import { readGuardEntries } from '../../keyuse/enforcement/open-enforcement.ts';
import { decodeCharges } from '../../keyuse/enforcement/rate-limits/charges.ts';
import { Replica } from '../../state/cluster/replica.ts';
import { parseKeyRow } from '../../state/freezes.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { EarlierMemberRows } from '../../state/tables/earlier-member-rows.ts';
import { FreezeRows } from '../../state/tables/freeze-rows.ts';
import { GuardRows } from '../../state/tables/guard-rows.ts';
import { isRolledBack, KeyRows, SUSPENDED_DEACTIVATED } from '../../state/tables/key-rows.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { PlanRows } from '../../state/tables/plan-rows.ts';
import { PolicyCursorRows } from '../../state/tables/policy-cursor-rows.ts';
import { type KnownPolicy, PolicyRows } from '../../state/tables/policy-rows.ts';
import { numberFloorAt, RestoreRows } from '../../state/tables/restore-rows.ts';
import { RotationRows } from '../../state/tables/rotation-rows.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { LoggedPolicy } from '../policy/activations.ts';
import { PolicyHistory, policyHash, readPolicyFile } from '../policy/history.ts';
import { NO_OVERLAPS, type OverlapMark, overlapMarkIn } from '../policy/overlap-mark.ts';
import { StateDifferences } from '../recovery/differences.ts';
import {
  type LifetimeAllowances,
  lifetimeAllowancesOf,
  loadValidPolicy,
  planExhaustion,
  ruleOf,
} from '../recovery/exhaust.ts';
import { clusterPolicyIn, holdSupersededPolicies, LoggedPolicies } from '../recovery/policies.ts';
import { freezeAllRules } from '../recovery/restore-freeze.ts';
import { replayersOf } from '../recovery/state-replay.ts';
import { BUNDLE_ENTRY } from '../reload/bundle-auditor.ts';
import { labelsOf } from '../wiring/state-recovery.ts';
import { type OldEntry, type OldLog, oldEntries } from './old-log.ts';
import type { PolicyFileReport, RestoreRestrictions } from './reports.ts';

export interface LogTransition {
  readonly restricted: RestoreRestrictions;
  /** The last entry of the old log that was read. */
  readonly knownUntil: { readonly leafIndex: number; readonly time: string };
  readonly gaps: readonly (readonly [number, number])[];
  readonly acceptedGaps: readonly AcceptedGap[];
  /** The active policy for the new log. If undefined, the policy file applies at the first start. */
  readonly policy: (LoggedPolicy & { readonly rules: number }) | undefined;
  readonly policyFile: PolicyFileReport;
  /** The `detail` of each fetched bundle's latest entry, by `credential`. Startup compares the bundles with these. */
  readonly bundles: ReadonlyMap<string, NonNullable<Entry['detail']>>;
}

interface Activation extends KnownPolicy {
  /** True if no checkpoint covers its entry. */
  readonly isUnsigned?: boolean;
}

/** Marks uses inherited from another log, which refer to no runtime manifest in this one. */
const NO_GENERATION = Number.MAX_SAFE_INTEGER;

/** The states other than `destroying` that can follow `destroy-scheduled`, directly or later. */
const OUT_OF_USE_STATES: readonly string[] = [
  'deactivated',
  SUSPENDED_DEACTIVATED,
  'compromised',
  'compromised-decrypts',
  'destroyed',
];

/** @param next the new log's origin and start time (RFC 3339) */
export async function transitionToNewLog(
  config: LastmileConfig,
  store: StateStore,
  old: OldLog,
  next: { readonly origin: string; readonly at: string },
): Promise<LogTransition> {
  const { sums, activations, marks, logged, lostVersions, used, named, ...read } = await replayOldLog(
    config,
    store,
    old,
  );
  const { policy, lostPolicy, ...terms } = await policiesOf(config, store, activations, marks);
  const active = policy?.hash ?? '';
  const ofCluster = clusterPolicyIn(store);
  const latest = activations.at(-1)?.hash ?? ofCluster ?? (lostPolicy || active);
  const policyFile = await holdSupersededPolicies(config, store, { logged, active, latest });
  // A cluster that is founded from this state would otherwise return to the backup's policy.
  if (latest !== ofCluster) new PolicyCursorRows(store).forgetCluster();
  // These files are unsigned, so delete any that has no audit entry to check it against.
  for (const name of await new FileStorage(config.state).list(STATE_FILES.bundles.name)) {
    if (!read.bundles.has(basename(name, '.json'))) await rm(join(statePath(config.state, 'bundles'), name));
  }
  const restores = new RestoreRows(store);
  const before = restores.last();
  const restricted = store.transaction(() => {
    const taken = {
      ...exhaustAllowances(store, lifetimeAllowancesOf(terms, used), next.at),
      ...pauseAutomaticWork(store),
    };
    freezeAllRules(store, next.at);
    new PolicyRows(store).settle(policy);
    restores.stopEncrypting();
    restores.leaveLog();
    const uses = sums.uses.map((use) => ({ ...use, generation: NO_GENERATION }));
    const separation = { ownOrigin: old.origin, at: next.at, named, isNothingLost: false };
    const uncountedMembers = new EarlierMemberRows(store).record(separation, {
      ...next,
      predecessor: old.origin,
      numberFloor: numberFloorAt(next.at, before),
      sums: JSON.stringify(
        joinSums(before === undefined ? sumsOf(undefined) : JSON.parse(before.sums), { ...sums, uses }),
      ),
    });
    return { ...taken, decryptOnly: restores.keysToRotate(), lostVersions, lostPolicy, uncountedMembers };
  });
  return { ...read, restricted, policy, policyFile };
}

async function replayOldLog(config: LastmileConfig, store: StateStore, old: OldLog) {
  const { pruned, checkpoint } = old.recovered.published;
  const progress = new LogRows(store).progress('state');
  const replayers = replayersOf(store, labelsOf(config));
  const keys = new KeyRows(store);
  const prunedSummary = new PrunedSummary(pruned);
  const gaps: (readonly [number, number])[] = [];
  const lost = new Map<string, unknown>();
  /** Policy activations that the state has not seen. */
  const activations: Activation[] = [];
  const logged = new LoggedPolicies();
  const marks = new Map<string, OverlapMark>();
  const bundles = new Map<string, NonNullable<Entry['detail']>>();
  /** Budgets and guards used by entries that the state has not seen. The policy that allowed them may be lost. */
  const used: LifetimeAllowances = { budgets: new Set(), guarded: new Set() };
  const acceptedGaps: AcceptedGap[] = [];
  const named = new Map<string, string | undefined>();
  let knownUntil = { leafIndex: -1, time: '' };
  const poll = ({ leafIndex, entry, bytes }: OldEntry): void => {
    const isPruned = leafIndex < (pruned?.size ?? 0);
    if (!isPruned) {
      prunedSummary.add(entry, bytes);
      const expected = Math.max(progress, knownUntil.leafIndex + 1);
      if (leafIndex > expected) gaps.push([expected, leafIndex - 1]);
      knownUntil = { leafIndex, time: entry.time };
    }
    const { kind, operation, decision, credential, detail = {} } = entry;
    const isBundle =
      kind === BUNDLE_ENTRY.kind &&
      operation === BUNDLE_ENTRY.operation &&
      decision === BUNDLE_ENTRY.decision;
    if (isBundle && credential !== undefined) bundles.set(credential, detail);
    if (leafIndex < progress) return;
    noteUse(entry, used);
    for (const replayer of replayers) replayer.replayEntry(entry);
    const isUnsigned = leafIndex >= (checkpoint?.treeSize ?? 0);
    activations.push(...activatedBy(entry).map((policy) => ({ ...policy, isUnsigned })));
    const { version, state } = (detail['settings'] ?? {}) as { version?: unknown; state?: unknown };
    if (
      entry.key !== undefined &&
      typeof version === 'number' &&
      keys.settings(entry.key, version) === undefined
    )
      lost.set(`${entry.key}#${version}`, state);
  };
  // Feed the guards and the replayers in a single pass, because a sink's lines may come from a pipe.
  async function* looked(fromLeaf: number): AsyncGenerator<OldEntry> {
    for await (const one of oldEntries(old)) {
      poll(one);
      logged.add(one.entry);
      noteMark(one, checkpoint?.treeSize ?? 0, marks);
      notePeers(one, checkpoint?.treeSize ?? 0, named);
      acceptedGaps.push(...signedAcceptance(one, checkpoint?.treeSize ?? 0));
      if (one.leafIndex >= fromLeaf) yield one;
    }
  }
  await recoverGuards(portOf(GuardRows, store), {
    size: Number.MAX_SAFE_INTEGER,
    read: (fromLeaf) => readGuardEntries(looked(fromLeaf)),
  });
  store.transaction(() =>
    new RestoreRows(store).keepingNumbersFree(() => {
      const differences = new StateDifferences();
      withDeferredDestructions(keys, () => {
        for (const replayer of replayers) replayer.settle(differences);
      });
    }),
  );
  return {
    sums: prunedSummary.sums(),
    activations,
    marks,
    logged,
    bundles,
    used,
    named,
    knownUntil,
    gaps,
    acceptedGaps: widestGaps(acceptedGaps),
    lostVersions: [...lost].map(([id, state]) => `${id} (${state})`),
  };
}

/** Follows the runtime manifests. One that no checkpoint covers can add a peer, but cannot drop one. */
function notePeers(
  { leafIndex, entry }: OldEntry,
  signedSize: number,
  droppedAt: Map<string, string | undefined>,
): void {
  if (entry.kind !== 'software-generation') return;
  if (leafIndex < signedSize) {
    for (const [origin, time] of droppedAt) droppedAt.set(origin, time ?? entry.time);
  }
  const peers = entry.detail?.['peers'];
  if (!Array.isArray(peers)) return;
  for (const origin of peers) droppedAt.set(String(origin), undefined);
}

/** Keeps the mark of each policy's last activation. A lasting overlap is permissive, so an unsigned entry grants none. */
function noteMark({ leafIndex, entry }: OldEntry, signedSize: number, marks: Map<string, OverlapMark>): void {
  for (const { hash } of activatedBy(entry)) {
    marks.set(hash, leafIndex < signedSize ? overlapMarkIn(entry.detail ?? {}) : NO_OVERLAPS);
  }
}

function markOf(
  hash: string,
  { tenants }: LoadedPolicy,
  marks: ReadonlyMap<string, OverlapMark>,
): OverlapMark {
  if (tenants.length === 0) return undefined;
  return marks.has(hash) ? marks.get(hash) : NO_OVERLAPS;
}

/** Accepting a gap is permissive, so an entry that no checkpoint covers does not count. */
function signedAcceptance({ leafIndex, entry }: OldEntry, signedSize: number): AcceptedGap[] {
  const gap = leafIndex < signedSize ? acceptedGapIn(entry) : undefined;
  return gap === undefined ? [] : [gap];
}

/**
 * Stops unauthenticated entries from destroying or reviving a key. `destroying` would delete a version at the first
 * start, so it becomes `destroy-scheduled`. A version that was already scheduled never returns to use.
 */
function withDeferredDestructions(keys: KeyRows, replay: () => void): void {
  const before = keys.all();
  replay();
  for (const { name, version, state, stateSince, stateMark } of before) {
    const now = keys.settings(name, version);
    if (now === undefined || now.state === state) continue;
    const isUsable = (): boolean => {
      if (!OUT_OF_USE_STATES.includes(now.state)) return true;
      return keys.all(name).some((one) => one.version === version && isRolledBack(one));
    };
    const isRevived = state === 'destroy-scheduled' && isUsable();
    if (now.state === 'destroying' || isRevived) {
      keys.putSettings({ ...now, state: 'destroy-scheduled' }, { stateSince, stateMark });
    }
  }
}

function noteUse(
  { kind, subject, key = '', rule = '', input, inputs, attested }: Entry,
  used: LifetimeAllowances,
): void {
  if (kind !== 'key-use') return;
  const { charges = [], guards = [] } = inputs ?? {};
  for (const { counter, perMs } of decodeCharges(charges, subject, key, attested?.onBehalfOf?.subject))
    if (perMs === undefined) used.budgets.add(counter);
  for (const { counter } of loggedGuesses({ input, inputs })) used.budgets.add(counter);
  // A long guard name is truncated, so fall back to the entry's rule.
  for (const { guard } of decodeGuards(guards)) used.guarded.add(guard.includes('/') ? ruleOf(guard) : rule);
}

function activatedBy({ kind, operation, decision, detail }: Entry): readonly KnownPolicy[] {
  if (kind !== 'policy' || operation !== 'activate' || decision !== 'allow') return [];
  return [{ hash: String(detail?.['after']), isGoverned: detail?.['governed'] === true }];
}

/** Returns the newest policy whose text is available, and the rules of all that may have been active since the backup. */
async function policiesOf(
  config: LastmileConfig,
  store: StateStore,
  activations: readonly Activation[],
  marks: ReadonlyMap<string, OverlapMark>,
) {
  const history = await PolicyHistory.open(statePath(config.state, 'policies'));
  const file = await readPolicyFile(config.policy);
  const { active } = new PolicyRows(store).known();
  const known: readonly Activation[] = active === undefined ? activations : [active, ...activations];
  let { rules, keys } = loadValidPolicy(file, config.policy);
  let policy: LogTransition['policy'];
  /** Activations after `policy` whose text is missing. */
  let missing: KnownPolicy[] = [];
  // The file may supply the text of the state's policy or of the last one. Any in between was superseded.
  const fromFile = [active?.hash, known.at(-1)?.hash].find((hash) => hash === policyHash(file));
  for (const one of known) {
    // An attacker could add both an unsigned entry and its text, so it must match the operator's policy file.
    const kept = one.isUnsigned === true ? undefined : await history.read(one.hash);
    const bytes = one.hash === fromFile ? file : kept;
    if (bytes === undefined) {
      missing.push(one);
      continue;
    }
    const own = loadValidPolicy(bytes, one.hash);
    rules = [...rules, ...own.rules];
    keys = [...keys, ...own.keys];
    await history.keep(bytes);
    policy = { hash: one.hash, isGoverned: own.governance !== undefined, rules: own.rules.length };
    policy = { ...policy, lastingOverlaps: markOf(one.hash, own, marks) };
    missing = [];
  }
  const last = missing.at(-1);
  // Falling back to the file would bypass governance.
  if (last?.isGoverned === true && policy?.isGoverned !== true)
    throw new CliError(
      EXIT.usage,
      `the policy ${last.hash} was activated with \`governance\`, and its text is not in the backup`,
      {
        advice: `put that text into ${config.policy}, and run this again`,
      },
    );
  return { policy, rules, keys, lostPolicy: last?.hash ?? '' };
}

function exhaustAllowances(store: StateStore, counting: LifetimeAllowances, at: string) {
  const { calls, usedUp } = planExhaustion(store, counting, {
    ofApprovals: 'the state was restored from a backup',
    ofFreezes: 'restored from a backup: its guards do not know what was signed since',
    at,
  });
  const replica = new Replica(store);
  for (const call of calls) replica.run(call);
  const freezes = new FreezeRows(store).all().filter((row) => parseKeyRow(row) === undefined);
  return { ...usedUp, freezes: freezes.length };
}

/** Pauses automatic work that an operator may have stopped after the backup. */
function pauseAutomaticWork(store: StateStore) {
  const rotations = new RotationRows(store);
  // Leave the rest running: the last step only deactivates a version, and a queued key waits for its plan.
  const running = rotations.all().filter(({ step }) => step === 'prepare' || step === 'activate');
  for (const row of running) rotations.change({ ...row, isPaused: true });
  const plans = new Set(
    rotations.all().flatMap(({ plan, step }) => (plan === '' || step === 'deactivate' ? [] : [plan])),
  );
  for (const id of plans) new PlanRows(store).pause(id, true);
  const destructions = new DestructionRows(store);
  // Select by state, because a destruction scheduled during replay has no plan yet.
  const due = new KeyRows(store).all().filter(({ state }) => state === 'destroy-scheduled');
  // Drop the plan. The broker creates a new one with the full cancellation period.
  for (const { name, version } of due) destructions.end(name, version);
  return {
    pausedRotations: running.map(({ key }) => key),
    pausedPlans: [...plans],
    delayedDestructions: due.map(({ name, version }) => `${name}@${version}`),
  };
}
