/** Judges the age of each PIN for the posture check `pin-age`. */

import { type DatedPin, pinDateText } from '../../shared/pin-date-text.ts';
import { unknownCause } from './unknown-causes.ts';

type Verdict = string | { readonly caveat: string } | { readonly unknown: string };

/** Gives no row for a token that is exempt or was never reached. */
export function pinAges(
  origin: string,
  tokens: readonly (DatedPin & { readonly name: string })[],
): (readonly [subject: string, verdict: Verdict])[] {
  return tokens
    .filter(({ pinState, pinSince }) => pinSince || pinState === 'unknown')
    .map((token) => [`token ${token.name} at ${origin}`, verdictOf(token)]);
}

function verdictOf(token: DatedPin): Verdict {
  if (token.pinState === 'unknown') return { unknown: unknownCause('undatedPin') };
  const text = `its PIN has ${pinDateText(token)}`;
  return token.pinState === 'young' ? { caveat: text } : text;
}
