/** Coalesces repeated denials into `refusals` entries, so that a caller cannot flood the log. */

import { hostOfPeer } from '../../../policy/names/peer-address.ts';
import { type Appended, AuditError, type EntryDraft } from '../entry/entry.ts';
import { withWrongNetwork, wrongNetworkOf } from '../entry/wrong-network.ts';
import type { Clock } from './clock.ts';

export interface RefusalLimits {
  /** Repeats are counted for this long and then written as one entry. */
  readonly windowMs: number;
  /** Maximum distinct kinds (operation, key and reason) counted at once per subject. Further kinds share one count. */
  readonly kindsPerSubject: number;
  /** Denials for further subjects fail with AUDIT_UNAVAILABLE until a tracked subject expires. */
  readonly maxSubjects: number;
  /** Log bytes that one subject's denials may use per hour. */
  readonly quotaBytesPerHour: number;
}

interface RefusalCounterOptions {
  readonly limits: RefusalLimits;
  readonly clock: Clock;
  /** Appends an entry. `bytes` is its size in the log. */
  readonly append: (draft: EntryDraft) => { readonly bytes: number; readonly appended: Promise<Appended> };
  /** True while the remaining disk space is reserved for allowed operations. */
  readonly isSpaceLow: () => boolean;
  readonly isCanary: (key: string) => boolean;
  readonly worksFrom: (workload: string, address: string) => boolean;
  readonly onWarning: (message: string, error: unknown) => void;
}

const HOUR_MS = 3_600_000;
/** Kinds per subject that differ only by their holder. The cap keeps denied replicas from exhausting the quota. */
const MAX_EXTRA_CREDENTIALS = 4;
const OTHER = '+';
const CANARY = '!';
/** Operations that workloads call, but whose refusals have the kind `method`, like those of roles. */
const OPEN_TO_WORKLOADS = /^(?:Health|Reflection)\./;

interface Kind {
  /** The first denial of this kind. */
  readonly draft: EntryDraft;
  /** Resolves when the first denial's entry is durable. */
  first: Promise<Appended | undefined>;
  firstLeaf: number | undefined;
  readonly begunAt: number;
  /** Those that are not written yet. */
  repeats: Repeats | undefined;
}

interface Repeats {
  count: number;
  readonly byReason: Map<string, number>;
  /** The credential shared by all counted denials, or undefined if they differ. */
  credential: string | undefined;
  /** Likewise for the key. */
  credentialKey: string | undefined;
  from: number;
  to: number;
}

interface Subject {
  readonly kinds: Map<string, Kind>;
  hourStart: number;
  bytes: number;
  /** What `flush` has written. It has a quota of its own, so that readers cannot exhaust the subject's. */
  flushedBytes: number;
}

/**
 * The first denial of each kind gets its own entry before the caller gets a response. Repeats are counted, and the
 * count becomes one `refusals` entry when its window closes, or earlier with `flush`.
 *
 * A subject's denials in a wrong network have their own kinds and quota. A thief there can therefore neither hide
 * among the owner's denials, nor get the owner's connections closed.
 *
 * A crash loses the open counts. The next `log.open` entry records that.
 */
export class RefusalCounter {
  readonly #options: RefusalCounterOptions;
  readonly #subjects = new Map<string, Subject>();
  #cancelTimer: (() => void) | undefined;
  #isClosed = false;

  constructor(options: RefusalCounterOptions) {
    this.#options = options;
  }

  get openCount(): number {
    let sum = 0;
    for (const { kinds } of this.#subjects.values()) {
      for (const kind of kinds.values()) sum += kind.repeats?.count ?? 0;
    }
    return sum;
  }

  isOverQuota(subject: string, peer?: string): boolean {
    if (this.#isExhausted(subject)) return true;
    if (peer === undefined || !this.#isExhausted(wrongNetworkAccount(subject))) return false;
    return !this.#options.worksFrom(subject, hostOfPeer(peer));
  }

  #isExhausted(name: string): boolean {
    const subject = this.#subjects.get(name);
    if (subject === undefined) return false;
    this.#resetQuotaIfDue(subject);
    return subject.bytes >= this.#options.limits.quotaBytesPerHour;
  }

  async appendRefusal(
    denial: EntryDraft,
    onCounted?: (first?: number) => void,
  ): Promise<Appended | undefined> {
    const { limits, clock, isSpaceLow, isCanary } = this.#options;
    const draft = this.#markIfOutside(denial);
    const account = accountOf(draft);
    const subject = this.#subject(account);
    const isOver = this.#isExhausted(account);
    let name = this.#nameOf(draft, subject.kinds, !isOver && subject.kinds.size < limits.kindsPerSubject);
    // `*` records no key, so a sweep of key names would hide a canary. One such denial per window is exempt.
    if (name === '*' && !subject.kinds.has(CANARY) && draft.key && isCanary(draft.key) && !isSpaceLow())
      name = CANARY;
    const known = subject.kinds.get(name);
    if (known !== undefined) {
      addRepeats(known, oneRepeat(draft, clock.now()));
      // A repeat must also wait until the first entry is durable.
      const first = await known.first;
      onCounted?.(name === '*' ? undefined : first?.leafIndex);
      return undefined;
    }
    if (isSpaceLow())
      throw new AuditError(
        'AUDIT_UNAVAILABLE',
        'the remaining disk space is reserved for allowed operations',
      );
    const kind = this.#begin(subject, name, draft, isOver && name !== CANARY);
    try {
      const appended = await kind.first;
      kind.firstLeaf = appended?.leafIndex;
      // The caller must not learn that it hit a canary, so report every denial beyond the limits as counted.
      if (name === '*' || name === CANARY) onCounted?.();
      return appended;
    } catch (error) {
      // The first entry was not written, so forget this kind and let the next denial retry.
      subject.kinds.delete(name);
      throw error;
    }
  }

  /** Marks every refusal, whatever its reason, because a thief can choose the reason. Roles have no networks. */
  #markIfOutside(draft: EntryDraft): EntryDraft {
    const { kind, subject, peer, operation } = draft;
    if (kind !== 'key-use' && kind !== 'attestation' && !OPEN_TO_WORKLOADS.test(operation)) return draft;
    if (peer === undefined || wrongNetworkOf(draft) !== undefined) return draft;
    return this.#options.worksFrom(subject, hostOfPeer(peer)) ? draft : withWrongNetwork(draft, 'outside');
  }

  /** A subject over its limit of kinds or bytes gets the counter `*` for every new kind. */
  #nameOf(draft: EntryDraft, kinds: ReadonlyMap<string, Kind>, hasCapacity: boolean): string {
    const name = kindOf(draft);
    const alike = kinds.get(name);
    if (alike === undefined) return hasCapacity ? name : '*';
    // Count other certificates and machines separately, because only they tell a thief from the owner.
    const holder = holderOf(draft);
    if (holderOf(alike.draft) === holder) return name;
    const own = `${OTHER}${holder}${name}`;
    if (kinds.has(own)) return own;
    const others = [...kinds.keys()].filter((kind) => kind.startsWith(OTHER)).length;
    return hasCapacity && others < MAX_EXTRA_CREDENTIALS && !this.#options.isSpaceLow() ? own : name;
  }

  /** Writes the open counts for a reader. Their windows stay open, so the next repeat is again only counted. */
  async flush(): Promise<void> {
    const writing: Promise<void>[] = [];
    for (const subject of this.#subjects.values()) {
      this.#resetQuotaIfDue(subject);
      if (subject.flushedBytes >= this.#options.limits.quotaBytesPerHour) continue;
      for (const [name, kind] of subject.kinds) {
        if (kind.repeats === undefined || this.#options.isSpaceLow()) continue;
        writing.push(kind.first.then(() => this.#writeCount(subject, name, kind, 'flushedBytes')));
      }
    }
    await Promise.all(writing);
  }

  /** Writes all open counts. Called at shutdown. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTimer?.();
    await this.#closeWindows(Number.POSITIVE_INFINITY);
  }

  #begin(subject: Subject, name: string, draft: EntryDraft, isOver: boolean): Kind {
    const now = this.#options.clock.now();
    const kind: Kind = {
      draft,
      first: Promise.resolve(undefined),
      firstLeaf: undefined,
      begunAt: now,
      repeats: undefined,
    };
    subject.kinds.set(name, kind);
    this.#schedule();
    if (isOver) {
      kind.repeats = oneRepeat(draft, now);
      return kind;
    }
    const { bytes, appended } = this.#options.append(draft);
    subject.bytes += bytes;
    kind.first = appended;
    return kind;
  }

  #subject(name: string): Subject {
    // Nothing would write a later count.
    if (this.#isClosed) throw new AuditError('AUDIT_UNAVAILABLE', 'the audit log is closed');
    const known = this.#subjects.get(name);
    if (known !== undefined) return known;
    const { clock, limits } = this.#options;
    if (this.#subjects.size >= limits.maxSubjects) this.#forgetIdle();
    if (this.#subjects.size >= limits.maxSubjects) {
      throw new AuditError('AUDIT_UNAVAILABLE', 'refusals of too many subjects are being counted');
    }
    const subject: Subject = { kinds: new Map(), hourStart: clock.now(), bytes: 0, flushedBytes: 0 };
    this.#subjects.set(name, subject);
    return subject;
  }

  #resetQuotaIfDue(subject: Subject): void {
    const now = this.#options.clock.now();
    if (now - subject.hourStart < HOUR_MS && now >= subject.hourStart) return;
    subject.hourStart = now;
    subject.bytes = 0;
    subject.flushedBytes = 0;
  }

  #forgetIdle(): void {
    for (const [name, subject] of this.#subjects) {
      this.#resetQuotaIfDue(subject);
      if (subject.kinds.size === 0 && subject.bytes === 0) this.#subjects.delete(name);
    }
  }

  #schedule(): void {
    this.#cancelTimer ??= this.#options.clock.after(this.#options.limits.windowMs, () => {
      this.#cancelTimer = undefined;
      const { clock, limits, onWarning } = this.#options;
      this.#closeWindows(clock.now() - limits.windowMs)
        .catch((error: unknown) => onWarning('counts of refusals could not be written; they are kept', error))
        .finally(() => {
          if (this.#hasKinds()) this.#schedule();
        });
    });
  }

  #hasKinds(): boolean {
    for (const { kinds } of this.#subjects.values()) if (kinds.size > 0) return true;
    return false;
  }

  async #closeWindows(begunBefore: number): Promise<void> {
    const writing: Promise<void>[] = [];
    for (const subject of this.#subjects.values()) {
      for (const [name, kind] of subject.kinds) {
        if (kind.begunAt > begunBefore) continue;
        subject.kinds.delete(name);
        writing.push(this.#writeCount(subject, name, kind, 'bytes'));
      }
    }
    this.#forgetIdle();
    const failed = (await Promise.allSettled(writing)).find((result) => result.status === 'rejected');
    if (failed !== undefined) throw failed.reason;
  }

  async #writeCount(
    subject: Subject,
    name: string,
    kind: Kind,
    quota: 'bytes' | 'flushedBytes',
  ): Promise<void> {
    const { repeats } = kind;
    if (repeats === undefined) return;
    kind.repeats = undefined;
    const { subject: subjectName, operation, key, reason } = kind.draft;
    const isShared = name === '*';
    const { bytes, appended } = this.#options.append({
      kind: 'refusals',
      subject: subjectName,
      credential: repeats.credential,
      credentialKey: repeats.credentialKey,
      operation: isShared ? '*' : operation,
      ...(isShared ? {} : { key, reason }),
      decision: 'deny',
      detail: {
        count: repeats.count,
        from: new Date(Math.min(kind.begunAt, repeats.from)).toISOString(),
        repeatedFrom: new Date(repeats.from).toISOString(),
        to: new Date(repeats.to).toISOString(),
        first: kind.firstLeaf,
        mixed: isShared ? Object.fromEntries(repeats.byReason) : undefined,
        wrongNetwork: wrongNetworkOf(kind.draft),
      },
    });
    subject[quota] += bytes;
    try {
      await appended;
    } catch (error) {
      // Keep the count, and merge it with any denials counted in the meantime.
      addRepeats(subject.kinds.getOrInsert(name, kind), repeats);
      throw error;
    }
  }
}

function oneRepeat({ reason = '', credential, credentialKey }: EntryDraft, now: number): Repeats {
  return { count: 1, byReason: new Map([[reason, 1]]), credential, credentialKey, from: now, to: now };
}

function addRepeats(kind: Kind, more: Repeats): void {
  const sum = kind.repeats;
  if (sum === undefined) {
    kind.repeats = more;
    return;
  }
  sum.count += more.count;
  for (const [reason, count] of more.byReason) {
    sum.byReason.set(reason, (sum.byReason.get(reason) ?? 0) + count);
  }
  if (sum.credential !== more.credential) sum.credential = undefined;
  if (sum.credentialKey !== more.credentialKey) sum.credentialKey = undefined;
  sum.from = Math.min(sum.from, more.from);
  sum.to = Math.max(sum.to, more.to);
}

/** Returns the name under which a denial is counted. No subject contains a space. */
function accountOf(draft: EntryDraft): string {
  return wrongNetworkOf(draft) === undefined ? draft.subject : wrongNetworkAccount(draft.subject);
}

function wrongNetworkAccount(subject: string): string {
  return `${subject} elsewhere`;
}

/** A copied SVID has the same credential on every machine, so measurements and a wrong address are part of the holder. */
function holderOf(draft: EntryDraft): string {
  const { credential, attested, peer = '' } = draft;
  const address = wrongNetworkOf(draft) === undefined ? '' : hostOfPeer(peer);
  const evidence: readonly { strength?: unknown; claims?: unknown }[] = attested?.evidence ?? [];
  const measured = evidence.filter(({ strength }) => strength === 'hardware-signed');
  return `${credential}${measured.map(({ claims }) => JSON.stringify(claims))} ${address}`;
}

function kindOf({ operation, key, reason, detail, proof, inputs }: EntryDraft): string {
  // Count refused measurements separately, because only they tell a copied certificate's machine from the owner's.
  const measured = operation === 'Attestation.Attest' && detail?.['issuer'] !== undefined ? [detail] : [];
  // A caller that adds what a denial asked for and is denied again gets a new entry. Callers learn whether they were
  // counted, so a kind must depend only on what they already know.
  const stage = [proof === true, inputs?.['missing'] === undefined, wrongNetworkOf({ detail })];
  return JSON.stringify([operation, key ?? null, reason ?? null, stage, ...measured]);
}
