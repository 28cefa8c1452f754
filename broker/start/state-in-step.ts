/** The state, held against the log when the broker starts, and marked as agreeing with it while it runs. */

import type { StateSnapshots } from '../api/control/broker-service.ts';
import type { Sequencer } from '../audit/sequencer.ts';
import type { LastmileConfig } from '../config/config.ts';
import type { EncryptionCounter } from '../keys/gcm-uses.ts';
import { Differences } from '../replay/differences.ts';
import { replayEntry, replayState, StateMark } from '../replay/state-replay.ts';
import type { StateStore } from '../state/database.ts';
import { EncryptionRows } from '../state/encryption-rows.ts';
import type { RestrictionWrites } from '../state/restriction-writes.ts';
import type { Cluster, ClusterRepair } from '../state/shared/cluster.ts';
import type { Log } from '../telemetry/log.ts';
import { goOnFromRestore, restoreWarnings } from './backup/in-broker/restored.ts';
import { stateSnapshots } from './backup/in-broker/snapshots.ts';

const MARK_MS = 1000;

interface StateInStepOptions {
  readonly config: Pick<LastmileConfig, 'tokens' | 'state'>;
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

export class StateInStep {
  /** What differed; others that hold rows of theirs against the log add to it. */
  readonly differences = new Differences();
  readonly snapshots: StateSnapshots;
  /** Undefined: this broker is alone. */
  readonly cluster: (Cluster & ClusterRepair) | undefined = undefined;
  readonly #options: StateInStepOptions;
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
   * @throws what reading the log throws
   */
  static async open(options: StateInStepOptions): Promise<StateInStep> {
    const { config, store, audit } = options;
    const state = new StateInStep(options);
    await goOnFromRestore(store, audit);
    await replayState({ store, audit, differences: state.differences, labels: labelsOf(config) });
    return state;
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
      alongside: () => encryptions.mark(counts),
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
