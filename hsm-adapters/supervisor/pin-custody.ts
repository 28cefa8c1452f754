/** Reports whether custodians have unsealed a PIN, without reading the PIN. */

import { hash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { lastmileLine } from '../../broker/base/command-hint.ts';
import type { PinReference, TokenProblem } from '../adapter.ts';

export type SealedPinReference = PinReference & { readonly kind: 'file'; readonly sealed: string };

/** What `pin unseal` records beside the PIN. Nobody signs it, so it is the host's own claim. */
export type Custody = {
  readonly seal: string;
  readonly threshold: number;
  readonly shares: number;
  readonly custodians: readonly string[];
};

export const isInCustody = (pin: PinReference | undefined): pin is SealedPinReference =>
  pin?.kind === 'file' && pin.sealed !== undefined;

export const custodyFile = ({ path }: SealedPinReference): string => `${path}.custody`;

/** Identifies a sealed file across reboots and restores. @throws a system error */
export const sealId = ({ sealed }: SealedPinReference): string =>
  hash('sha256', readFileSync(sealed, 'utf8').replace(/\s/g, ''));

/** Undefined unless the PIN came from the current sealed file: the shares could not recover any other PIN. */
export function custodyOf(pin: PinReference | undefined): Custody | undefined {
  if (!isInCustody(pin) || !existsSync(pin.path)) return undefined;
  try {
    const custody = JSON.parse(readFileSync(custodyFile(pin), 'utf8')) as Custody;
    return custody.seal === sealId(pin) ? custody : undefined;
  } catch {
    // The PIN counts as sealed, and `pin unseal` reports the cause.
    return undefined;
  }
}

/** Returns the operator's next step if the PIN is sealed. */
export function sealedHint(token: string, pin: PinReference | undefined): string | undefined {
  return sealedProblem(token, pin)?.text;
}

export function sealedProblem(token: string, pin: PinReference | undefined): TokenProblem | undefined {
  if (!isInCustody(pin) || custodyOf(pin) !== undefined) return undefined;
  if (!existsSync(pin.sealed)) {
    const summary = `the sealed PIN ${pin.sealed} is missing`;
    const note = 'copy it from another broker, or from state/sealed-pins in a backup';
    return {
      summary,
      remedy: [{ page: 'docs/guides/pin-custody.md#backups-and-audits', note }],
      text: `${summary}: ${note}`,
    };
  }
  const command = lastmileLine`pin unseal --token ${token}`;
  return {
    summary: `the custodians of ${pin.sealed} have not unsealed it`,
    remedy: [
      { command, when: "you are a custodian, on the broker's host", note: 'pipe your share to this command' },
      { page: 'docs/guides/pin-custody.md#unseal' },
    ],
    text: `the custodians of ${pin.sealed} must pipe their shares to \`${command}\` on the broker's host`,
  };
}
