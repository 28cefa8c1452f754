/** Defines `lastmile whoami`, which is the same as `identity show`. */

import type { Command } from 'commander';
import type { CliContext } from '../shared/context.ts';
import { defineShow } from './identity/identity.ts';

export function addWhoami(program: Command, context: CliContext): void {
  defineShow(program, context, 'whoami', 'whoami');
}
