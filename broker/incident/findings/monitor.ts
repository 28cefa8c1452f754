/**
 * Runs the anomaly detector behind the audit index and records its findings. The audit log is authoritative: a start
 * replays the entries after the snapshot, and the detector's deterministic ids keep findings from being logged twice.
 */

import { hash } from 'node:crypto';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { AuditLog } from '../../audit/entry/entry.ts';
import { type Entry, parseEntry } from '../../audit/entry/entry-format.ts';
import { logStartOf } from '../../audit/query/log-start.ts';
import { allEntries } from '../../audit/query/queries.ts';
import type { LogReader } from '../../audit/reader/log-reader.ts';
import { messageOf } from '../../base/unknown.ts';
import { optionalCode } from '../../common/optional-code.ts';
import type { Log } from '../../common/telemetry/log.ts';
import { DAY_MS } from '../anomaly/baseline.ts';
import type { AnomalyDetector, DetectorState } from '../anomaly/detector.ts';
import { ExpectedPatterns, matchedPattern, patternSchema } from '../anomaly/expected.ts';
import type { Finding, Observation } from '../anomaly/signals.ts';
import type { AnomalyDetectionConfig } from './config.ts';
import type { FeedTarget, IndexFeed } from './feed.ts';
import {
  acknowledgedIn,
  EXPECT,
  type FindingDetail,
  type FindingRecord,
  FindingRecords,
  findingEntry,
  RECORD_ENTRIES,
  restoreNote,
  updateEntry,
} from './records.ts';
import type { BaselineSharing, SharingCluster, Summary } from './sharing.ts';
import { loadSnapshot, type Snapshot, saveSnapshot } from './snapshot.ts';

interface MonitorOptions {
  readonly audit: Pick<AuditLog, 'append'> & { readonly reader: LogReader };
  readonly snapshotFile: string;
  readonly settings: () => AnomalyDetectionConfig;
  readonly isCanary: (key: string) => boolean;
  readonly pinsOf?: (rule: string) => readonly string[];
  readonly measurements: () => readonly string[];
  readonly statementSources?: () => readonly string[];
  /** Returns the issuer by which a request is judged. */
  readonly issuerOf?: (seen: Observation) => string;
  readonly cluster: SharingCluster | undefined;
  /** Resolves to true if the workload is now frozen for this finding. */
  readonly freeze: (finding: FindingDetail) => Promise<boolean>;
  readonly onFinding: (record: FindingRecord) => void;
  /** Called once for each finding that is raised as an alert or becomes one. */
  readonly onAlert?: (record: FindingRecord) => void;
  readonly now: () => number;
  readonly log: Log;
}

const CHECK_INTERVAL_MS = 1000;
const SAVE_INTERVAL_MS = 600_000;
/** A replay cannot recover what peers have sent, so that is saved as soon as the snapshot's size allows. */
const SAVE_MS_PER_WORKLOAD = 12;
/** How long a start waits for the peers' baselines, and an operator's change for the peers to read it. */
const PEER_WAIT_MS = { receiving: 20_000, sending: 3000 };
const FIRST_EXCHANGE_MS = 120_000;
const MAX_SHARED_FREEZES = 200;
const STALLED_AFTER_MS = 60_000;
const GAP_SHOWN_MS = 7 * 86_400_000;
/** Limits how long a first start reads history before it detects anything. */
const MAX_HISTORY_ENTRIES = 10_000_000;
/** Older requests only notify. The limit is shorter for a replay, because the settings may have changed since. */
const MAX_FREEZE_AGE_MS = { live: 3_600_000, replayed: 60_000 };

const NOTHING_LEARNT: DetectorState = {
  startedAt: null,
  workloads: [],
  findings: [],
  losses: { evictedWorkloads: 0, untrackedEntries: 0, saturatedSignals: 0, droppedFindings: 0 },
};

/** Must have resolved before a monitor gets settings for which `needsDetector` is true. */
export const loadDetectorCode = optionalCode('anomaly detection', async () => {
  const [{ AnomalyDetector }, { IndexFeed }, { BaselineSharing }] = await Promise.all([
    import('../anomaly/detector.ts'),
    import('./feed.ts'),
    import('./sharing.ts'),
  ]);
  return { AnomalyDetector, IndexFeed, BaselineSharing };
});

/** A cluster member merges and passes on baselines even while it detects nothing, because its peers freeze by them. */
export function needsDetector({ enabled }: AnomalyDetectionConfig, isMember: boolean): boolean {
  return enabled || isMember;
}

export class AnomalyMonitor implements AsyncDisposable {
  readonly patterns: ExpectedPatterns = new ExpectedPatterns();
  readonly sharing: BaselineSharing | undefined;
  readonly #options: MonitorOptions;
  readonly #reader: LogReader;
  readonly #sizeAtStart: number;
  readonly #ended = new AbortController();
  /** Raised or repeated findings that are not recorded yet. They wait here while the log is unwritable. */
  readonly #pending = new Set<Finding>();
  readonly #baselinesDue = new Map<string, number>();
  #records = new FindingRecords([], () => undefined);
  /** Undefined until the snapshot is loaded, and while `needsDetector` is false. */
  #detector: AnomalyDetector | undefined;
  /** What an earlier detector has learnt, kept while there is none. */
  #dormant = NOTHING_LEARNT;
  #feed: IndexFeed | undefined;
  /** The leaf index of the next entry to read. */
  #next = 0;
  #settings: AnomalyDetectionConfig | undefined;
  #detecting: Snapshot['detecting'];
  #gaps: Record<string, number> = {};
  #losses = 0;
  #hasAdopted = false;
  #savedPeers = 0;
  /** The value of `#isReady` at the latest wait for the peers. */
  #waitedAs: boolean | undefined;
  #watch: Disposable | undefined;
  #failure: string | undefined;
  #progressAt = performance.now();
  #saved = { next: -1, at: Number.NEGATIVE_INFINITY };
  #loading: Promise<void> | undefined;
  #checking: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** Create it before the first request, because the entries that exist now may be history. */
  constructor(options: MonitorOptions) {
    this.#options = options;
    this.#reader = options.audit.reader;
    this.#sizeAtStart = this.#reader.size;
    const { cluster } = options;
    if (cluster === undefined) return;
    const { BaselineSharing } = loadDetectorCode.loaded();
    const sharing = new BaselineSharing(cluster, {
      summary: () => this.#summary(),
      item: (id) => this.patterns.get(id) ?? this.#detector?.learned(id, cluster.origin),
      merge: (sender, startedAt, items) => {
        for (const item of items) {
          const isNew =
            'until' in item
              ? this.patterns.put(item)
              : this.#detector?.adopt(item, startedAt, sender, cluster.origin);
          if (isNew) this.#hasAdopted = true;
        }
      },
    });
    this.sharing = sharing;
    this.patterns.onChange = (id) => sharing.changed(id);
    this.patterns.usedElsewhere = (id) =>
      sharing
        .summaries()
        .reduce((sum, { matches, silentMs }) => sum + (silentMs < DAY_MS ? (matches[id] ?? 0) : 0), 0);
  }

  start(): void {
    this.#timer ??= setInterval(() => void (this.#checking ?? this.check()), CHECK_INTERVAL_MS).unref();
    void this.check();
  }

  get isLoaded(): boolean {
    return this.#settings !== undefined;
  }

  /** Resolves once the findings from before the start are known. Waits for no peer and no replay of requests. */
  load(): Promise<void> {
    this.#loading ??= this.#load(this.#options.settings()).catch((error: unknown) => {
      this.#loading = undefined;
      throw error;
    });
    return this.#loading;
  }

  /** Reads the entries that are durable now. Never rejects: a failure shows in `status` and is retried. */
  async check(): Promise<void> {
    await this.#checking;
    this.#checking ??= this.#check().finally(() => {
      this.#checking = undefined;
    });
    await this.#checking;
  }

  /** Saves nothing, so that it cannot delay an upgrade. The next start replays what the snapshot lacks. */
  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    this.#ended.abort();
    await Promise.allSettled([this.#checking, this.#loading]);
    this.#watch?.[Symbol.dispose]();
  }

  /** Oldest first. */
  findings(): FindingRecord[] {
    return this.#records.all();
  }

  finding(id: string): FindingRecord | undefined {
    return this.#records.get(id);
  }

  openFindings(): FindingRecord[] {
    return this.findings().filter(({ acknowledged }) => !acknowledged);
  }

  /** Records an alert that another component found in the entry `leaf`, even while the detector is off. */
  async raiseAlert(
    found: Pick<FindingDetail, 'signal' | 'workload' | 'text' | 'alertReason' | 'network'> & {
      count?: number;
    },
    leaf: number,
  ): Promise<void> {
    const { audit, now, onFinding, onAlert } = this.#options;
    const at = new Date(now()).toISOString();
    const detail: FindingDetail = {
      ...found,
      id: `${found.signal}-${leaf}`,
      key: '',
      count: found.count ?? 1,
      firstAt: at,
      lastAt: at,
      leaves: [leaf],
      frozen: false,
      severity: 'alert',
    };
    const record = { ...detail, leafIndex: (await audit.append(findingEntry(detail))).leafIndex };
    this.#records.add(record);
    onFinding(record);
    onAlert?.(record);
  }

  /** Adds requests to such an alert. This writes no entry, so a restart may lose them. */
  repeatAlert({ id, count }: FindingRecord, more: number): void {
    this.#records.update(id, { count: count + more, lastAt: new Date(this.#options.now()).toISOString() });
  }

  /** Applies an entry that matches `RECORD_ENTRIES`, even while the detector is off or behind. */
  async apply(leafIndex: number): Promise<void> {
    this.#applyEntry(parseEntry((await this.#reader.getEntry(leafIndex))!), this.#records);
  }

  /** Returns the time by which a running peer should have sent its baselines, unless that time has passed. */
  baselinesDueAt(origin: string): number | undefined {
    const now = this.#options.now();
    const dueAt = this.#baselinesDue.get(origin) ?? now + FIRST_EXCHANGE_MS;
    this.#baselinesDue.set(origin, dueAt);
    return now < dueAt ? dueAt : undefined;
  }

  /** Waits briefly for the live peers to read this broker's changes. */
  async share(): Promise<void> {
    const { sharing } = this;
    if (sharing === undefined) return;
    let isChecked = false;
    void this.check().then(() => {
      isChecked = true;
    });
    await this.#waitWhile(() => !isChecked || sharing.isSending, PEER_WAIT_MS.sending);
  }

  async delivered(finding: FindingDetail, destination: string): Promise<void> {
    await this.apply((await this.#options.audit.append(updateEntry(finding, { destination }))).leafIndex);
  }

  /** Returns the detector's part of `ListFindingsResponse`. */
  status(): {
    state: string;
    learningUntil: string;
    detectingSince: string;
    behind: number;
    problems: string[];
  } {
    const now = this.#options.now();
    const isOff = !this.#options.settings().enabled;
    const behind = isOff ? 0 : this.#reader.size - this.#next;
    const isHung = this.#checking !== undefined && performance.now() - this.#progressAt > STALLED_AFTER_MS;
    const failure = this.#failure ?? (isHung ? 'it makes no progress' : undefined);
    const { learningUntil = now + this.#options.settings().learning_period } = this.#detector?.status() ?? {};
    const problems = Object.keys(this.#gaps).filter((gap) => this.#gaps[gap]! > now);
    let state = learningUntil > now ? 'learning' : 'running';
    if (failure !== undefined) {
      state = 'stalled';
      problems.unshift(`anomaly detection is stalled, ${behind} entries behind: ${failure}`);
    } else if (isOff) {
      state = 'off';
      problems.unshift('anomaly detection is off: set `anomaly_detection.enabled` in lastmile.yaml');
    } else if (
      this.#detecting === undefined ||
      this.#next < Math.max(this.#sizeAtStart, this.#detecting.leaf)
    ) {
      state = 'starting';
      problems.unshift(`anomaly detection is starting, and has ${behind} entries left to read`);
    }
    return {
      state,
      learningUntil: state === 'learning' ? new Date(learningUntil).toISOString() : '',
      detectingSince: this.#detecting?.since ?? '',
      behind,
      problems,
    };
  }

  async #check(): Promise<void> {
    if (this.#ended.signal.aborted) return;
    this.#progressAt = performance.now();
    try {
      if (!this.isLoaded) await this.load();
      const settings = this.#options.settings();
      if (!isDeepStrictEqual(settings, this.#settings)) this.#reconfigure(settings);
      await this.#recordPending(settings);
      await this.#exchange();
      await this.#saveIfDue();
      for (const size = this.#reader.size; this.#detector && this.#detecting && this.#next < size;) {
        this.#ended.signal.throwIfAborted();
        await this.#readBlock(this.#detector, size, this.#detecting.leaf);
        await this.#recordPending(settings);
        this.#progressAt = performance.now();
        await nextTurn();
        if (!this.#waitedAs) await this.#exchange();
      }
      await this.#exchange();
      this.#failure = undefined;
    } catch (error) {
      if (this.#ended.signal.aborted) return;
      if (this.#failure === undefined)
        this.#options.log('error', 'anomaly detection is stalled', { error: messageOf(error) });
      this.#failure = messageOf(error);
    }
  }

  get #isReady(): boolean {
    return this.#settings !== undefined && this.#next >= (this.#detecting?.leaf ?? 0);
  }

  /**
   * Waits for the peers' baselines before history is replayed, so that a thief's first request here starts no learning
   * period. Waits again before requests are judged, then also for the peers that are replaying their own history.
   */
  async #exchange(): Promise<void> {
    const { sharing } = this;
    if (sharing === undefined) return;
    sharing.exchange(this.#isReady);
    // Start each peer's time now, and not when somebody first asks.
    for (const { origin, isLive } of sharing.unread()) if (isLive) this.baselinesDueAt(origin);
    const isReady = this.#isReady;
    if (this.#waitedAs === isReady) return;
    this.#waitedAs = isReady;
    this.#watch ??= this.#options.cluster?.watch(() => sharing.exchange(this.#isReady));
    await this.#waitWhile(
      () => sharing.senders().some((peer) => isReady || peer.isReady),
      PEER_WAIT_MS.receiving,
    );
  }

  async #waitWhile(condition: () => boolean, maxMs: number): Promise<void> {
    const end = performance.now() + maxMs;
    while (condition() && performance.now() < end && !this.#ended.signal.aborted) await sleep(20);
  }

  #summary(): Summary {
    const now = this.#options.now();
    const open = this.openFindings();
    const frozen = new Set(open.filter((one) => one.frozen && one.signal !== 'canary').map(({ id }) => id));
    const froze = (this.#detector?.findings() ?? []).filter(
      ({ id, value }) => value !== '' && frozen.has(id),
    );
    return {
      isReady: this.#isReady,
      startedAt: this.#detector?.startedAt ?? null,
      open: open.length,
      alerts: open.filter(({ severity }) => severity === 'alert').length,
      froze: froze.slice(-MAX_SHARED_FREEZES).map(digestOf),
      matches: Object.fromEntries(
        this.patterns.active(now).map(({ id }) => [id, this.patterns.matchesOf(id, now).length]),
      ),
    };
  }

  /** False if a peer may know the behaviour, or has already frozen the workload for it. */
  #isNewToCluster(finding: Finding): boolean {
    if (this.sharing === undefined || finding.signal === 'canary') return true;
    const digest = digestOf(finding);
    return (
      this.sharing.unread().length === 0 &&
      !this.sharing.summaries().some(({ froze }) => froze.includes(digest))
    );
  }

  #applyEntry(entry: Entry, records: FindingRecords): void {
    records.apply(entry);
    if (entry.operation === EXPECT && entry.performed === 'yes')
      this.patterns.put(patternSchema.parse(entry.detail?.['pattern']));
  }

  async #load(settings: AnomalyDetectionConfig): Promise<void> {
    const reader = this.#reader;
    const snapshot = await loadSnapshot(this.#options.snapshotFile, reader).catch((error: unknown) => {
      this.noteGap(
        `the anomaly snapshot was discarded, because ${messageOf(error)}: recent entries were only learnt from`,
      );
      return undefined;
    });
    const records = new FindingRecords(snapshot?.records ?? [], () =>
      this.noteGap('too many findings are open: the oldest are only in the audit log'),
    );
    if (snapshot?.expected) this.patterns.importState(snapshot.expected);
    for (const origin of snapshot?.peers ?? []) this.sharing?.known.add(origin);
    const log = reader.queries({ signal: this.#ended.signal });
    for await (const { entry } of allEntries(log, RECORD_ENTRIES, {
      from: snapshot?.next,
      oldestFirst: true,
    })) {
      this.#applyEntry(entry, records);
      this.#progressAt = performance.now();
    }
    if (snapshot === undefined) {
      const { restoredAt, prunedBefore } = await logStartOf(log, reader);
      if (restoredAt) this.noteGap(restoreNote(restoredAt));
      if (prunedBefore) {
        this.noteGap(`entries before #${prunedBefore} were pruned: findings among them are not listed`);
      }
      if (records.all().length > 0) {
        this.noteGap(
          'anomaly baselines were rebuilt from the audit log: recent findings and repeats may be missing',
        );
      }
    }
    this.#records = records;
    this.#gaps = { ...snapshot?.gaps, ...this.#gaps };
    this.#next = snapshot?.next ?? Math.max(reader.prunedBefore, this.#sizeAtStart - MAX_HISTORY_ENTRIES);
    this.#detecting = snapshot?.detecting;
    this.#configure(settings, snapshot?.detector ?? NOTHING_LEARNT, this.#sizeAtStart);
    this.#losses = this.#countLosses();
  }

  #reconfigure(settings: AnomalyDetectionConfig): void {
    this.#configure(settings, this.#learnt(), this.#reader.size);
  }

  /** @param firstLeaf where detection starts if it has been off */
  #configure(settings: AnomalyDetectionConfig, state: DetectorState, firstLeaf: number): void {
    const { cluster, now } = this.#options;
    const isNeeded = needsDetector(settings, cluster !== undefined);
    this.#detector = isNeeded ? this.#createDetector(settings, state) : undefined;
    this.#dormant = isNeeded ? NOTHING_LEARNT : state;
    this.#settings = settings;
    this.#detecting ??= { leaf: firstLeaf, since: new Date(now()).toISOString() };
    if (!settings.enabled) this.#detecting = undefined;
    this.#saved = { next: -1, at: Number.NEGATIVE_INFINITY };
  }

  #createDetector(settings: AnomalyDetectionConfig, state: DetectorState): AnomalyDetector {
    const { AnomalyDetector } = loadDetectorCode.loaded();
    const { isCanary } = this.#options;
    const pinsOf = settings.acknowledge_pinned ? this.#options.pinsOf : undefined;
    return new AnomalyDetector(
      {
        learningMs: settings.learning_period,
        isCanary,
        pinsOf,
        patterns: this.patterns,
        isOff: (signal) => settings.signals[signal] === 'off',
        onLearned: (id) => this.sharing?.changed(id),
      },
      state,
    );
  }

  async #readBlock(detector: AnomalyDetector, size: number, firstDetected: number): Promise<void> {
    const { prunedBefore } = this.#reader;
    if (Math.max(this.#next, firstDetected) < prunedBefore) {
      this.noteGap(`entries before #${prunedBefore} were pruned before the anomaly detector read them`);
    }
    this.#next = Math.max(this.#next, prunedBefore);
    if (this.#next >= size) return;
    const isHistory = this.#next < firstDetected;
    const target: FeedTarget = {
      observe: (seen) => {
        seen.issuer = this.#options.issuerOf?.(seen) ?? seen.issuer;
        detector.observe(seen);
      },
      acknowledge: (entry) => {
        this.#records.apply(entry);
        for (const id of acknowledgedIn(entry)) detector.acknowledge(id, entry.detail?.['misuse'] !== true);
      },
    };
    try {
      await this.#feedTo(target, isHistory ? firstDetected : size);
    } finally {
      const { raised, repeated } = detector.takeChanges();
      for (const finding of [...raised, ...repeated]) {
        const isSilent = isHistory || this.#settings?.signals[finding.signal] === 'off';
        const known = this.#records.get(finding.id);
        // A replay may lack the pattern, and the recorded match must not outlast it.
        const pattern = matchedPattern(known?.expected);
        if (pattern !== undefined) finding.pattern = pattern;
        if (!isSilent) this.#pending.add(finding);
        else if (known === undefined) detector.acknowledge(finding.id);
      }
      const losses = this.#countLosses();
      if (losses > this.#losses && !isHistory) {
        this.noteGap('the anomaly detector reached a memory limit, and did not check every request');
      }
      this.#losses = losses;
    }
  }

  async #feedTo(target: FeedTarget, before: number): Promise<void> {
    const { IndexFeed } = loadDetectorCode.loaded();
    const { measurements, statementSources } = this.#options;
    this.#feed ??= new IndexFeed(this.#reader);
    this.#feed.next = this.#next;
    try {
      await this.#feed.read(before, measurements(), target, statementSources?.());
    } finally {
      this.#next = this.#feed.next;
    }
  }

  async #recordPending({ signals }: AnomalyDetectionConfig): Promise<void> {
    const results = await Promise.allSettled(
      [...this.#pending].map((finding) => this.#record(finding, signals[finding.signal] === 'freeze')),
    );
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  async #record(finding: Finding, isFreezing: boolean): Promise<void> {
    const { audit, freeze, onFinding, onAlert, cluster, now } = this.#options;
    const { id, signal, workload, key, count, firstAt, lastAt, verifiedAt, leaves, alert } = finding;
    const perBroker = ` This covers only the requests to ${this.#reader.origin}.`;
    const known = this.#records.get(id);
    // A replay may judge differently, but the recorded verdict stands.
    const { expected } = known ?? finding;
    const alertReason = known?.acknowledged || known?.severity === 'alert' ? undefined : alert;
    const detail = {
      ...{ id, signal, workload, key, count, leaves: [...leaves] },
      text: `${finding.text}${cluster ? perBroker : ''}`,
      firstAt: new Date(firstAt).toISOString(),
      lastAt: new Date(lastAt).toISOString(),
      frozen: known?.frozen ?? false,
      severity: alertReason ? ('alert' as const) : (known?.severity ?? 'notice'),
      ...(alertReason && { alertReason }),
      ...(expected !== undefined && { expected }),
    };
    const isReplayed = leaves.at(-1)! < this.#sizeAtStart;
    // A finding freezes at most once, and never in a replay of itself, so that a lifted freeze stays lifted.
    // Nor does it freeze for becoming an alert without a new request.
    const isDecided =
      known !== undefined && (known.frozen || known.acknowledged || isReplayed || known.count === count);
    if (
      isFreezing &&
      !expected &&
      !isDecided &&
      this.#isNewToCluster(finding) &&
      verifiedAt !== undefined &&
      now() - verifiedAt < MAX_FREEZE_AGE_MS[isReplayed ? 'replayed' : 'live']
    )
      detail.frozen = await freeze(detail);
    if (known && alertReason) await audit.append(updateEntry(detail, { alertReason }));
    if (known === undefined)
      this.#records.add({ ...detail, leafIndex: (await audit.append(findingEntry(detail))).leafIndex });
    else this.#records.update(id, detail);
    this.#pending.delete(finding);
    const record = this.#records.get(id) ?? { ...detail, leafIndex: 0 };
    if (!expected && known?.frozen !== detail.frozen) onFinding(record);
    if (alertReason) onAlert?.(record);
  }

  /** A failure only makes the next start slower. */
  async #saveIfDue(): Promise<void> {
    const { snapshotFile, now, log } = this.#options;
    const next = this.#next;
    const peers = [...(this.sharing?.known ?? [])];
    this.#hasAdopted ||= peers.length > this.#savedPeers;
    const interval = this.#hasAdopted
      ? SAVE_MS_PER_WORKLOAD * (this.#detector?.status().workloads ?? 0)
      : SAVE_INTERVAL_MS;
    if ((next === this.#saved.next && !this.#hasAdopted) || performance.now() - this.#saved.at < interval)
      return;
    this.#hasAdopted = false;
    this.#savedPeers = peers.length;
    this.#saved = { next, at: performance.now() };
    await saveSnapshot(snapshotFile, this.#reader, {
      next,
      detecting: this.#detecting,
      gaps: Object.fromEntries(Object.entries(this.#gaps).filter(([, until]) => until > now())),
      records: this.#records.all(),
      detector: this.#learnt(),
      expected: this.patterns.exportState(now()),
      peers,
    }).catch((error: unknown) =>
      log('warn', 'cannot save the anomaly snapshot', { error: messageOf(error) }),
    );
  }

  #learnt(): DetectorState {
    return this.#detector?.exportState() ?? this.#dormant;
  }

  #countLosses(): number {
    const { untrackedEntries, saturatedSignals, droppedFindings } =
      this.#detector?.status() ?? this.#dormant.losses;
    return untrackedEntries + saturatedSignals + droppedFindings;
  }

  /** Says for a week why findings may be missing. */
  noteGap(text: string): void {
    this.#gaps[text] = this.#options.now() + GAP_SHOWN_MS;
  }
}

function digestOf({ workload, signal, value }: Finding): string {
  return hash('sha256', `${workload} ${signal} ${value}`, 'base64url').slice(0, 22);
}
