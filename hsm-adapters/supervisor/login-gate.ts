/** Decides whether a token may be logged into, and records every attempt before it is made. */

import { lastmile } from '../../broker/common/command-hint.ts';
import type { Device, TokenConfig, TokenInfo } from '../adapter.ts';
import { deviceText, unmetBy } from '../firmware.ts';
import type { LoginLedger } from './ledger.ts';
import type { PinSource } from './pin-source.ts';

/** What keeps a token out until `unblock`: a login, a finding, or that it is not what lastmile.yaml requires. */
export type BlockedBy = 'login' | 'finding' | 'requirement';

/** Why Login must not be sent, as advice to operators. By `others`: not yet, and the gate is to be asked again. */
interface Refusal {
  readonly by: BlockedBy | 'others';
  readonly advice: string;
}

/**
 * Whether C_Login may be called on one token, and what is on record of it. Owned by the token's supervisor, which
 * asks before each login; what it owns itself is the token's part of the ledger.
 *
 *   - a token of another serial than its label has stood for is not logged into until an operator accepts it: whoever
 *     can put a token there is not to be told the PIN
 *   - nor is a token that was drained, or has just been accepted, and now has another firmware or mode
 *   - an attempt is in the ledger, durable, before Login is sent
 *   - a rejected PIN, or an attempt whose outcome nobody knows, is never tried again without `unblock`; the one
 *     exception is a token whose flags are known to tell a wrong PIN and do not
 *   - a token with a finding is not logged into, nor one that does not say of itself what lastmile.yaml requires
 *
 * A crash of the broker between the record and the outcome leaves an attempt unfinished, and so spent.
 */
export class LoginGate {
  readonly #name: string;
  readonly #configured: Pick<TokenConfig, 'serial' | 'label' | 'require'>;
  readonly #ledger: LoginLedger;
  readonly #pin: PinSource;
  readonly #arePinFlagsReliable: boolean;
  readonly #log: (line: string) => void;
  /** As the ledger has it, which nobody else writes. */
  #known: string | undefined;
  #devices: readonly Device[];
  /** An operator has accepted a device, and no login has followed yet. */
  #isJustAccepted = false;
  /** The serial of an attempt that has no outcome yet. */
  #attempted: string | undefined;

  constructor(
    config: Pick<TokenConfig, 'name' | 'serial' | 'label' | 'require'>,
    ledger: LoginLedger,
    pin: PinSource,
    arePinFlagsReliable: boolean,
    log: (line: string) => void,
  ) {
    this.#name = config.name;
    this.#configured = config;
    this.#ledger = ledger;
    this.#pin = pin;
    this.#arePinFlagsReliable = arePinFlagsReliable;
    this.#log = log;
    const { name, serial, label } = config;
    this.#known = label === undefined ? serial : ledger.knownSerial(name, label);
    this.#devices = ledger.devices(name);
  }

  /** What an operator does about a token that is not logged into, after what the sentence before it says. */
  get #thenUnblock(): string {
    return `then ${lastmile`tokens unblock ${this.#name} --reason '…'`}`;
  }

  /** The serial that an operator means; undefined: none was ever logged into, as far as can be told. */
  get knownSerial(): string | undefined {
    return this.#known;
  }

  get devices(): readonly Device[] {
    return this.#devices;
  }

  /** An operator's word for exactly this device. Durable when it returns. Throws otherwise: then nobody logs in. */
  accept(device: Device): void {
    this.#rememberDevice(device);
    this.#remember(device.serial);
    this.#isJustAccepted = true;
  }

  #rememberDevice({ serial, firmware, mode }: Device): void {
    const device = { serial, firmware, mode };
    if (this.#devices.some((known) => deviceText(known) === deviceText(device))) return;
    this.#ledger.rememberDevice(this.#name, device);
    this.#devices = this.#ledger.devices(this.#name);
  }

  /** From now on this is the token that the label stands for. Durable when it returns. Throws otherwise: then nobody logs in. */
  #remember(serial: string): void {
    const { label } = this.#configured;
    if (label !== undefined) this.#ledger.rememberSerial(this.#name, label, serial);
    this.#known = serial;
  }

  /**
   * What operators are told of a device that needs their word; undefined: it needs none. The firmware of a token in service may
   * change, within `require`: providers update theirs without asking, and all tokens would stop on the same day.
   */
  adviceForStranger(found: Device, isDrained: boolean): string | undefined {
    const { serial } = found;
    const known = this.#known ?? serial;
    const readmit = lastmile`tokens readmit ${this.#name} --accept ${deviceText(found)} --reason '…'`;
    if (known === serial) {
      const was = this.#devices.find((device) => device.serial === serial && device.firmware !== '');
      const isChanged = was !== undefined && deviceText(was) !== deviceText(found);
      if (!isChanged || !(isDrained || this.#isJustAccepted)) return undefined;
      return `it had firmware ${was.firmware} and mode ${was.mode}, and now has firmware ${found.firmware} and mode ${found.mode}: it was not logged into; if you have changed that, ${readmit}; if not, find out who has`;
    }
    const pair = `${this.#name}=${serial}`;
    return `the label ${JSON.stringify(this.#configured.label)} stood for the token with serial ${known}, and now another has it, with serial ${serial}: it was not logged into; if it is the one that you have put there, ${readmit} brings it and its keys back (${lastmile`tokens accept ${pair} --reason '…'`} only logs in); if not, find out who has`;
  }

  /**
   * Undefined: Login may be sent, for an attempt is on record, durable. Otherwise why not. Proven by
   * token-supervisor.test.ts, "one wrong PIN is one Login".
   *
   * @param isFresh `info` was read just now
   * @throws when the record cannot be made durable: then nobody logs in
   */
  async admit(info: TokenInfo, isFresh: boolean): Promise<Refusal | undefined> {
    const unmet = unmetBy(info, this.#configured.require ?? {});
    if (unmet.length > 0)
      return {
        by: 'requirement',
        advice: `${unmet.join('; ')}: it was not logged into; put it right, ${this.#thenUnblock}`,
      };
    const finding = await this.#ledger.finding(info.serial);
    if (finding !== undefined) return { by: 'finding', advice: this.#adviceFor(finding) };
    if (info.pinLocked)
      return {
        by: 'login',
        advice: `the token says that its PIN is locked: have it reset, ${this.#thenUnblock}`,
      };
    const isCounted = info.pinCountLow || info.pinFinalTry;
    const isUncounted = this.#arePinFlagsReliable && !isCounted;
    const last = await this.#ledger.lookup(info.serial, this.#pin.reference);
    if (last === 'rejected' || (last === 'unfinished' && !isUncounted)) return this.#refusalAfter(last);
    if (this.#known === undefined) this.#remember(info.serial);
    this.#rememberDevice(info);
    // Somebody else may have begun one since: the record itself says whether this is an attempt.
    const attempt = await this.#ledger.recordAttempt(info.serial, this.#pin.reference, isUncounted, {
      isCounted,
      isFresh,
    });
    if (typeof attempt === 'string') return this.#refusalAfter(attempt);
    if (typeof attempt === 'object')
      return attempt.isPassing
        ? { by: 'others', advice: attempt.why }
        : { by: 'login', advice: `${attempt.why}, ${this.#thenUnblock}` };
    this.#attempted = info.serial;
    return undefined;
  }

  /** The worker that was admitted last has ended, or is sent no Login. */
  giveUp(): void {
    const serial = this.#attempted;
    this.#attempted = undefined;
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
      advice:
        last === 'rejected'
          ? `the token rejected the PIN of ${pin}: correct it, ${this.#thenUnblock}`
          : `a login was begun and its outcome is not known: make sure that the PIN of ${pin} is right, ${this.#thenUnblock}`,
    };
  }

  /** Nobody waits for it: until it is on record the attempt counts as spent, which is safe, and so it does if it never is. */
  recordOutcome(serial: string, outcome: 'accepted' | 'rejected'): void {
    this.#attempted = undefined;
    if (outcome === 'accepted') this.#isJustAccepted = false;
    this.#ledger
      .recordOutcome(serial, this.#pin.reference, outcome)
      .catch((error: unknown) =>
        this.#log(`the outcome of the login could not be recorded: ${messageOf(error)}`),
      );
  }

  /** What operators are told of an attempt that the token has just rejected. */
  adviceForRejected(code: string): string {
    return `the token rejected the PIN of ${this.#pin.reference} (${code}): correct it, ${this.#thenUnblock}`;
  }

  /** What operators are told of a worker that ends for what is wrong with its PIN. */
  adviceForUnusable(why: string): string {
    return `${why}; correct it, ${this.#thenUnblock}`;
  }

  /**
   * What was found counts for the next worker, and for the next broker; `serial` undefined: the token was never reached, so
   * there is nothing to record it under. The token is out of service before that is durable.
   *
   * @param correct hears another advice when it cannot be made durable
   * @returns the advice
   */
  recordFinding(serial: string | undefined, finding: string, correct: (advice: string) => void): string {
    if (serial !== undefined) {
      this.#ledger.recordFinding(serial, finding).catch((error: unknown) => {
        this.#log(`the finding could not be recorded: ${messageOf(error)}`);
        correct(this.#adviceFor(`${finding} (not durable: a restart of the broker would forget it)`));
      });
    }
    return this.#adviceFor(finding);
  }

  /** An operator's `unblock` of what kept the token out. */
  async clear(serial: string, blockedBy: BlockedBy): Promise<void> {
    // Of one that was not logged into nothing is to be forgotten: it is looked at again.
    if (blockedBy === 'requirement') return;
    await this.#ledger.clear(serial);
    // A finding behind a blocked login was not what the operator was shown.
    if (blockedBy === 'finding') await this.#ledger.clearFinding(serial);
  }

  #adviceFor(finding: string): string {
    return `${finding}; find out why, ${this.#thenUnblock}`;
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
