/** Defines the options of `keys destroy` that accept a loss, and formats the command for advice. */

import { type CommandLine, lastmileLine, withOptions } from '../../base/command-hint.ts';

/** The losses that a requester accepts. */
export interface AcceptedLoss {
  readonly abandoned: number;
  /** The former members whose uncounted ciphertexts may be lost too. */
  readonly without?: readonly string[];
  /** Accepts every gap that the count and the search for reads have now. */
  readonly despiteGaps?: boolean;
  /** Accepts the reads so far. */
  readonly acceptReads?: boolean;
  /** Concerns only the waiting period. */
  readonly despiteReads?: boolean;
}

export function destroyCommand(id: string, accepted: AcceptedLoss): string {
  return `\`${destroyLine(id, accepted)}\``;
}

export function destroyLine(id: string, accepted: AcceptedLoss): CommandLine {
  return withOptions(lastmileLine`keys destroy ${id} --reason '…'`, {
    without: accepted.without,
    abandon: accepted.abandoned > 0 ? accepted.abandoned : undefined,
    'despite-gaps': accepted.despiteGaps,
    'despite-reads': accepted.despiteReads,
    'accept-reads': accepted.acceptReads,
  });
}
