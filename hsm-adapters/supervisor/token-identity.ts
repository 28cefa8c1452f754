/** Decides whether a token has an identity that its keys can be filed under. Without one, it gets no PIN. */

import { lastmile } from '../../broker/common/command-hint.ts';
import { isPlaceholderSerial, type TokenAdapter } from '../adapter.ts';

const SET_IDENTITY = `select the token by \`label\` in lastmile.yaml and give it a unique, permanent \`identity\`, such as \`identity: hsm-1\`, then run ${lastmile`config reload`}`;

export function identityProblem(serial: string, identity: string | undefined): string | undefined {
  if (identity === undefined)
    return serial === ''
      ? `login withheld: the token reports a blank serial, and keys are filed by serial; ${SET_IDENTITY}`
      : undefined;
  // Masking a real serial would hide a replaced device, which would then get the PIN.
  return isPlaceholderSerial(serial) || serial === identity
    ? undefined
    : `login withheld: \`identity\` is for tokens without a serial, but this one reports ${serial}; if it is the right device, remove \`identity\` from lastmile.yaml, then run ${lastmile`config reload`}`;
}

/** One token may use a placeholder as its serial. A token that has logged in under it before has precedence. */
export function sharedPlaceholderProblem(
  tokens: readonly TokenAdapter[],
  name: string,
  serial: string,
): string | undefined {
  if (!isPlaceholderSerial(serial)) return undefined;
  const owner =
    tokens.find(({ knownSerial }) => knownSerial === serial) ??
    tokens.find((other) => other.name !== name && other.info?.serial === serial && other.state !== 'blocked');
  return owner === undefined || owner.name === name
    ? undefined
    : `login withheld: the token reports the serial ${serial}, as token ${owner.name} does, so they cannot be told apart; ${SET_IDENTITY}`;
}
