/** Implements `--encoding`, which selects the output format of short binary results. */

import type { Command } from 'commander';
import type { CliContext } from '../shared/context.ts';
import { rejectUnusedOptions } from '../shared/unused-options.ts';

const ENCODINGS = ['binary', 'base64', 'base64url', 'hex'] as const;

type Encoding = (typeof ENCODINGS)[number];

export const ENCODING = {
  '--encoding <name>': {
    help: 'output encoding; default: binary, or base64 on a terminal',
    choices: ENCODINGS,
  },
} as const;

export function rejectUnusedEncoding(
  command: Command,
  flags: { readonly json?: boolean; readonly out?: string },
): void {
  if (flags.json !== true || flags.out !== undefined) return;
  rejectUnusedOptions(command, ['encoding'], '--json always encodes bytes as base64');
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
