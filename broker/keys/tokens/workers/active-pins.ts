/** Decides whether a token is sent `pin`, `next_pin` or neither. */

import { statSync } from 'node:fs';
import type { PinReference, TokenConfig, TokenProblem } from '../../../../hsm-adapters/adapter.ts';
import { isInCustody, sealId } from '../../../../hsm-adapters/supervisor/pin-custody.ts';
import { pinName } from '../../../../hsm-adapters/supervisor/pin-source.ts';
import type { AuditLog } from '../../../audit/entry/entry.ts';
import { lastmile, lastmileLine } from '../../../base/command-hint.ts';
import type { Remedy } from '../../../base/remedy.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { PinRow, PinStore } from '../../../state/tables/pin-rows.ts';
import type { KnownTokenRows } from '../../../state/tables/token-rows.ts';

/** An error that has this hint also carries `releaseSteps`. */
export const releaseHint = (serial: string): string =>
  `${lastmile`tokens release ${serial} --use next_pin --reason '…'`} (or ${lastmile`tokens release ${serial} --use pin --reason '…'`}) says which PIN the token has now`;

/** Each step costs a login attempt, so the operator must know which PIN the token has. */
export function releaseSteps(serial: string): Remedy {
  return [
    {
      command: lastmileLine`tokens release ${serial} --use next_pin --reason '…'`,
      when: 'the token has the PIN in `next_pin`',
    },
    {
      command: lastmileLine`tokens release ${serial} --use pin --reason '…'`,
      when: 'the token has the PIN in `pin`',
    },
  ];
}

export const AWAIT_PIN_CHANGE: Remedy = [
  { page: 'docs/guides/maintain-tokens.md#change-a-pin', note: 'let the broker finish the change' },
];

/** True if the token now has the row's next PIN. */
export const hasChanged = ({ step }: PinRow): boolean => step === 'changed' || step === 'done';

/**
 * Returns the PIN file's modification time or `stat` error code, but not its size, which reveals the PIN's length.
 * Skips credentials, because systemd rewrites them at every start. A sealed PIN is rewritten after every boot, so its
 * sealed file identifies it.
 */
export function writtenAt(pin: PinReference | undefined): string {
  if (pin?.kind !== 'file') return '';
  try {
    return isInCustody(pin) ? sealId(pin) : String(statSync(pin.path, { bigint: true }).mtimeNs);
  } catch (error) {
    return String((error as NodeJS.ErrnoException).code);
  }
}

export function nextPinRewriteProblem(
  { serial, next, written }: PinRow,
  { name, nextPin }: TokenConfig,
): TokenProblem | undefined {
  if (written === '' || pinName(nextPin) !== next || writtenAt(nextPin) === written) return undefined;
  const summary = `${next} was rewritten or removed while it was in use as \`next_pin\`, and no login is tried with it`;
  const note = "store the token's current PIN in the source for `pin`";
  return {
    summary,
    remedy: [{ setting: `tokens[${name}].pin`, note }, ...releaseSteps(serial)],
    text: `${summary}: ${note}, then run ${lastmile`tokens release ${serial} --use pin --reason '…'`}, after which it can be changed again; or ${lastmile`tokens release ${serial} --use next_pin --reason '…'`} if that file still holds the token's PIN`,
  };
}

interface PinsOptions {
  readonly store: PinStore;
  readonly known: Pick<KnownTokenRows, 'devices' | 'knownSerial'>;
  readonly audit: Pick<AuditLog, 'append'>;
}

/** Caches `PinStore`. A row takes effect once it is durable. Its audit entry, which `PinReplay` reads, follows. */
export class ActivePins {
  readonly #options: PinsOptions;
  readonly #rows = new Map<string, PinRow>();
  /** Serials whose row may not be audited yet. */
  readonly #unrecorded = new Set<string>();

  static async open(options: PinsOptions): Promise<ActivePins> {
    const pins = new ActivePins(options);
    await pins.load();
    return pins;
  }

  private constructor(options: PinsOptions) {
    this.#options = options;
  }

  /** Reloads the store. Every row is audited again, because a crash may have lost its entry. */
  async load(): Promise<void> {
    for (const row of await this.#options.store.all()) {
      this.#rows.set(row.serial, row);
      this.#unrecorded.add(row.serial);
    }
  }

  /** Returns the token's row. A replacement device inherits the PIN that its predecessor had last. */
  rowOf(config: TokenConfig, serial: string = this.#serialOf(config)): PinRow {
    const own = this.#rows.get(serial);
    if (own !== undefined) return own;
    const earlier = this.#options.known
      .devices(config.name)
      .flatMap((device) => this.#rows.get(device.serial) ?? []);
    const blank = { serial, number: 0, isHeld: false, step: 'none', old: '', next: '', written: '' } as const;
    const isInUse = earlier.some((row) => hasChanged(row) && row.next === pinName(config.pin));
    const last = isInUse
      ? undefined
      : earlier.find((row) => hasChanged(row) && row.old === pinName(config.pin));
    return last === undefined
      ? blank
      : { ...blank, step: 'done', old: last.old, next: last.next, written: last.written };
  }

  #serialOf({ name, label, serial }: TokenConfig): string {
    return (label === undefined ? serial : this.#options.known.knownSerial(name, label)) ?? '';
  }

  /** Returns `next_pin` after a change, as long as lastmile.yaml still names the old source as `pin`. */
  pinOf(config: TokenConfig): PinReference {
    const row = this.rowOf(config);
    const isNext = hasChanged(row) && row.old === pinName(config.pin) && row.next === pinName(config.nextPin);
    return isNext ? config.nextPin! : config.pin;
  }

  /** Returns why a worker must not log in now with `pin`, given in `pinName` form. */
  loginProblem(
    config: TokenConfig,
    pin = pinName(this.pinOf(config)),
    serial?: string,
  ): TokenProblem | undefined {
    const row = this.rowOf(config, serial);
    if (row.isHeld) {
      const summary = 'its logins are held while its PIN is changed elsewhere';
      return { summary, remedy: releaseSteps(row.serial), text: `${summary}; ${releaseHint(row.serial)}` };
    }
    if (row.step === 'changing') {
      const summary = 'its logins are held while its PIN is changed';
      return { summary, remedy: AWAIT_PIN_CHANGE, text: `${summary}; see ${lastmile`status`}` };
    }
    if (!hasChanged(row)) return undefined;
    if (row.old !== pin) return row.next === pin ? nextPinRewriteProblem(row, config) : undefined;
    const summary = `the PIN of ${row.old} was replaced by the one in ${row.next}, and is not sent any more`;
    const note = 'set `pin` to the new source in lastmile.yaml';
    const when = `${row.old} now holds the new PIN`;
    const command = lastmileLine`tokens release ${row.serial} --use pin --reason '…'`;
    return {
      summary,
      remedy: [
        { setting: `tokens[${config.name}].pin`, note },
        { command: lastmileLine`config reload` },
        { command, when },
      ],
      text: `${summary}: ${note}; or, if ${when}, run \`${command}\``,
    };
  }

  /** Stores and applies a change. Call `record` afterwards. @throws errors from the store; Failure CONFLICT */
  async put(before: PinRow, change: Partial<PinRow>): Promise<void> {
    const row = { ...before, ...change, number: before.number + 1 };
    if (!(await this.#options.store.put(row))) {
      throw new Failure(
        'CONFLICT',
        `the PIN plan of serial ${row.serial} was changed concurrently; see ${lastmile`status`}`,
        { because: 'changed-concurrently' },
      );
    }
    this.#rows.set(row.serial, row);
    this.#unrecorded.add(row.serial);
  }

  /** Audits the row, unless it is already audited. @throws AuditError */
  async record(serial: string): Promise<void> {
    const row = this.#rows.get(serial);
    if (row === undefined || !this.#unrecorded.has(serial)) return;
    const { number, isHeld: held, step, old, next, written } = row;
    const detail = { token: serial, number, held, step, old, next, written };
    await this.#options.audit.append({
      kind: 'token',
      subject: 'lastmile',
      operation: 'pin',
      decision: 'allow',
      performed: 'yes',
      detail,
    });
    if (this.#rows.get(serial) === row) this.#unrecorded.delete(serial);
  }
}
