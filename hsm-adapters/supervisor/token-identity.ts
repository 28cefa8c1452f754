/** Decides whether a token has an identity that its keys can be filed under. Without one, it gets no PIN. */

import { lastmileLine } from '../../broker/base/command-hint.ts';
import { isPlaceholderSerial, type TokenAdapter, type TokenProblem } from '../adapter.ts';

const SET_IDENTITY =
  'select the token by `label` in lastmile.yaml and give it a unique, permanent `identity`, such as `identity: hsm-1`';

function withheld(token: string, why: string, note: string): TokenProblem {
  const summary = `login withheld: ${why}`;
  const command = lastmileLine`config reload`;
  return {
    summary,
    remedy: [{ setting: `tokens[${token}].identity`, note }, { command }],
    text: `${summary}; ${note}, then run \`${command}\``,
  };
}

export function identityProblem(
  name: string,
  serial: string,
  identity: string | undefined,
): TokenProblem | undefined {
  if (identity === undefined) {
    if (serial !== '') return undefined;
    return withheld(name, 'the token reports a blank serial, and keys are filed by serial', SET_IDENTITY);
  }
  if (isPlaceholderSerial(serial) || serial === identity) return undefined;
  // Masking a real serial would hide a replaced device, which would then get the PIN.
  return withheld(
    name,
    `\`identity\` is for tokens without a serial, but this one reports ${serial}`,
    'if it is the right device, remove `identity` from lastmile.yaml',
  );
}

/** One token may use a placeholder as its serial. A token that has logged in under it before has precedence. */
export function sharedPlaceholderProblem(
  tokens: readonly TokenAdapter[],
  name: string,
  serial: string,
): TokenProblem | undefined {
  if (!isPlaceholderSerial(serial)) return undefined;
  const owner =
    tokens.find(({ knownSerial }) => knownSerial === serial) ??
    tokens.find((other) => other.name !== name && other.info?.serial === serial && other.state !== 'blocked');
  return owner === undefined || owner.name === name
    ? undefined
    : withheld(
        name,
        `the token reports the serial ${serial}, as token ${owner.name} does, so they cannot be told apart`,
        SET_IDENTITY,
      );
}
