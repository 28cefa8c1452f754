/**
 * Coordinates a PIN change across all brokers that share a token.
 *
 * Each broker drives its own `PinChanges` through the steps that an operator would run on standalone brokers: hold
 * logins at the others, change the PIN at one, then release the others.
 */

import { custodyOf } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import { lastmile } from '../../../base/command-hint.ts';
import { SerialWork } from '../../../base/serial-work.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { Alarm } from '../../../common/alarms/alarm.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { holdsLoginsOf, type PinPlan } from '../../../state/tables/serial-rows.ts';
import {
  type ActivePins,
  AWAIT_PIN_CHANGE,
  hasChanged,
  releaseHint,
  releaseSteps,
} from '../workers/active-pins.ts';
import { absentNextPinProblem, conflict, NO_NEXT_PIN, type PinChanges } from '../workers/pin-changes.ts';
import type { SwappingToken } from '../workers/swapping-token.ts';
import { workerAlarm } from '../workers/worker-alarm.ts';
import { type SharedTokenState, unlessDatabaseDown } from './shared-token-state.ts';
import { brokersWith, type TokenReport } from './token-reports.ts';

/** How long live brokers have to confirm their hold. One of them may be in the middle of a login. */
const JOIN_MS = 8000;
const MAX_PROBLEM = 400;

interface PinPlansOptions {
  readonly sharedState: SharedTokenState;
  readonly changes: PinChanges;
  readonly pins: ActivePins;
  /** Clears rejected PINs at all brokers. */
  readonly clearLogins: (token: SwappingToken, serial: string) => Promise<void>;
  readonly log: Log;
}

export class PinPlans {
  readonly #options: PinPlansOptions;
  readonly #sharedState: SharedTokenState;
  /** This field and the next three are keyed by serial. */
  readonly #serialWork = new SerialWork();
  readonly #following = new Set<string>();
  readonly #joined = new Map<string, number>();
  readonly #problems = new Map<string, string>();

  constructor(options: PinPlansOptions) {
    this.#options = options;
    this.#sharedState = options.sharedState;
  }

  /**
   * Resolves when the plan is durable and all peers hold their logins. With `othersHold`, the operator vouches that
   * unresponsive brokers will not log in. @throws Failure CONFLICT if a broker has not joined; STATE_UNAVAILABLE
   */
  change(token: SwappingToken, othersHold: boolean): Promise<void> {
    const { cluster, steps } = this.#sharedState;
    return this.#command(token, () =>
      this.#options.changes.change(token, true, async ({ serial, number }) => {
        const plan = await steps.beginPlan(
          serial,
          cluster.origin,
          number,
          this.#sharedState.followed(serial).changes,
        );
        if (plan === undefined)
          throw conflict(
            token,
            `another broker changes its PIN, or holds its logins; see ${lastmile`status`}`,
          );
        await this.#untilJoined(token, serial, plan, othersHold);
      }),
    );
  }

  async #untilJoined(token: SwappingToken, serial: string, plan: number, othersHold: boolean): Promise<void> {
    const others = () => brokersWith(serial, this.#sharedState.cluster.peers());
    const until = performance.now() + JOIN_MS;
    while (others().some(({ isLive, joined }) => isLive && joined !== plan) && performance.now() < until)
      await this.#sharedState.nextPoll();
    requireOneRole(token, serial, others());
    const own = custodyOf(token.current.config.nextPin)?.seal;
    const objections = others().flatMap(({ origin, isLive, joined, problem, seal }) => {
      // Nobody can see a generated PIN, so only the same sealed file shows that two brokers have the same one.
      if (joined === plan && problem === '' && seal !== own)
        return `${origin} has another \`next_pin\`: give every broker the same sealed file`;
      if (joined === plan) return problem === '' ? [] : `${origin} cannot join: ${problem}`;
      if (isLive) return `${origin} has not confirmed that it holds its logins`;
      return othersHold
        ? []
        : `${origin} is not responding, and might send the old PIN: start it, or keep it down until it can reach the shared database and run ${lastmile`tokens change-pin ${token.name} --others-hold --reason '…'`}`;
    });
    if (objections.length > 0) throw conflict(token, objections.join('; '));
  }

  /** Checks, just before C_SetPIN, that the peers still hold their logins. @throws Failure STATE_UNAVAILABLE */
  async mayChange(serial: string): Promise<boolean> {
    const { cluster, steps } = this.#sharedState;
    const { changer, step, number } = this.#sharedState.plan(serial);
    return changer === cluster.origin && step !== 'none' && (await steps.beginChange(serial, number));
  }

  /** Holds logins here immediately, and at peers once the database is reachable. @throws Failure CONFLICT */
  hold(token: SwappingToken): Promise<void> {
    return this.#command(token, async (serial) => {
      const { step, changer } = this.#sharedState.plan(serial);
      if (step !== 'none') throw conflict(token, `${changer} is changing its PIN; see ${lastmile`status`}`);
      await this.#holdOwn(token, serial);
      await unlessDatabaseDown(this.#sharedState.steps.putHold(serial));
    });
  }

  /** Ends a hold or a plan at all brokers. If there is none, only selects this broker's PIN. @throws Failure */
  release(token: SwappingToken, use: 'pin' | 'next_pin'): Promise<void> {
    const { cluster, steps } = this.#sharedState;
    return this.#command(token, async (serial) => {
      await cluster.catchUp();
      let followed = 0;
      await this.#options.changes.release(token, use, async () => {
        const { number, step, changes, changer, isHeld } = this.#sharedState.plan(serial);
        if (step !== 'none' && this.#sharedState.isLive(changer))
          throw conflict(token, `${changer} is changing its PIN: run the command there`);
        // Clear first. Clearing after the release could erase a new rejection at a broker that has already resumed.
        await this.#options.clearLogins(token, serial);
        const isOpen = step !== 'none' || isHeld;
        if (isOpen && !(await steps.release(serial, { number, step, changes }, use === 'next_pin')))
          throw conflict(token, `its PIN change has just advanced; see ${lastmile`status`}`);
        followed = changes + Number(isOpen && use === 'next_pin');
        if (this.#rowOf(token).isHeld)
          this.#sharedState.noteFollowed(serial, {
            changes: followed,
            afterHold: use === 'pin' ? 'same' : use,
          });
      });
      this.#sharedState.noteFollowed(serial, { changes: followed, afterHold: '' });
    });
  }

  async #command(token: SwappingToken, act: (serial: string) => Promise<void>): Promise<void> {
    const serial = token.knownSerial;
    if (serial === undefined)
      throw conflict(token, `it was never reached; see ${lastmile`tokens status ${token.name}`}`);
    await this.#serialWork.inTurn(serial, () => act(serial).finally(() => this.#follow(token, serial)));
  }

  /** Runs this broker's part of the serial's plan, unless that is already running. */
  poll(token: SwappingToken, serial: string): void {
    if (this.#following.has(serial)) return;
    this.#following.add(serial);
    void this.#serialWork.inTurn(serial, () =>
      this.#follow(token, serial).then(() => this.#following.delete(serial)),
    );
  }

  /** Never rejects: the next poll retries. */
  async #follow(token: SwappingToken, serial: string): Promise<void> {
    const problem = await unlessDatabaseDown(this.#step(token, serial)).catch((error: unknown) =>
      messageOf(error),
    );
    if (problem !== undefined && problem !== this.#problems.get(serial))
      this.#options.log('warn', problem, { token: token.name });
    if (problem === undefined) this.#problems.delete(serial);
    else this.#problems.set(serial, problem);
  }

  /** @returns why this broker cannot follow the plan, if it cannot */
  async #step(token: SwappingToken, serial: string): Promise<string | undefined> {
    const { cluster, steps } = this.#sharedState;
    await this.#conclude(token, serial);
    const plan = this.#sharedState.plan(serial);
    if (holdsLoginsOf(plan, cluster.origin)) {
      // Any broker may cancel a dead broker's plan before it touches the token, because the leader may lack this token.
      if (
        plan.step === 'joining' &&
        cluster.writeBlockedReason === undefined &&
        !this.#sharedState.isLive(plan.changer)
      )
        await steps.endPlan(serial, { number: plan.number, step: plan.step }, false, '');
      return await this.#join(token, serial, plan);
    }
    if (plan.step !== 'none' || this.#rowOf(token).step === 'changing') return undefined;
    const problem = await this.#chooseNext(token, serial, plan);
    const { afterHold } = this.#sharedState.followed(serial);
    if (problem !== undefined || afterHold === '') return problem;
    if (this.#rowOf(token).isHeld) await this.#options.changes.endHold(token, afterHold === 'next_pin');
    this.#sharedState.noteFollowed(serial, { afterHold: '' });
    return undefined;
  }

  /** Finishes this broker's own plan from its local row, even after an interruption. */
  async #conclude(token: SwappingToken, serial: string): Promise<void> {
    const { cluster, steps } = this.#sharedState;
    const { changer, step, number, rowNumber } = this.#sharedState.plan(serial);
    const row = this.#rowOf(token);
    if (changer !== cluster.origin || step === 'none' || row.step === 'changing') return;
    // If the local state was lost, only an operator can tell which PIN the token has.
    if (step === 'changing' && row.number <= rowNumber) return;
    await steps.endPlan(serial, { number, step }, step === 'changing' && hasChanged(row), row.next);
  }

  async #join(token: SwappingToken, serial: string, plan: PinPlan): Promise<string | undefined> {
    try {
      await this.#holdOwn(token, serial);
    } finally {
      if (plan.step !== 'none') this.#joined.set(serial, plan.number);
    }
    if (plan.step === 'none') return undefined;
    return plan.changes === this.#sharedState.followed(serial).changes
      ? (this.#nextPinProblem(token) ?? absentNextPinProblem(token))
      : `it has not taken the PIN of an earlier change; ${releaseHint(serial)}`;
  }

  async #holdOwn(token: SwappingToken, serial: string): Promise<void> {
    const { afterHold } = this.#sharedState.followed(serial);
    const { isHeld } = this.#rowOf(token);
    if (afterHold === '' || (!isHeld && afterHold === 'next_pin'))
      this.#sharedState.noteFollowed(serial, { afterHold: 'same' });
    if (!isHeld) await this.#options.changes.hold(token);
  }

  /** If the PIN after a change is uncertain, logins stay held, because a wrong guess costs a PIN retry. */
  async #chooseNext(token: SwappingToken, serial: string, plan: PinPlan): Promise<string | undefined> {
    const { changes, changer } = plan;
    const missed = changes - this.#sharedState.followed(serial).changes;
    if (missed === 0) return undefined;
    const { config } = token.current;
    const hasSent =
      this.#sharedState.own.lastLogin(serial, pinName(this.#options.pins.pinOf(config))) !== undefined;
    const isOwn = changer === this.#sharedState.cluster.origin && this.#rowOf(token).number > plan.rowNumber;
    // If the only configured PIN source has never been sent, assume that it was set up for the token's current PIN.
    if (isOwn || (!hasSent && config.nextPin === undefined)) {
      this.#sharedState.noteFollowed(serial, { changes });
      return undefined;
    }
    await this.#holdOwn(token, serial);
    if (missed !== 1 || !hasSent || this.#nextPinProblem(token) !== undefined)
      return `its PIN was changed by another broker, and this one cannot tell which source has the new PIN: store it in the source for \`pin\` or \`next_pin\`; at this broker, ${releaseHint(serial)}`;
    this.#sharedState.noteFollowed(serial, { changes, afterHold: 'next_pin' });
    return undefined;
  }

  #nextPinProblem({ current: { config } }: SwappingToken): string | undefined {
    if (config.nextPin === undefined) return NO_NEXT_PIN;
    if (pinName(this.#options.pins.pinOf(config)) !== pinName(config.nextPin)) return undefined;
    return 'its `next_pin` is the PIN in use: set `pin` to that source in lastmile.yaml, and configure a new `next_pin`';
  }

  report(token: SwappingToken, serial: string): TokenReport {
    const { changes, afterHold } = this.#sharedState.followed(serial);
    const own = this.#options.changes.describe(token);
    const isTaking = own.step === 'changed' || afterHold === 'next_pin';
    const problem = this.#problems.get(serial) ?? (isTaking ? own.problem : '');
    const seal = custodyOf(token.current.config.nextPin)?.seal;
    const { role } = token.settings;
    return {
      ...(role && { role }),
      ...(seal && { seal }),
      joined: this.#joined.get(serial) ?? 0,
      changes: changes - Number(isTaking),
      problem: problem.slice(0, MAX_PROBLEM),
    };
  }

  /** Lists the peers that have no worker with the latest PIN, and whether any is about to start one. */
  behind(serial: string): { readonly lines: readonly string[]; readonly isAwaited: boolean } {
    const { cluster } = this.#sharedState;
    const plan = this.#sharedState.plan(serial);
    const others = brokersWith(serial, cluster.peers()).filter(({ changes }) => changes < plan.changes);
    const isEnding = plan.step !== 'none' && plan.changer === cluster.origin;
    const lines = others.map(({ origin, isLive, problem }) =>
      isLive
        ? `${origin}: ${problem || 'a fresh worker is taking over'}`
        : `${origin}: not responding; it will switch to its \`next_pin\` when it is back`,
    );
    if (isEnding)
      lines.push('all others: they hold their logins until this broker has told them the outcome');
    const isUnderWay = others.some(({ isLive, problem }) => isLive && problem === '');
    return { lines, isAwaited: cluster.writeBlockedReason === undefined && (isUnderWay || isEnding) };
  }

  alarms(name: string, serial: string): readonly Alarm[] {
    const { step, changer } = this.#sharedState.plan(serial);
    const problem = this.#problems.get(serial);
    const found = problem === undefined ? [] : [notFollowedAlarm(name, serial, problem)];
    if (step === 'none' || changer === this.#sharedState.cluster.origin) return found;
    if (!this.#sharedState.isLive(changer)) return [...found, silentChangerAlarm(name, serial, changer)];
    const summary = `${changer} is changing its PIN`;
    return [...found, workerAlarm('pin-changing', name, { summary, remedy: AWAIT_PIN_CHANGE })];
  }

  settled(): Promise<void> {
    return this.#serialWork.settled();
  }

  #rowOf(token: SwappingToken) {
    return this.#options.pins.rowOf(token.current.config);
  }
}

const GUIDE = 'docs/guides/cluster.md#change-a-tokens-pin';

/** `problem` is the text that this broker also reports to its peers. */
function notFollowedAlarm(name: string, serial: string, problem: string): Alarm {
  return workerAlarm('pin-change-not-followed', name, {
    summary: "this broker cannot follow the cluster's change of its PIN",
    remedy: [{ page: GUIDE, note: problem }, ...releaseSteps(serial)],
  });
}

function silentChangerAlarm(name: string, serial: string, changer: string): Alarm {
  const summary = `${changer} is changing its PIN, and is not responding`;
  const ifLost = releaseSteps(serial).map((step) => ({
    ...step,
    when: `${changer} is lost, and ${step.when}`,
  }));
  return workerAlarm('pin-changer-silent', name, {
    summary,
    remedy: [{ page: GUIDE, note: `start ${changer}, which resumes the change` }, ...ifLost],
  });
}

/** A plan moves every broker to its `next_pin`, but C_SetPIN changes the PIN of one role only. @throws Failure CONFLICT */
function requireOneRole(token: SwappingToken, serial: string, others: ReturnType<typeof brokersWith>): void {
  const other = others.find(({ role }) => role !== token.settings.role);
  if (other === undefined) return;
  throw conflict(
    token,
    `${other.origin} does not report the same \`login\`, so it may use another PIN: run ${lastmile`tokens hold ${serial} --reason '…'`}, change the PIN with the vendor's tools, store it in \`pin\` at the brokers of that role, then run ${lastmile`tokens release ${serial} --use pin --reason '…'`}`,
  );
}
