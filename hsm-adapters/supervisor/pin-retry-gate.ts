/** Limits PIN retries by authorising and recording every login attempt, so that a wrong PIN cannot lock the HSM. */

import { lastmile, lastmileLine } from '../../broker/base/command-hint.ts';
import { messageOf } from '../../broker/base/unknown.ts';
import {
  type BlockedBy,
  type Device,
  isPlaceholderSerial,
  type TokenConfig,
  type TokenInfo,
  type TokenProblem,
} from '../adapter.ts';
import { deviceText, unmetRequirements, vendorFirmware } from '../firmware.ts';
import type { Profile } from '../profiles/profile.ts';
import type { LoginLedger, LoginOutcome } from './login-ledger.ts';
import type { PinSource } from './pin-source.ts';

/** The reason not to send Login. `others` means waiting for another broker, so call `admit` again. */
type Refusal =
  | { readonly by: BlockedBy; readonly problem: TokenProblem }
  | { readonly by: 'others'; readonly advice: string };

/**
 * Enforces the PIN retry policy of one token. The token's supervisor consults it before every login.
 *
 * - Every attempt is durable in the login ledger before Login is sent.
 * - A rejected PIN is never retried until an operator runs `tokens unblock`.
 * - The same holds after an attempt with an unknown outcome, such as one interrupted by a broker crash, unless the
 *   token's PIN flags are reliable and show no wrong PIN.
 * - With `login: none`, an attempt uses up no retry, so the token's PIN flags and unknown outcomes block nothing.
 * - An attempt that a busy or absent device deferred is repeated. So is every attempt on a device that `neverLocks`.
 * - If the label now belongs to another serial, an operator must accept that device first. Otherwise an attacker who
 *   can plant a token would receive the PIN.
 * - An operator must also accept a drained or newly accepted token whose firmware or mode has changed.
 * - A token with a finding, or one that does not meet `require` in lastmile.yaml, gets no login.
 */
export class PinRetryGate {
  readonly #name: string;
  readonly #configured: Pick<TokenConfig, 'serial' | 'label' | 'require'>;
  readonly #ledger: LoginLedger;
  readonly #pin: PinSource;
  readonly #arePinFlagsReliable: boolean;
  readonly #modelWithoutLockout: string | undefined;
  readonly #log: (line: string) => void;
  /** The pinned serial. Caching it is safe because only this class writes it to the ledger. */
  #knownSerial: string | undefined;
  #devices: readonly Device[];
  /** True from an operator's `accept` until the next successful login. */
  #isJustAccepted = false;
  /** The serial of an attempt that has no outcome yet. */
  #pendingSerial: string | undefined;

  constructor(
    config: Pick<TokenConfig, 'name' | 'serial' | 'label' | 'require'>,
    ledger: LoginLedger,
    pin: PinSource,
    profile: Pick<Profile, 'pinFlagsReliable' | 'login'>,
    log: (line: string) => void,
  ) {
    this.#name = config.name;
    this.#configured = config;
    this.#ledger = ledger;
    this.#pin = pin;
    this.#arePinFlagsReliable = profile.pinFlagsReliable || pin.start === 'none';
    this.#modelWithoutLockout = profile.login.modelWithoutLockout;
    this.#log = log;
    const { name, serial, label } = config;
    this.#knownSerial = label === undefined ? serial : ledger.knownSerial(name, label);
    this.#devices = ledger.devices(name);
  }

  /** `fix` follows `summary` in the text. `when` says that the operator has made that fix. */
  #untilUnblocked(summary: string, fix: string, when: string): TokenProblem {
    const command = lastmileLine`tokens unblock ${this.#name} --reason '…'`;
    return { summary, remedy: [{ command, when }], text: `${summary}${fix}, then \`${command}\`` };
  }

  #pinProblem(summary: string, fix: string, when = 'the PIN is correct'): TokenProblem {
    const problem = this.#untilUnblocked(summary, fix, when);
    const note = `check and correct the PIN of ${this.#pin.reference}`;
    return { ...problem, remedy: [{ page: 'docs/runbooks/pin-changed.md#steps', note }, ...problem.remedy] };
  }

  get knownSerial(): string | undefined {
    return this.#knownSerial;
  }

  get devices(): readonly Device[] {
    return this.#devices;
  }

  /** Durably records that an operator accepted exactly this device. If it throws, the caller must not log in. */
  accept(device: Device): void {
    this.#rememberDevice(device);
    this.#pinSerial(device.serial);
    this.#isJustAccepted = true;
  }

  neverLocks({ model }: TokenInfo): boolean {
    return model === this.#modelWithoutLockout;
  }

  /** Call after an accepted login, which shows that no outage hid a real serial. If it throws, the caller must not serve. */
  pinPlaceholder(device: TokenInfo): void {
    if (this.#mayHideSerial(device)) this.#remember(device);
  }

  /** A NetHSM that refuses every login also reports a placeholder. Pinning that would make its real serial a stranger. */
  #mayHideSerial(device: TokenInfo): boolean {
    return this.neverLocks(device) && isPlaceholderSerial(device.serial);
  }

  #remember(device: Device): void {
    if (this.#knownSerial === undefined) this.#pinSerial(device.serial);
    this.#rememberDevice(device);
  }

  #rememberDevice({ serial, firmware, mode }: Device): void {
    const device = { serial, firmware, mode };
    if (this.#devices.some((known) => deviceText(known) === deviceText(device))) return;
    this.#ledger.rememberDevice(this.#name, device);
    this.#devices = this.#ledger.devices(this.#name);
  }

  /** Durably pins the label to this serial. If it throws, the caller must not log in. */
  #pinSerial(serial: string): void {
    const { label } = this.#configured;
    if (label !== undefined) this.#ledger.rememberSerial(this.#name, label, serial);
    this.#knownSerial = serial;
  }

  /**
   * A token in service may change its firmware within `require` without being accepted again. Cloud providers update
   * firmware without notice, and all tokens would otherwise stop on the same day.
   */
  unrecognisedDeviceProblem(found: TokenInfo, isDrained: boolean): TokenProblem | undefined {
    const { serial } = found;
    const known = this.#knownSerial ?? serial;
    const command = lastmileLine`tokens readmit ${this.#name} --accept ${deviceText(found)} --reason '…'`;
    const readmit = `\`${command}\``;
    const otherwise = {
      page: 'docs/guides/maintain-tokens.md#readmit-a-token',
      when: 'you did not',
      note: 'find out who did',
    } as const;
    if (known === serial) {
      const was = this.#devices.find((device) => device.serial === serial && device.firmware !== '');
      const isChanged =
        was !== undefined &&
        (vendorFirmware({ ...found, ...was }) !== found.firmware || was.mode !== found.mode);
      if (!isChanged || !(isDrained || this.#isJustAccepted)) return undefined;
      const summary = `login withheld: the token had firmware ${was.firmware} and mode ${was.mode}, and now has firmware ${found.firmware} and mode ${found.mode}`;
      return {
        summary,
        remedy: [{ command, when: 'you made this change' }, otherwise],
        text: `${summary}; if you made this change, run ${readmit}; otherwise find out who did`,
      };
    }
    const pair = `${this.#name}=${serial}`;
    const accept = `${lastmile`tokens accept ${pair} --reason '…'`} only logs in`;
    const note = `return it and its keys to service (${accept})`;
    const summary = `login withheld: the label ${JSON.stringify(this.#configured.label)} belonged to serial ${known} and now belongs to serial ${serial}`;
    return {
      summary,
      remedy: [{ command, when: 'you installed this token', note }, otherwise],
      text: `${summary}; if you installed this token, run ${readmit} to ${note}; otherwise find out who did`,
    };
  }

  /** Durably records an attempt. Send Login only if this resolves to undefined. `isFresh` means `info` was just read. */
  async admit(info: TokenInfo, isFresh: boolean): Promise<Refusal | undefined> {
    const unmet = unmetRequirements(info, this.#configured.require ?? {});
    if (unmet.length > 0) {
      const summary = `${unmet.join('; ')}: login withheld`;
      const when = `the device meets tokens[${this.#name}].require`;
      return { by: 'requirement', problem: this.#untilUnblocked(summary, '; correct this', when) };
    }
    const finding = await this.#ledger.finding(info.serial);
    if (finding !== undefined) return { by: 'finding', problem: this.#findingProblem(finding) };
    const { isLocked, isCounted } = this.#pinFlags(info);
    if (isLocked) {
      return {
        by: 'login',
        problem: this.#pinProblem(
          'the token reports that its PIN is locked',
          ': have it reset',
          'the PIN has been reset',
        ),
      };
    }
    const isUncounted = this.neverLocks(info) || (this.#arePinFlagsReliable && !isCounted);
    const last = await this.#ledger.lookup(info.serial, this.#pin.reference);
    if (last === 'rejected' || (last === 'unfinished' && !isUncounted)) return this.#refusalAfter(last);
    if (!this.#mayHideSerial(info)) this.#remember(info);
    // Another attempt may have started since the lookup, so `recordAttempt` makes the final decision.
    const attempt = await this.#ledger.recordAttempt(info.serial, this.#pin.reference, isUncounted, {
      isCounted,
      isFresh,
    });
    if (typeof attempt === 'string') return this.#refusalAfter(attempt);
    if (typeof attempt === 'object') {
      if (attempt.isPassing) return { by: 'others', advice: attempt.why };
      return { by: 'login', problem: this.#pinProblem(attempt.why, '') };
    }
    this.#pendingSerial = info.serial;
    return undefined;
  }

  #pinFlags(info: TokenInfo): { readonly isLocked: boolean; readonly isCounted: boolean } {
    if (this.#pin.start === 'none') return { isLocked: false, isCounted: false };
    return { isLocked: info.pinLocked, isCounted: info.pinCountLow || info.pinFinalTry };
  }

  /** Records that the last admitted attempt will have no outcome, because its worker exited or was not sent Login. */
  giveUp(): void {
    const serial = this.#pendingSerial;
    this.#pendingSerial = undefined;
    if (serial === undefined) return;
    this.#ledger
      .recordNoOutcome?.(serial)
      .catch((error: unknown) =>
        this.#log(`the end of the login could not be recorded: ${messageOf(error)}`),
      );
  }

  #refusalAfter(last: 'rejected' | 'unfinished'): Refusal {
    const pin = this.#pin.reference;
    return {
      by: 'login',
      problem:
        last === 'rejected'
          ? this.#pinProblem(`the token rejected the PIN of ${pin}`, ': correct it')
          : this.#pinProblem(
              'a login attempt has an unknown outcome',
              `: check that the PIN of ${pin} is correct`,
            ),
    };
  }

  /** Runs in the background, which is safe because the attempt counts as a used PIN retry until it is stored. */
  recordOutcome(serial: string, outcome: LoginOutcome): void {
    this.#pendingSerial = undefined;
    if (outcome === 'accepted') this.#isJustAccepted = false;
    this.#ledger
      .recordOutcome(serial, this.#pin.reference, outcome)
      .catch((error: unknown) =>
        this.#log(`the outcome of the login could not be recorded: ${messageOf(error)}`),
      );
  }

  rejectedPinProblem(code: string): TokenProblem {
    return this.#pinProblem(`the token rejected the PIN of ${this.#pin.reference} (${code})`, ': correct it');
  }

  unusablePinProblem(why: string): TokenProblem {
    return this.#pinProblem(why, '; correct it');
  }

  /** Completes the result of a login check that has no remedy of its own. */
  withheldProblem(reason: string | TokenProblem): TokenProblem {
    if (typeof reason !== 'string') return reason;
    return { ...this.#untilUnblocked(reason, '', 'the cause is corrected'), text: reason };
  }

  /**
   * Stores a finding in the background, if `serial` is known, so that it blocks later workers and survives a restart.
   * Returns the problem for operators, and passes `correct` a new one if the write fails.
   */
  recordFinding(
    serial: string | undefined,
    finding: string,
    correct: (problem: TokenProblem) => void,
  ): TokenProblem {
    if (serial !== undefined) {
      this.#ledger.recordFinding(serial, finding).catch((error: unknown) => {
        this.#log(`the finding could not be recorded: ${messageOf(error)}`);
        correct(this.#findingProblem(`${finding} (not durable: a restart of the broker would forget it)`));
      });
    }
    return this.#findingProblem(finding);
  }

  /** Clears the ledger records behind a block, for `tokens unblock`. */
  async clear(serial: string, blockedBy: BlockedBy): Promise<void> {
    // No login was attempted, so there is nothing to clear. The next worker checks the requirement again.
    if (blockedBy === 'requirement') return;
    await this.#ledger.clear(serial);
    // Clear a finding only if it was the cause that the operator saw.
    if (blockedBy === 'finding') await this.#ledger.clearFinding(serial);
  }

  #findingProblem(finding: string): TokenProblem {
    return this.#untilUnblocked(finding, '; find out why', 'you have found and corrected the cause');
  }
}
