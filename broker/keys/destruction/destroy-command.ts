/** Defines the options of `keys destroy` that accept a loss, and formats the command for advice. */

import { type CommandLine, lastmileLine, shellWord } from '../../common/command-hint.ts';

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
  const options = (accepted.without ?? []).map((origin) => `--without ${shellWord(origin)}`);
  if (accepted.abandoned > 0) options.push(`--abandon ${accepted.abandoned}`);
  if (accepted.despiteGaps) options.push('--despite-gaps');
  if (accepted.despiteReads) options.push('--despite-reads');
  if (accepted.acceptReads) options.push('--accept-reads');
  const line = lastmileLine`keys destroy ${id} --reason '…'`;
  // The reason stays last, where it is easiest to fill in.
  return line.replace(' --reason', (reason) => ` ${options.join(' ')}`.trimEnd() + reason) as CommandLine;
}
