/** Recovers the state from the audit log at startup, then keeps its progress mark current while the broker runs. */

import type { StateSnapshots } from '../../api/control/broker-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { lastmile } from '../../base/command-hint.ts';
import type { Alarm } from '../../common/alarms/alarm.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { EncryptionCounter } from '../../keys/gcm-limits.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import { isClusteredState, LEAVE_OPERATION } from '../../state/cluster/is-clustered.ts';
import { Replica } from '../../state/cluster/replica.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import { StateError, type StateStore } from '../../state/sqlite/database.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import type { Membership } from '../cluster/membership.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ReloadableComponent } from '../config/reloadable.ts';
import { StateDifferences } from '../recovery/differences.ts';
import { restoreAlarms } from '../recovery/restore-alarms.ts';
import { resumeAfterRestore } from '../recovery/restored.ts';
import { stateSnapshots } from '../recovery/snapshots.ts';
import { replayEntry, replayState, StateProgressMark } from '../recovery/state-replay.ts';
import { checkArrival } from './missing-data.ts';
import { loadClusterCode } from './optional-features.ts';
import type { Platform } from './platform.ts';

const MARK_MS = 1000;
/** How far back to look for a cluster version. Entries written by startup or an offline command do not carry one. */
const LAST_ENTRIES = 256;

interface StateInStepOptions {
  readonly config: Pick<LastmileConfig, 'tokens' | 'state' | 'dataId' | 'audit' | 'cluster'>;
  readonly store: StateStore;
  readonly audit: Sequencer;
  readonly platform?: Platform;
  readonly log: Log;
  readonly writes: RestrictionWrites;
}

export function labelsOf({ tokens }: Pick<LastmileConfig, 'tokens'>): ReadonlyMap<string, string> {
  return new Map(tokens.flatMap(({ name, label }) => (label === undefined ? [] : [[name, label] as const])));
}

/** Returns the last cluster state version in the audit log, or undefined if the broker was standalone. */
async function versionSeenBy({ reader, size }: Sequencer): Promise<number | undefined> {
  let version: number | undefined;
  for await (const { entry } of reader.read(Math.max(0, size - LAST_ENTRIES), () => undefined)) {
    const hasLeft = entry.operation === LEAVE_OPERATION && entry.performed === 'yes';
    version = hasLeft ? undefined : (entry.view?.version ?? version);
  }
  return version;
}

export class StateRecovery {
  /** The differences found. Other modules that compare their rows with the log add theirs. */
  readonly differences = new StateDifferences();
  readonly snapshots: StateSnapshots;
  /** True if restrictions were pending replication at startup. Opening the cluster sends them immediately if it can. */
  hadUnsent = false;
  readonly #options: StateInStepOptions;
  #membership: Membership | undefined;
  #mark: StateProgressMark | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isFailing = false;

  private constructor(options: StateInStepOptions) {
    this.#options = options;
    this.snapshots = stateSnapshots(options.config.state, options.store, options.audit);
  }

  /** Replays the log into a stale state. Call it before relying on the state. */
  static async open(options: StateInStepOptions): Promise<StateRecovery> {
    const { config, store, audit, log } = options;
    const { cluster } = config;
    const state = new StateRecovery(options);
    await resumeAfterRestore(store, audit);
    if (cluster === undefined && isClusteredState(store))
      throw new StateError(
        `this state belongs to a cluster, and a standalone broker could spend the same budgets and approvals as the other brokers: restore \`cluster\` in lastmile.yaml, or run ${lastmile`cluster leave --reason '…'`}`,
      );
    const seenVersion = cluster && (await versionSeenBy(audit));
    // A state that is about to found a cluster is not shared yet, so it gets one last full replay.
    const isShared = isClusteredState(store) || seenVersion !== undefined;
    await replayState({ store, audit, differences: state.differences, labels: labelsOf(config), isShared });
    if (cluster !== undefined) {
      state.hadUnsent = new Replica(store).unsent().length > 0;
      const { openMembership } = await loadClusterCode();
      state.#membership = await openMembership({
        config,
        cluster,
        store,
        audit,
        seenVersion: seenVersion ?? 0,
        connectJournal: options.platform?.connectJournal,
        onArrival: (arrival) => checkArrival(config, audit, arrival),
        log,
      });
    }
    return state;
  }

  /** The queued writes, which are retried with each progress mark, once a second. */
  get writes(): RestrictionWrites {
    return this.#options.writes;
  }

  get cluster(): (Cluster & ClusterRepair) | undefined {
    return this.#membership?.member;
  }

  get membership(): Membership | undefined {
    return this.#membership;
  }

  get repairs(): Membership['repairs'] | undefined {
    return this.#membership?.repairs;
  }

  get configParts(): readonly ReloadableComponent[] {
    return this.#membership === undefined ? [] : [this.#membership];
  }

  /** Reports the differences and starts the progress mark. Call it after all modules have compared their rows. */
  async settle(encryptions: EncryptionCounter): Promise<void> {
    const { store, audit, log, writes } = this.#options;
    const counts = new EncryptionRows(store);
    this.#mark = new StateProgressMark({
      store,
      writes,
      logSize: () => audit.settledSize,
      logRoot: (size) => audit.reader.unpublishedRoot(size),
      // In a cluster the counts are replicated, so the mark does not write them.
      alongside: () => (this.cluster === undefined ? encryptions.mark(counts) : () => undefined),
    });
    this.#timer = setInterval(() => this.#updateMark(), MARK_MS).unref();
    for (const warning of warningsOf(this.differences.alarms())) log('error', warning, this.#logFields());
    const entry = replayEntry(this.differences);
    if (entry === undefined) return;
    try {
      await audit.append(entry);
    } catch (error) {
      log('error', 'cannot audit the state recovery', { error: String(error) });
    }
  }

  alarms(): Alarm[] {
    return [...this.differences.alarms(), ...restoreAlarms(this.#options.store)];
  }

  /** Call this before closing the audit log. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#updateMark();
    await this.#membership?.member.close();
  }

  #logFields(): Record<string, string> {
    return { found: JSON.stringify(this.differences.detail()) };
  }

  async #updateMark(): Promise<void> {
    try {
      await this.#mark?.mark();
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing)
        this.#options.log('warn', 'the state cannot be written: the next start reads more of the log', {
          error: String(error),
        });
      this.#isFailing = true;
    }
  }
}
