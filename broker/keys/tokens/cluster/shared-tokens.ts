/** Applies the cluster's drains, findings, unblocks and PIN changes to this broker's tokens. */

import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmileLine } from '../../../base/command-hint.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { LEADS_LAST_REPORT } from '../../../state/cluster/cluster.ts';
import { SerialRows } from '../../../state/tables/serial-rows.ts';
import { TokenRows } from '../../../state/tables/token-rows.ts';
import type { ActivePins } from '../workers/active-pins.ts';
import type { SwappingToken } from '../workers/swapping-token.ts';
import { workerAlarm } from '../workers/worker-alarm.ts';
import type { PinPlans } from './pin-change-plans.ts';
import type { PinRetryLock } from './pin-retry-lock.ts';
import { type SharedTokenState, unlessDatabaseDown } from './shared-token-state.ts';
import { TOKENS_REPORT } from './token-reports.ts';

interface SharedTokensOptions {
  readonly sharedState: SharedTokenState;
  readonly pinRetryLock: PinRetryLock;
  readonly plans: PinPlans;
  readonly tokens: () => readonly SwappingToken[];
  readonly pins: ActivePins;
  /** Called when an operator has unblocked the token at any broker. */
  readonly onUnblocked: (token: SwappingToken) => void;
  readonly log: Log;
}

/** Copies cluster drains and holds to the local state, so they survive a restart, an upgrade or leaving the cluster. */
export class SharedTokens {
  readonly #options: SharedTokensOptions;
  readonly #sharedState: SharedTokenState;
  readonly #subscriptions = new DisposableStack();
  /** The login blockers at the last poll. A blocked token retries when they change. */
  readonly #blockers = new WeakMap<SwappingToken, string>();
  #lastReport = '';
  #failure = '';

  constructor(options: SharedTokensOptions) {
    this.#options = options;
    this.#sharedState = options.sharedState;
    const { cluster } = this.#sharedState;
    for (const token of options.tokens()) this.add(token);
    this.#subscriptions.use(cluster.follow(SerialRows, () => this.#restrictAll()));
    this.#subscriptions.use(cluster.follow(TokenRows, () => this.#restrictAll()));
    this.#subscriptions.use(cluster.watch(() => this.#poll()));
    const hasLimitedRole = () => options.tokens().some(({ settings }) => settings.role !== undefined);
    this.#subscriptions.use(cluster.report(LEADS_LAST_REPORT, hasLimitedRole));
    // Never disposed, so that a stopped broker's last heartbeat still lists its tokens.
    cluster.report(TOKENS_REPORT, () => JSON.parse(this.#lastReport || 'null'));
    this.#poll();
  }

  /** Call before other watchers register, so that a device identified late is restricted before it gets work. */
  add(token: SwappingToken): void {
    let serial = token.knownSerial;
    this.#restrict(token);
    this.#subscriptions.defer(
      token.watch(() => {
        if (token.knownSerial === serial) return;
        serial = token.knownSerial;
        this.#restrict(token);
      }),
    );
  }

  /** Propagates a local drain to the other brokers once the database is reachable. */
  async drain(token: SwappingToken): Promise<void> {
    const serial = token.knownSerial;
    if (serial === undefined) return;
    await unlessDatabaseDown(this.#sharedState.steps.putDrain(serial));
    this.#restrict(token);
  }

  /** @throws Failure STATE_UNAVAILABLE */
  async undrain({ knownSerial }: SwappingToken): Promise<void> {
    if (knownSerial !== undefined) await this.#sharedState.steps.removeDrain(knownSerial);
  }

  #restrictAll(): void {
    for (const token of this.#options.tokens()) this.#restrict(token);
  }

  /** Throws if the state cannot be written. The restrictions still apply. */
  #restrict(token: SwappingToken): void {
    const serial = token.knownSerial;
    if (serial === undefined) return;
    const view = this.#sharedState;
    const finding = view.finding(serial);
    if (finding !== undefined && token.state !== 'blocked') token.quarantine(finding);
    if (view.isDrained(serial)) token.drain();
    if (!view.hasFollowed(serial)) this.#publishLocalState(token, serial);
    const isDrained = view.isDrained(serial);
    if (isDrained && !view.own.drains().has(token.name)) view.own.putDrain(token.name);
    if (isDrained === view.followed(serial).isDrained) return;
    // Firmware is compared only while drained. If it changed, an operator must accept it at each broker.
    if (!isDrained && token.unrecognisedSerial !== serial) {
      view.own.removeDrain(token.name);
      token.undrain();
    }
    view.noteFollowed(serial, { isDrained });
  }

  /** Publishes the restrictions recorded while this broker was standalone or had not reached the token. */
  #publishLocalState(token: SwappingToken, serial: string): void {
    const view = this.#sharedState;
    const isSuccessor = token.devices.some((device) => view.hasFollowed(device.serial));
    if (token.isDrained && !isSuccessor && !view.isDrained(serial)) this.#start(view.steps.putDrain(serial));
    const { pins, pinRetryLock } = this.#options;
    const { config } = token.current;
    if (pins.rowOf(config).isHeld) this.#start(view.steps.putHold(serial));
    this.#start(pinRetryLock.bringIn(serial, pinName(pins.pinOf(config))));
    view.noteFollowed(serial, {});
  }

  #poll(): void {
    const { tokens, pinRetryLock, plans } = this.#options;
    const reports: Record<string, unknown> = {};
    try {
      for (const token of tokens()) {
        const serial = token.knownSerial;
        if (serial === undefined) continue;
        this.#restrict(token);
        this.#unblockIfCleared(token, serial);
        this.#start(pinRetryLock.settle(serial));
        plans.poll(token, serial);
        reports[serial] = plans.report(token, serial);
      }
    } catch (error) {
      this.#failed(error);
      return;
    }
    const said = JSON.stringify(reports);
    if (said !== this.#lastReport) this.#sharedState.cluster.announce();
    this.#lastReport = said;
  }

  #unblockIfCleared(token: SwappingToken, serial: string): void {
    this.#options.pinRetryLock.followUnblocks(serial);
    const view = this.#sharedState;
    const { refusedAt, unknown, isOpen, origin } = view.turn(serial);
    const isInDoubt = unknown > 0 || (isOpen && origin !== view.cluster.origin && !view.isLive(origin));
    const isOut = isInDoubt || refusedAt !== '' || view.finding(serial) !== undefined;
    const standing = [isOut, view.followed(serial).unblocks].join();
    const before = this.#blockers.get(token) ?? standing;
    this.#blockers.set(token, standing);
    if (isOut || standing === before) return;
    this.#start(token.unblock({ isCleared: true }).then(() => this.#options.onUnblocked(token)));
  }

  #start(work: Promise<unknown>): void {
    unlessDatabaseDown(work).catch((error: unknown) => this.#failed(error));
  }

  #failed(error: unknown): void {
    if (String(error) !== this.#failure)
      this.#options.log('error', "cannot apply the cluster's state for a token", {
        error: String(error),
      });
    this.#failure = String(error);
  }

  alarms(token: SwappingToken): readonly Alarm[] {
    const serial = token.knownSerial;
    if (serial === undefined) return [];
    const refusal = token.state === 'blocked' ? undefined : this.#options.pinRetryLock.refusal(serial);
    const ofPlan = this.#options.plans.alarms(token.name, serial);
    if (refusal === undefined) return ofPlan;
    const { refusedAt, refusedPin } = this.#sharedState.turn(serial);
    const command = lastmileLine`tokens unblock ${token.name} --reason '…'`;
    const rejected = workerAlarm('pin-rejected-at-member', token.name, {
      summary: `the token rejected the PIN of ${refusedPin} at ${refusedAt}, and no broker logs in`,
      remedy: [
        {
          page: 'docs/runbooks/pin-changed.md#3-install-the-correct-pin',
          note: 'correct it wherever it is wrong',
        },
        { command, when: 'the PIN is correct at every member' },
      ],
    });
    const isOwn = refusedAt === this.#sharedState.cluster.origin;
    return [isOwn ? rejected : { ...rejected, member: refusedAt }, ...ofPlan];
  }

  async close(): Promise<void> {
    this.#subscriptions.dispose();
    await this.#options.plans.settled();
  }
}
