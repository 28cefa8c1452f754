/** Implements `--encoding`, which selects the output format of short binary results. */

import { Option } from 'commander';
import type { CliContext } from '../shared/context.ts';

export type Encoding = 'binary' | 'base64' | 'base64url' | 'hex';

export function encodingOption(): Option {
  return new Option('--encoding <name>', 'output encoding; default: binary, or base64 on a terminal').choices(
    ['binary', 'base64', 'base64url', 'hex'],
  );
}

/** Encodes a result for output. A terminal receives raw bytes only with an explicit `--encoding binary`. */
export function encodeResult(
  context: CliContext,
  bytes: Uint8Array,
  encoding: Encoding | undefined,
  out: string | undefined,
): Uint8Array {
  const toTerminal = (out === undefined || out === '-') && context.stdout.isTTY === true;
  const chosen = encoding ?? (toTerminal ? 'base64' : 'binary');
  return chosen === 'binary' ? bytes : Buffer.from(`${Buffer.from(bytes).toString(chosen)}\n`);
}
