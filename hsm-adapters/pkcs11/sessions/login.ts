/** Reads the PIN and calls C_Login, with no PIN retries. */

import fs from 'node:fs';
import { decodeKeepingLineEnds, InputFileError } from '../../../broker/base/decode.ts';
import type { PinInput } from '../../protocol/worker-frames.ts';
import { ckr, ckrName } from '../cryptoki/ckr.ts';
import { ckrText } from '../cryptoki/ckr-text.ts';
import { CKU } from '../cryptoki/constants.ts';
import { CkrError, type Cryptoki, type SessionHandle } from '../cryptoki/cryptoki.ts';

const MAX_PIN_BYTES = 1024;

/** The PIN is unreadable or unusable. The message never contains any part of it. */
export class PinError extends Error {
  override readonly name = 'PinError';
}

/**
 * A single-use PIN, read before the worker drops privileges and zeroed when C_Login returns. Its strings
 * and the module's copy cannot be zeroed, but no other process has the PIN and core dumps are disabled.
 */
export class Pin {
  readonly #bytes: Buffer;
  #spent = false;

  private constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Reads the PIN from a file or descriptor. Strips a byte-order mark and trailing line endings. */
  static read(source: PinInput, warn: (line: string) => void = warnOnStderr): Pin {
    const descriptor = 'file' in source ? openFile(source.file, source.mayBeSecret) : source.descriptor;
    const buffer = Buffer.allocUnsafeSlow(MAX_PIN_BYTES + 1);
    let length = 0;
    try {
      for (;;) {
        const read = fs.readSync(descriptor, buffer, length, buffer.length - length, null);
        if (read === 0) break;
        length += read;
        if (length === buffer.length) throw new PinError(`the PIN has more than ${MAX_PIN_BYTES} bytes`);
      }
      const pin = decodePin(buffer.subarray(0, length));
      if (hasStraySpace(pin)) warn(straySpaceWarning(source));
      return new Pin(pin);
    } catch (error) {
      if (error instanceof PinError) throw error;
      if (error instanceof InputFileError) throw new PinError(error.message);
      throw new PinError(`the PIN cannot be read: ${errorCode(error)}`, { cause: error });
    } finally {
      buffer.fill(0);
      fs.closeSync(descriptor);
    }
  }

  /** Passes the PIN to `use` and then zeroes it, even if `use` throws. A second call throws. */
  use<T>(use: (pin: string) => T): T {
    if (this.#spent) throw new PinError('the PIN was used already');
    this.#spent = true;
    try {
      return use(this.#bytes.toString('utf8'));
    } finally {
      this.#bytes.fill(0);
    }
  }

  /** Returns a copy that allows one more use. */
  copy(): Pin {
    return new Pin(Buffer.from(new Uint8Array(this.#bytes).buffer));
  }

  equals(other: Pin): boolean {
    return this.#bytes.equals(other.#bytes);
  }

  forget(): void {
    this.#spent = true;
    this.#bytes.fill(0);
  }
}

/**
 * Returns the PIN in UTF-8, keeping spaces and inner line breaks. To store a PIN that ends in LF, append a CR. Invalid
 * text is refused here, so that it does not use up one of the token's PIN retries.
 */
function decodePin(content: Buffer): Buffer {
  const text = decodeKeepingLineEnds(content, 'the PIN');
  const pin = text.replace(text.endsWith('\n') ? /[\r\n]+$/ : /\r+$/, '');
  if (pin === '') throw new PinError('the PIN is empty');
  return Buffer.from(new TextEncoder().encode(pin).buffer);
}

/** Such a PIN may be right, so it is not refused. */
function hasStraySpace(pin: Buffer): boolean {
  if (pin.includes(0x0a)) return true;
  return [pin.at(0), pin.at(-1)].some((byte) => byte === 0x20 || byte === 0x09);
}

function straySpaceWarning(source: PinInput): string {
  const origin = 'file' in source ? `the PIN file \`${source.file}\`` : 'the supplied PIN';
  return `${origin} has several lines or outer spaces, which count as part of the PIN: remove them unless they belong to it, because a wrong PIN costs a login attempt`;
}

function warnOnStderr(line: string): void {
  process.stderr.write(`warning: ${line}\n`);
}

function openFile(path: string, mayBeSecret = false): number {
  try {
    return fs.openSync(path, fs.constants.O_RDONLY | fs.constants.O_NOCTTY);
  } catch (cause) {
    // The cause has the path too.
    if (mayBeSecret) {
      throw new PinError(
        `the PIN file cannot be opened: ${errorCode(cause)}; its name is not shown, because it may be the PIN`,
      );
    }
    throw new PinError(`the PIN file \`${path}\` cannot be opened: ${errorCode(cause)}`, { cause });
  }
}

function errorCode(error: unknown): string {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return typeof code === 'string' ? code : 'unknown error';
}

export interface LoginResult {
  /** `deferred`: the device could not take a login, so no PIN retry was used. After `error`, one may have been. */
  readonly outcome: 'accepted' | 'rejected' | 'deferred' | 'error';
  readonly ckr?: string;
  readonly why?: string;
}

const REJECTED: ReadonlySet<number> = new Set(
  [
    'CKR_PIN_INCORRECT',
    'CKR_PIN_INVALID',
    'CKR_PIN_LEN_RANGE',
    'CKR_PIN_EXPIRED',
    'CKR_PIN_LOCKED',
    'CKR_USER_PIN_NOT_INITIALIZED',
    'CKR_NEW_PIN_MODE',
    'CKR_NEXT_OTP',
  ].map(ckr),
);
/** The device is busy or absent. Generic codes are not listed, because some modules return them for a wrong PIN. */
const UNAVAILABLE: ReadonlySet<number> = new Set(
  [
    'CKR_SESSION_COUNT',
    'CKR_SESSION_CLOSED',
    'CKR_SESSION_HANDLE_INVALID',
    'CKR_HOST_MEMORY',
    'CKR_DEVICE_MEMORY',
    'CKR_TOKEN_RESOURCE_EXCEEDED',
    'CKR_DEVICE_REMOVED',
    'CKR_TOKEN_NOT_PRESENT',
  ].map(ckr),
);
const USER_ALREADY_LOGGED_IN = ckr('CKR_USER_ALREADY_LOGGED_IN');

/**
 * Never retries: tokens lock after a few wrong PINs, and every worker would repeat the retry.
 * `supervisor/pin-retry-gate.ts` covers other workers and restarts. Tested in test/integration/pkcs11/worker.test.ts.
 */
export function login(
  cryptoki: Cryptoki,
  session: SessionHandle,
  pin: Pin,
  userType: number = CKU.USER,
): LoginResult {
  try {
    pin.use((text) => cryptoki.login(session, userType, text));
    return { outcome: 'accepted' };
  } catch (error) {
    if (!(error instanceof CkrError)) throw error;
    // Login state is process-wide, so an earlier login in this process succeeded.
    if (error.ckr === USER_ALREADY_LOGGED_IN) return { outcome: 'accepted' };
    const cause = { ckr: ckrName(error.ckr), why: ckrText(error.ckr) };
    if (REJECTED.has(error.ckr)) return { outcome: 'rejected', ...cause };
    if (UNAVAILABLE.has(error.ckr)) return { outcome: 'deferred', ...cause };
    return { outcome: 'error', ...cause };
  }
}
