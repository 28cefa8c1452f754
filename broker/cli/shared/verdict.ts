/** Reports the broker's answer about a signature or a MAC. */

import type { Verdict } from '../../client/verification.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';

export function verifiedLine(key: string, { valid, version }: Verdict): string {
  return valid ? `valid, by ${key} version ${version}\n` : '';
}

/** @throws CliError */
export function assertVerified(what: 'signature' | 'MAC', key: string, verdict: Verdict): void {
  if (verdict.valid) return;
  if (verdict.versionsUntried) {
    const message = `no version of \`${key}\` that the broker tried matches the ${what}, but it left others untried`;
    throw new CliError(EXIT.incomplete, message, { advice: 'name one with --key-version' });
  }
  const options = what === 'MAC' ? {} : { advice: 'use --der for an ECDSA signature from openssl' };
  throw new CliError(EXIT.unverified, `the ${what} is not valid for \`${key}\` and this input`, options);
}
