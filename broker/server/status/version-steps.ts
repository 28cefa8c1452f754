/** Builds the steps that the remedies for lost and misplaced key versions share. */

import { lastmileLine } from '../../base/command-hint.ts';
import type { Step } from '../../base/remedy.ts';
import type { KeyVersion } from '../../keys/key-catalog.ts';

const MAX_WITH_COMMANDS = 4;

/** Returns the version as commands take it. */
export function versionName({ name, version }: KeyVersion): string {
  return `${name}@${version}`;
}

/** Returns the steps for the first few subjects, then a command that lists the rest. */
export function stepsForFirst<T>(subjects: readonly T[], stepsOf: (subject: T) => Step[]): Step[] {
  const steps = subjects.slice(0, MAX_WITH_COMMANDS).flatMap(stepsOf);
  const rest = subjects.length - MAX_WITH_COMMANDS;
  if (rest <= 0) return steps;
  return [
    ...steps,
    { command: lastmileLine`keys list`, note: `find the other ${rest}, and do the same for each` },
  ];
}

export function deactivationSteps(version: KeyVersion, when: string): Step[] {
  if (version.state === 'deactivated' || version.state === 'compromised') return [];
  return [{ command: lastmileLine`keys deactivate ${versionName(version)} --reason '…'`, when }];
}

/** `keys destroy` keeps its own checks, and names the option that accepts each loss. */
export function destructionSteps(version: KeyVersion, when: string): Step[] {
  return [
    ...deactivationSteps(version, when),
    { command: lastmileLine`keys destroy ${versionName(version)} --reason '…'`, when },
  ];
}

export const REPLACED = 'a newer version has replaced it, and its data is re-encrypted';
