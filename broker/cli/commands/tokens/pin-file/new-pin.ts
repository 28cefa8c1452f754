/** Reads the operator's new PIN, and compares it with a PIN file. No message quotes any part of a PIN. */

import { decodeText, InputFileError } from '../../../../base/decode.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { inputName } from '../../../../common/text/input-name.ts';
import { readInput } from '../../../input/files.ts';
import type { CliContext } from '../../../shared/context.ts';

/** The most that a token worker reads. */
export const MAX_PIN_BYTES = 1024;

/**
 * Returns the PIN without a byte-order mark or line ending. Refuses what an editor or shell adds unseen, because the
 * token would get another PIN than the one that the operator knows. @throws CliError, InputFileError
 */
export async function readNewPin(context: CliContext, file: string): Promise<string> {
  const name = inputName(file);
  const pin = pinIn(await readInput(context, file, MAX_PIN_BYTES), name);
  const flaw = flawOf(pin);
  if (flaw === undefined) return pin;
  throw new CliError(EXIT.usage, `the new PIN in ${name} ${flaw}, so nothing was changed`, {
    advice: 'put only the PIN in the file, on one line',
  });
}

/** True if a worker that reads `content` gets `pin`, which `readNewPin` returned. */
export function hasPin(content: Uint8Array, pin: string): boolean {
  try {
    return pinIn(content, 'the PIN file') === pin;
  } catch (error) {
    if (error instanceof InputFileError) return false;
    throw error;
  }
}

function pinIn(content: Uint8Array, name: string): string {
  return decodeText(content, name).replace(/\n+$/, '');
}

function flawOf(pin: string): string | undefined {
  if (pin === '') return 'is empty';
  if (pin.includes('\n')) return 'has several lines';
  if (/[\p{Cc}\p{Cf}]/u.test(pin)) return 'has an invisible character';
  if (pin !== pin.trim()) return 'starts or ends with a space';
  // UTF-16 text can grow in UTF-8.
  if (Buffer.byteLength(pin) > MAX_PIN_BYTES) return `has more than ${MAX_PIN_BYTES} bytes`;
  return undefined;
}
