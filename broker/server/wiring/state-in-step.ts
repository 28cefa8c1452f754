/** The state, held against the log when the broker starts, and marked as agreeing with it while it runs. */

import type { StateSnapshots } from '../../api/control/broker-service.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { lastmile } from '../../common/command-hint.ts';
import type { Log } from '../../common/telemetry/log.ts';
import type { EncryptionCounter } from '../../keys/gcm-uses.ts';
import type { Cluster, ClusterRepair } from '../../state/cluster/cluster.ts';
import { isOfCluster, LEAVE_OPERATION } from '../../state/cluster/of-cluster.ts';
import { Replica } from '../../state/cluster/replica.ts';
import type { RestrictionWrites } from '../../state/restriction-writes.ts';
import { StateError, type StateStore } from '../../state/sqlite/database.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';
import type { Membership } from '../cluster/membership.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { ConfigPart } from '../config/config-part.ts';
import { Differences } from '../recovery/differences.ts';
import { goOnFromRestore, restoreWarnings } from '../recovery/restored.ts';
import { stateSnapshots } from '../recovery/snapshots.ts';
import { replayEntry, replayState, StateMark } from '../recovery/state-replay.ts';

const MARK_MS = 1000;
/** Those that a start or a command writes while no cluster is open say nothing of one. */
const LAST_ENTRIES = 256;

interface StateInStepOptions {
  readonly config: Pick<LastmileConfig, 'tokens' | 'state' | 'audit' | 'cluster'>;
  readonly store: StateStore;
  readonly audit: Sequencer;
  readonly log: Log;
  /** Of what forbids something, by whoever does. */
  readonly writes: RestrictionWrites;
}

/** Of the tokens that are configured by label, by name. */
export function labelsOf({ tokens }: Pick<LastmileConfig, 'tokens'>): ReadonlyMap<string, string> {
  return new Map(tokens.flatMap(({ name, label }) => (label === undefined ? [] : [[name, label] as const])));
}

/** Of what a cluster shares, by the last entry that says so. Undefined: the log is that of a broker that was alone. */
async function versionSeenBy({ reader, size }: Sequencer): Promise<number | undefined> {
  let version: number | undefined;
  for await (const { entry } of reader.read(Math.max(0, size - LAST_ENTRIES), () => undefined)) {
    const hasLeft = entry.operation === LEAVE_OPERATION && entry.performed === 'yes';
    version = hasLeft ? undefined : (entry.view?.version ?? version);
  }
  return version;
}

export class StateInStep {
  /** What differed; others that hold rows of theirs against the log add to it. */
  readonly differences = new Differences();
  readonly snapshots: StateSnapshots;
  /** Restrictions were waiting to be sent when the cluster was opened, which sends them at once if it can. */
  hadUnsent = false;
  readonly #options: StateInStepOptions;
  #membership: Membership | undefined;
  #mark: StateMark | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isFailing = false;

  private constructor(options: StateInStepOptions) {
    this.#options = options;
    this.snapshots = stateSnapshots(options.config.state, options.store, options.audit);
  }

  /**
   * Puts right what is older than the log. To be called before anything of the state is believed.
   *
   * @throws what reading the log throws; StateError
   */
  static async open(options: StateInStepOptions): Promise<StateInStep> {
    const { config, store, audit, log } = options;
    const { cluster } = config;
    const state = new StateInStep(options);
    await goOnFromRestore(store, audit);
    if (cluster === undefined && isOfCluster(store))
      throw new StateError(
        `this state is of a cluster, and alone it would spend again what the other brokers spend: put \`cluster\` back into lastmile.yaml, or run ${lastmile`cluster leave --reason '…'`}`,
      );
    const seenVersion = cluster && (await versionSeenBy(audit));
    // The state that a cluster is founded with is held against the whole log once more.
    const isShared = isOfCluster(store) || seenVersion !== undefined;
    await replayState({ store, audit, differences: state.differences, labels: labelsOf(config), isShared });
    if (cluster !== undefined) {
      state.hadUnsent = new Replica(store).unsent().length > 0;
      const { openMembership } = await import('../cluster/membership.ts');
      state.#membership = await openMembership({
        config,
        cluster,
        store,
        seenVersion: seenVersion ?? 0,
        log,
      });
    }
    return state;
  }

  /** The mark retries the writes that are queued here, once a second. */
  get writes(): RestrictionWrites {
    return this.#options.writes;
  }

  /** Undefined: this broker is alone. */
  get cluster(): (Cluster & ClusterRepair) | undefined {
    return this.#membership?.member;
  }

  /** Undefined: this broker is alone. */
  get repairs(): Membership['repairs'] | undefined {
    return this.#membership?.repairs;
  }

  /** What goes by `cluster` of lastmile.yaml. */
  get configParts(): readonly ConfigPart[] {
    return this.#membership === undefined ? [] : [this.#membership];
  }

  /** Everything has been held against the log: says what was found, and keeps the mark from here on. */
  async settle(encryptions: EncryptionCounter): Promise<void> {
    const { store, audit, log, writes } = this.#options;
    const counts = new EncryptionRows(store);
    this.#mark = new StateMark({
      store,
      writes,
      logSize: () => audit.settledSize,
      logRoot: (size) => audit.reader.unpublishedRoot(size),
      // Shared counts are not this mark's to write.
      alongside: () => (this.cluster === undefined ? encryptions.mark(counts) : () => undefined),
    });
    this.#timer = setInterval(() => this.#keepMark(), MARK_MS).unref();
    for (const warning of this.differences.warnings()) log('error', warning, this.#named());
    const entry = replayEntry(this.differences);
    if (entry === undefined) return;
    try {
      await audit.append(entry);
    } catch (error) {
      log('error', 'what was put back into the state is not on record', { error: String(error) });
    }
  }

  warnings(): readonly string[] {
    return [...this.differences.warnings(), ...restoreWarnings(this.#options.store)];
  }

  /** Before the log is closed. */
  async close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#keepMark();
    await this.#membership?.member.close();
  }

  #named(): Record<string, string> {
    return { found: JSON.stringify(this.differences.detail()) };
  }

  async #keepMark(): Promise<void> {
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
