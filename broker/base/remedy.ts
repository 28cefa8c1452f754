/** Describes how to end an alarm, as steps that a person or a program can follow. */

import type { CommandLine } from './command-hint.ts';

interface StepBase {
  /**
   * A condition that only a person can judge, as a clause: `the device is permanently gone`. A step that loses data or
   * protection must have one. Steps without one are safe to follow at once.
   */
  readonly when?: string;
  /** What to do with a setting or a page, or what a command or a wait is for, as an imperative clause. */
  readonly note?: string;
}

/** A whole command, with real names. Only the reason, and a name that a person must choose, may be placeholders. */
interface CommandStep extends StepBase {
  readonly command: CommandLine;
}

/** A key of lastmile.yaml, such as `tokens[a].module`, or of the policy, such as `policy:rules[ci].limits`. */
interface SettingStep extends StepBase {
  readonly setting: string;
  readonly note: string;
}

/** The latest time at which the alarm ends by itself, in milliseconds since the epoch. */
interface WaitStep extends StepBase {
  readonly untilMs: number;
}

/** A section of the manual, relative to the installation directory. */
interface PageStep extends StepBase {
  readonly page: `docs/${string}.md` | `docs/${string}.md#${string}`;
}

export type Step = CommandStep | SettingStep | WaitStep | PageStep;

/** At least one step, in the order to follow. */
export type Remedy = readonly [Step, ...Step[]];
