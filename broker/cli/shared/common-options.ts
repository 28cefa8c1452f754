/** Defines the options that commands have with or without a connection. `serve` uses them without loading the SDK. */

import { Option } from 'commander';
import { defaultInstance } from '../../client/default-instance.ts';
import type { CliContext } from './context.ts';

export function instanceOption(context: CliContext): Option {
  return new Option('--instance <dir>', 'instance directory').default(
    defaultInstance(context.env, context.cwd),
  );
}

export function jsonOption(): Option {
  return new Option('--json', 'print JSON');
}

export const REASON = {
  '--reason <text>': { help: 'reason to record in the audit log', required: true },
} as const;

export const OUT = { '--out <file>': 'output file (default: standard output)' } as const;

export const PRIVATE_OUT = {
  '--out <file>': 'output file, readable only by its owner (default: standard output)',
} as const;
