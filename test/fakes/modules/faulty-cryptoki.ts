import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  closeSync,
  mkdtempSync,
  openSync,
  readSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { ckr } from '../../../hsm-adapters/pkcs11/cryptoki/ckr.ts';

/** The PKCS#11 2.40 functions that Lastmile calls, by index in CK_FUNCTION_LIST. */
const NUMBERS = {
  C_Initialize: 0,
  C_Finalize: 1,
  C_GetSlotList: 4,
  C_GetTokenInfo: 6,
  C_GetMechanismList: 7,
  C_SetPIN: 11,
  C_OpenSession: 12,
  C_CloseSession: 13,
  C_GetSessionInfo: 15,
  C_Login: 18,
  C_DestroyObject: 22,
  C_GetAttributeValue: 24,
  C_FindObjectsInit: 26,
  C_FindObjects: 27,
  C_FindObjectsFinal: 28,
  C_EncryptInit: 29,
  C_Encrypt: 30,
  C_DecryptInit: 33,
  C_Decrypt: 34,
  C_SignInit: 42,
  C_Sign: 43,
  C_GenerateKey: 58,
  C_WrapKey: 60,
  C_GenerateRandom: 64,
} as const;
export type Call = keyof typeof NUMBERS;

const FUNCTIONS = 68;
const RULE_WORDS = 13;
const WORD_BYTES = 4;
/** Fields of `struct rule`, in words. */
const FIELDS = {
  code: 0,
  times: 1,
  after: 2,
  delayMs: 3,
  corrupt: 4,
  calls: 5,
  fired: 6,
  inFlight: 7,
  spared: 8,
  busyUs: 9,
  stallMs: 10,
  oneIn: 11,
  mechanism: 12,
} as const;
/** The fields of `struct control` that follow the rules. */
const TOTALS = {
  sessionLimit: 0,
  sessions: 1,
  finalizedInFlight: 2,
  inFlight: 3,
  capacity: 4,
  firmware: 5,
  lockAfter: 6,
  wrongPins: 7,
  seed: 8,
  connection: 9,
  loggedOut: 10,
  absentCode: 11,
  hits: 12,
  lostLabel: 13,
} as const;
const LABEL_BYTES = 64;
const LABEL_AT = (FUNCTIONS * RULE_WORDS + TOTALS.lostLabel) * WORD_BYTES;
const MECHANISMS = { CKM_SHA256_HMAC: 0x251, CKM_ECDSA: 0x1041 } as const;
/** `times` comes first, so that no call meets half a fault. */
const FAULT_FIELDS = [
  'times',
  'corrupt',
  'code',
  'delayMs',
  'stallMs',
  'spared',
  'oneIn',
  'mechanism',
] as const;
const CRASH = 0xffffffff;
const LOOK_MS = 2;

export const ALWAYS = 0xffffffff;
export const ALL_CALLS = Object.keys(NUMBERS) as Call[];

/**
 * A fault-injecting PKCS#11 shim around a real module. See faulty-cryptoki.c. Each token has its own shim, whose faults
 * apply to any worker user and survive worker restarts.
 */
export class FaultyCryptoki {
  readonly #directory: string;
  readonly #control: number;
  readonly #target: string;

  /** @throws when there is no C compiler */
  constructor(target: string) {
    this.#target = target;
    this.#directory = mkdtempSync(join(tmpdir(), 'lastmile-faulty-'));
    // Workers drop to users of their own.
    chmodSync(this.#directory, 0o755);
    const source = fileURLToPath(new URL('faulty-cryptoki.c', import.meta.url));
    execFileSync('gcc', [
      '-shared',
      '-fPIC',
      '-O1',
      '-Wall',
      '-Werror',
      '-o',
      this.module,
      source,
      '-ldl',
      '-lpthread',
    ]);
    const file = join(this.#directory, 'control');
    writeFileSync(file, Buffer.alloc(LABEL_AT + LABEL_BYTES));
    chmodSync(file, 0o666);
    this.#control = openSync(file, 'r+');
  }

  get module(): string {
    return join(this.#directory, 'faulty.so');
  }

  get environment(): Readonly<Record<string, string>> {
    return { FAULTY_TARGET: this.#target, FAULTY_CONTROL: join(this.#directory, 'control') };
  }

  /** Fails the next `times` calls with `code`, either before or after the real module runs them. */
  fail(call: Call, code: string, times: number = 1, when: 'before' | 'after' = 'before'): void {
    this.#set(call, 'times', 0);
    this.#set(call, 'code', numberOf(code));
    this.#set(call, 'after', when === 'after' ? 1 : 0);
    this.#set(call, 'times', times);
  }

  /** The process dies in the `nth` call from now. */
  crash(call: Call, nth: number = 1): void {
    this.#set(call, 'spared', nth - 1);
    this.#set(call, 'code', CRASH);
    this.#set(call, 'times', 1);
  }

  /** Adds a delay to every later call. Calls that are already sleeping are unaffected. */
  delay(call: Call, ms: number): void {
    this.#set(call, 'delayMs', ms);
  }

  /** Holds back the answers of the next `times` calls. With `code`, those calls then fail. */
  stall(call: Call, ms: number, times: number = 1, code?: string): void {
    this.#set(call, 'times', 0);
    this.#set(call, 'stallMs', ms);
    this.#set(call, 'code', code === undefined ? 0 : numberOf(code));
    this.#set(call, 'after', 1);
    this.#set(call, 'times', times);
  }

  /** Limits the call's failures, stalls and corruptions to one call in `calls`, which `seed` selects. */
  limitToOneIn(call: Call, calls: number, seed: number): void {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.seed, seed);
    this.#set(call, 'oneIn', calls);
  }

  /** Limits the call's failures, stalls and corruptions to one mechanism. */
  limitToMechanism(call: Call, mechanism: keyof typeof MECHANISMS): void {
    this.#set(call, 'mechanism', MECHANISMS[mechanism]);
  }

  /** Invalidates the open sessions, and keeps the login. */
  endSessions(): void {
    const word = FUNCTIONS * RULE_WORDS + TOTALS.connection;
    this.#write(word, this.#read(word) + 1);
  }

  /** Keys are unusable and invisible until the next C_Login. */
  logOut(): void {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.loggedOut, 1);
  }

  /** Until `heal`, no slot is listed and the token's calls fail with `code`. The sessions and the login end. */
  unplug(code: string): void {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.absentCode, numberOf(code));
    this.endSessions();
    this.logOut();
  }

  /** Ends `unplug`, and leaves the other faults. */
  plugIn(): void {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.absentCode, 0);
  }

  /** Until `heal`, hides the objects whose label contains `label`. */
  loseKey(label: string): void {
    const bytes = Buffer.alloc(LABEL_BYTES);
    bytes.write(label, 0, LABEL_BYTES - 1);
    writeSync(this.#control, bytes, 0, LABEL_BYTES, LABEL_AT);
  }

  /** The number of faults that operations with a key have met. EdDSA, which signs checkpoints, does not count. */
  get hits(): number {
    return this.#read(FUNCTIONS * RULE_WORDS + TOTALS.hits);
  }

  /** Flips one bit in each of `times` results, after `spared` correct ones. */
  corrupt(call: Call, times: number = 1, spared: number = 0): void {
    this.#set(call, 'spared', spared);
    this.#set(call, 'corrupt', times);
  }

  /** Sessions beyond this limit fail with CKR_SESSION_COUNT. 0 means no limit. */
  set sessionLimit(sessions: number) {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.sessionLimit, sessions);
  }

  /** Limits how many delayed calls run concurrently. The others queue in the module. 0 means no limit. */
  set capacity(calls: number) {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.capacity, calls);
  }

  /** Sets the firmware version that the token reports. */
  flash(major: number, minor: number): void {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.firmware, major + 256 * minor);
  }

  /** After this many wrong PINs in total, every PIN gets CKR_PIN_LOCKED. 0 disables the lockout. */
  set lockAfter(wrongPins: number) {
    this.#write(FUNCTIONS * RULE_WORDS + TOTALS.lockAfter, wrongPins);
  }

  /** The lockout counter. A correct PIN does not reset it. */
  get wrongPins(): number {
    return this.#read(FUNCTIONS * RULE_WORDS + TOTALS.wrongPins);
  }

  /** The number of open sessions, as the module counts them. */
  get sessions(): number {
    return this.#read(FUNCTIONS * RULE_WORDS + TOTALS.sessions);
  }

  /** How often C_Finalize was called while another call ran. */
  get finalizedInFlight(): number {
    return this.#read(FUNCTIONS * RULE_WORDS + TOTALS.finalizedInFlight);
  }

  calls(call: Call): number {
    return this.#get(call, 'calls');
  }

  /** The number of injected faults that have fired. A stall, or a failure `after` the call, counts once the real call has returned. */
  fired(call: Call): number {
    return this.#get(call, 'fired');
  }

  inFlight(call: Call): number {
    return this.#get(call, 'inFlight');
  }

  /** The total microseconds that all threads have spent in this call. Wraps at 2^32. */
  busyMicros(call: Call): number {
    return this.#get(call, 'busyUs');
  }

  /** Resolves after `times` more calls. */
  async called(call: Call, times: number): Promise<void> {
    const before = this.calls(call);
    await this.shows(() => this.calls(call) >= before + times);
  }

  /** Polls until `condition` is true, because the module's shared-memory counters emit no events. */
  async shows(condition: () => boolean): Promise<void> {
    while (!condition()) await setTimeout(LOOK_MS);
  }

  /** Clears the injected faults, but keeps the counters. */
  heal(): void {
    for (const call of ALL_CALLS) {
      for (const field of FAULT_FIELDS) this.#set(call, field, 0);
    }
    this.plugIn();
    this.loseKey('');
    this.sessionLimit = 0;
    this.capacity = 0;
  }

  remove(): void {
    closeSync(this.#control);
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #set(call: Call, field: keyof typeof FIELDS, value: number): void {
    this.#write(NUMBERS[call] * RULE_WORDS + FIELDS[field], value);
  }

  #get(call: Call, field: keyof typeof FIELDS): number {
    return this.#read(NUMBERS[call] * RULE_WORDS + FIELDS[field]);
  }

  #write(word: number, value: number): void {
    writeSync(
      this.#control,
      Uint8Array.from(Buffer.from(Uint32Array.of(value).buffer)),
      0,
      WORD_BYTES,
      word * WORD_BYTES,
    );
  }

  #read(word: number): number {
    const bytes = new Uint32Array(1);
    readSync(this.#control, new Uint8Array(bytes.buffer), 0, WORD_BYTES, word * WORD_BYTES);
    return bytes[0]!;
  }
}

function numberOf(code: string): number {
  return code.startsWith('0x') ? Number(code) : ckr(code);
}
