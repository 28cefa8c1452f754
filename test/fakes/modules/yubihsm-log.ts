/** The log store of the mock YubiHSM 2, as Yubico's user guide describes it. Like recent firmware, it starts by logging no command. */

import { hash, randomBytes } from 'node:crypto';

interface Event {
  readonly command: number;
  readonly length?: number;
  readonly authKey: number;
  readonly target?: number;
  /** By default, success. */
  readonly result?: number;
}

const CAPACITY = 62;
const PERMANENT = 2;
/** Logging in, reading the log and freeing entries work even if the log is full. */
const ALWAYS_ALLOWED = [0x03, 0x04, 0x4d, 0x67];
const COMMANDS = [1, 3, 4, 5, 6, 7, 8, 9, 10, ...Array.from({ length: 0x38 }, (_, i) => 0x40 + i)];

export class YubiHsmLog {
  /** The ring, oldest first. A test may damage or free its entries. */
  entries: Buffer[] = [];
  /** The number of the latest entry. */
  number = 0;
  /** The level of the option `force-audit`. */
  forceAudit = 0;
  readonly #levels = new Map<number, number>();
  #digest: Buffer = Buffer.alloc(0);
  #tick = 0;

  constructor() {
    this.reset();
  }

  /** Resets only the log and the options, unlike a factory reset. */
  reset(): void {
    for (const command of COMMANDS) this.#levels.set(command, 0);
    this.forceAudit = 0;
    this.number = 1;
    this.#digest = randomBytes(16);
    this.entries = [Buffer.concat([Buffer.of(0, 1), Buffer.alloc(14, 0xff), this.#digest])];
    this.boot();
  }

  boot(): void {
    this.#tick = 0;
    this.#append({ command: 0, authKey: 0xffff, target: 0, result: 0 });
  }

  /** A command that is not logged takes no number. */
  record(event: Event): void {
    if (this.#levels.get(event.command)) this.#append(event);
  }

  /** True if the device must refuse the command, because it could not log it. */
  blocks(command: number): boolean {
    return this.#isFull && this.#levels.get(command) !== 0 && !ALWAYS_ALLOWED.includes(command);
  }

  /** Without `force-audit`, a new entry overwrites the oldest. */
  get #isFull(): boolean {
    return this.forceAudit !== 0 && this.entries.length === CAPACITY;
  }

  /** Returns false if the level is permanent. */
  setForceAudit(level: number): boolean {
    if (this.forceAudit === PERMANENT && level !== PERMANENT) return false;
    this.forceAudit = level;
    return true;
  }

  /** The response to GET LOG ENTRIES: no unlogged boots or logins, then the count and the entries. */
  read(): Buffer {
    return Buffer.concat([Buffer.of(0, 0, 0, 0, this.entries.length), ...this.entries]);
  }

  levels(): Buffer {
    return Buffer.from([...this.#levels].flat());
  }

  /** Takes pairs of command and level. Returns false if one would undo a permanent level. */
  setLevels(pairs: Buffer): boolean {
    for (let at = 0; at < pairs.length; at += 2) {
      if (this.#levels.get(pairs[at]!) === PERMANENT && pairs[at + 1] !== PERMANENT) return false;
      this.#levels.set(pairs[at]!, pairs[at + 1]!);
    }
    return true;
  }

  #append({ command, length = 0, authKey, target = 0xffff, result = command | 0x80 }: Event): void {
    if (this.#isFull) return;
    this.number = (this.number + 1) & 0xffff;
    const fields = Buffer.alloc(16);
    fields.writeUInt16BE(this.number, 0);
    fields.writeUInt8(command, 2);
    for (const [i, value] of [length, authKey, target, 0xffff].entries())
      fields.writeUInt16BE(value, 3 + 2 * i);
    fields.writeUInt8(result, 11);
    fields.writeUInt32BE(this.#tick++, 12);
    this.#digest = hash('sha256', Buffer.concat([fields, this.#digest]), 'buffer').subarray(0, 16);
    this.entries = [...this.entries, Buffer.concat([fields, this.#digest])].slice(-CAPACITY);
  }
}
