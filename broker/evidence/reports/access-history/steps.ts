/** Replays the entries of one deployment into its consecutive states of access. */

import type { Freeze } from '../../../../policy/review/frozen.ts';
import { KEY_FREEZE } from '../../../incident/impact/freezes.ts';
import { type Change, listOf } from '../log-records.ts';
import { type AccessLog, entriesOfDeployment, type LoggedChange, MANIFEST, peersIn } from './deployments.ts';
import { PolicySequence } from './policy-sequence.ts';

/** What the logs say about the inputs of the access model. */
export interface AccessState {
  /** The policy's hash. Empty before the first policy, and undefined if it is not known. */
  readonly policy: string | undefined;
  /** The policy of each member, by origin. In a staged rollout, `policy` is that of the first members. */
  readonly enforced: ReadonlyMap<string, string>;
  /** By origin. A list is undefined if the manifest lacks it, or its log was not read. */
  readonly administrators: ReadonlyMap<string, readonly string[] | undefined>;
  /** Undefined before the first freeze. `frozenIn` lists them. */
  readonly freezes: FreezeChange | undefined;
}

/** An incident can freeze thousands of workloads, so a state refers to the freezes before it instead of copying them. */
interface FreezeChange {
  readonly earlier: FreezeChange | undefined;
  readonly added: readonly Freeze[];
  readonly removed: readonly Freeze[];
}

export interface AccessStep {
  readonly cause: Change;
  /** The origin of the cause's log. */
  readonly member: string;
  readonly before: AccessState;
  readonly after: AccessState;
  /** For a new policy, the entries of all members that followed it. */
  readonly activations?: readonly Change[];
  /** For a manifest, the same broker's previous one, which a restore leaves in the predecessor log. */
  readonly previous?: Change | undefined;
}

/** The deployment that a restore replaced, up to that time. */
interface Predecessor {
  readonly origin: string;
  readonly steps: readonly AccessStep[];
}

const NOTHING: AccessState = {
  policy: '',
  enforced: new Map(),
  administrators: new Map(),
  freezes: undefined,
};

/** Returns a step for each entry. Many steps change nothing, such as a restart with the same files. */
export async function stepsOf(
  logs: readonly AccessLog[],
  predecessor: Predecessor | undefined,
): Promise<AccessStep[]> {
  const entries = await entriesOfDeployment(logs);
  const replay = new Replay(entries[0] ? initialState(entries[0], logs, predecessor) : NOTHING, predecessor);
  for (const logged of entries) replay.add(logged);
  return replay.steps;
}

export function freezeName({ detail }: Change): string {
  return `${detail.what} ${detail.whom}`;
}

/** Returns the freezes of a state, by `KIND SUBJECT`. */
export function frozenIn({ freezes }: AccessState): Map<string, Freeze> {
  const changes: FreezeChange[] = [];
  for (let change = freezes; change !== undefined; change = change.earlier) changes.push(change);
  const frozen = new Map<string, Freeze>();
  for (const change of changes.reverse()) apply(frozen, change);
  return frozen;
}

export function isFreezeEntry({ kind }: Change): boolean {
  return kind === 'freeze' || kind === 'unfreeze';
}

/** Only the first start of a new deployment follows a time in which nobody had access. */
function initialState(
  { log, entry }: LoggedChange,
  logs: readonly AccessLog[],
  predecessor: Predecessor | undefined,
): AccessState {
  const inherited = predecessor?.steps.at(-1)?.after;
  if (inherited !== undefined) return inherited;
  const { before = '', way = 'founded', origin = log.origin } = entry.detail;
  const hasJoined = way !== 'founded' || !logs.some((one) => one.origin === origin);
  if (log.restore === undefined && !hasJoined && before === '') return NOTHING;
  return { ...NOTHING, policy: undefined, administrators: new Map([[log.origin, undefined]]) };
}

class Replay {
  readonly steps: AccessStep[] = [];
  #state: AccessState;
  readonly #predecessor: Predecessor | undefined;
  readonly #policies = new PolicySequence();
  /** The latest manifest of each member. */
  readonly #manifests = new Map<string, Change>();
  readonly #formerMembers = new Set<string>();
  /** Those of `#state`. */
  readonly #frozen: Map<string, Freeze>;

  constructor(state: AccessState, predecessor: Predecessor | undefined) {
    this.#state = state;
    this.#frozen = frozenIn(state);
    this.#predecessor = predecessor;
  }

  add({ log, entry }: LoggedChange): void {
    if (entry === log.restore) this.#restore(log, entry);
    else if (isCopiedByRestore(log, entry)) return;
    else if (entry.kind === MANIFEST.kind) this.#configure(log, entry);
    else if (isFreezeEntry(entry)) this.#freeze(log, entry);
    else this.#activate(log, entry);
  }

  #step(log: AccessLog, cause: Change, changed: Partial<AccessState>, more: Partial<AccessStep> = {}): void {
    const after = { ...this.#state, ...changed };
    this.steps.push({ cause, member: log.origin, before: this.#state, after, ...more });
    this.#state = after;
  }

  #activate(log: AccessLog, entry: Change): void {
    if (this.#formerMembers.has(log.origin)) return;
    const replaced = String(entry.detail['before'] ?? '');
    if (!this.#state.policy && replaced !== '') this.#state = { ...this.#state, policy: replaced };
    const version = this.#policies.add(log.origin, entry);
    const enforced = new Map(this.#state.enforced).set(log.origin, String(entry.detail['after']));
    if (version === undefined) this.#step(log, entry, { enforced });
    else this.#step(log, entry, { policy: version.hash, enforced }, { activations: version.entries });
  }

  #configure(log: AccessLog, manifest: Change): void {
    const own = this.#manifests.get(log.origin);
    const previous = own ?? (log.restore && this.#manifestBeforeRestore());
    const isFirst = this.#manifests.size === 0;
    this.#manifests.set(log.origin, manifest);
    if (this.#formerMembers.has(log.origin)) {
      this.#step(log, manifest, {}, { previous });
      return;
    }
    // The first start after a restore replaces every member of the earlier deployment.
    const administrators = new Map(isFirst ? [] : this.#state.administrators);
    const listed = manifest.detail['administrators'];
    administrators.set(log.origin, listed === undefined ? undefined : listOf(listed).map(String));
    const enforced = new Map(this.#state.enforced);
    for (const origin of own === undefined ? [] : droppedPeers(log, own, manifest)) {
      this.#formerMembers.add(origin);
      administrators.delete(origin);
      enforced.delete(origin);
    }
    this.#step(log, manifest, { administrators, enforced }, { previous });
  }

  #manifestBeforeRestore(): Change | undefined {
    const { origin, steps = [] } = this.#predecessor ?? {};
    return steps.findLast(({ member, cause }) => member === origin && cause.kind === MANIFEST.kind)?.cause;
  }

  /** A freeze applies before it is stored, so it counts whatever its outcome. An unfreeze counts only once it is done. */
  #freeze(log: AccessLog, entry: Change): void {
    const own = freezesOf([entry]);
    const added = entry.kind === 'freeze' ? this.#notYetFrozen(own) : [];
    // Only a freeze can be lifted, even if its own entry was not read.
    const removed = entry.kind === 'unfreeze' && entry.outcome === 'done' ? own : [];
    this.#step(log, entry, this.#changeFreezes(added, removed));
  }

  #notYetFrozen(freezes: readonly Freeze[]): Freeze[] {
    return freezes.filter((freeze) => !this.#frozen.has(nameOf(freeze)));
  }

  #changeFreezes(added: readonly Freeze[], removed: readonly Freeze[]): Partial<AccessState> {
    if (added.length + removed.length === 0) return {};
    const freezes = { earlier: this.#state.freezes, added, removed };
    apply(this.#frozen, freezes);
    return { freezes };
  }

  #restore(log: AccessLog, restore: Change): void {
    const copies = log.entries.filter((entry) => isCopiedByRestore(log, entry));
    const freezes = copies.filter(isFreezeEntry);
    // A copy has the time and the author of its original, and stands in for one that was not read.
    const earlier = (this.#predecessor?.steps ?? []).map(({ cause }) => cause).filter(isFreezeEntry);
    const lastChanges = new Map(earlier.map((entry) => [freezeName(entry), entry.time]));
    for (const copy of freezes.toSorted((one, other) => one.time.localeCompare(other.time))) {
      if ((lastChanges.get(freezeName(copy)) ?? '') < copy.time) this.#freeze(log, copy);
    }
    const kept = new Set(freezes.map(freezeName));
    const unrepeated = [...this.#frozen.values()].filter((freeze) => !kept.has(nameOf(freeze)));
    const lost = log.lacksRestoredFreezes ? [] : unrepeated;
    const frozen = this.#changeFreezes(this.#notYetFrozen(freezesOf(freezes)), lost);
    const activation = copies.find((entry) => !isFreezeEntry(entry));
    const version = activation && this.#policies.add(log.origin, activation);
    const enforced = new Map(version && [[log.origin, version.hash]]);
    this.#step(log, restore, { policy: version?.hash ?? this.#state.policy, enforced, ...frozen });
  }
}

/** A restore writes the active policy, if it has one, directly after its own entry, and then the active freezes. */
function isCopiedByRestore({ restore }: AccessLog, { kind, leaf, detail }: Change): boolean {
  if (restore === undefined) return false;
  if (kind === 'freeze') return detail.since !== undefined;
  return kind === 'policy' && leaf === restore.leaf + 1;
}

/** The freeze of a credential's key is part of that credential's freeze. */
function freezesOf(entries: readonly Change[]): Freeze[] {
  return entries
    .filter((entry) => !KEY_FREEZE.test(freezeName(entry)))
    .map(({ detail }) => ({ kind: detail.what ?? '', subject: detail.whom ?? '' }));
}

function nameOf({ kind, subject }: Freeze): string {
  return `${kind} ${subject}`;
}

function apply(frozen: Map<string, Freeze>, { added, removed }: FreezeChange): void {
  for (const freeze of removed) frozen.delete(nameOf(freeze));
  for (const freeze of added) frozen.set(nameOf(freeze), freeze);
}

/** A member that starts may not know all its peers yet, so a peer has left only if no later manifest names it. */
function droppedPeers({ entries }: AccessLog, previous: Change, manifest: Change): string[] {
  if (manifest.detail['peers'] === undefined) return [];
  const missing = peersIn(previous).filter((origin) => !peersIn(manifest).includes(origin));
  return missing.filter(
    (origin) => !entries.some((later) => later.leaf > manifest.leaf && peersIn(later).includes(origin)),
  );
}
