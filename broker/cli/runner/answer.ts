/** Lets each mode of a command, such as a check of a log or of a bundle, show and judge its own result. */

import type { Omission } from '../../evidence/shared/omissions.ts';

export interface Answer {
  readonly json: unknown;
  readonly text: () => string;
  readonly omissions?: readonly Omission[];
  /** Runs once the answer is printed. @throws CliError if the exit code is not 0 */
  readonly verdict?: () => void;
}

/** Completes the declaration of a command whose `run` returns an `Answer`. */
export const ANSWER = {
  json: (answer: Answer): unknown => answer.json,
  text: (answer: Answer): string => answer.text(),
  omissions: (answer: Answer): readonly Omission[] => answer.omissions ?? [],
  verdict: (answer: Answer): void => answer.verdict?.(),
};
