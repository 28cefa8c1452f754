/** Generates and checks PINs in the format of an HSM profile. */

import { randomBytes } from 'node:crypto';
import { findProfile } from '../../../../hsm-adapters/profiles/profiles.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';

const FORMATS: Readonly<Record<string, { pin: RegExp; user?: RegExp; separator?: string; length?: number }>> =
  {
    cloudhsm: { pin: /^[^:]+:./, user: /^[^:\s]+$/, separator: ':' },
    yubihsm: { pin: /^[0-9a-f]{4}./i, user: /^[0-9a-f]{4}$/i },
    opencryptoki: { pin: /^.{4,8}$/, length: 8 },
  };

const expected = (profile: string): string => `profile ${profile} expects ${findProfile(profile)!.login.pin}`;

export function generatePin(profile: string, user = ''): Buffer {
  const { user: userPattern = /^$/, separator = '', length = 24 } = FORMATS[profile] ?? {};
  if (!userPattern.test(user))
    throw new CliError(EXIT.usage, `check --profile and --user: ${expected(profile)}`);
  for (;;) {
    const password = randomBytes(length).toString('base64').slice(0, length);
    // Password policies often require all three character classes.
    if (/^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)\w+$/.test(password)) return Buffer.from(user + separator + password);
  }
}

export function requirePinFormat(profile: string, content: string): void {
  const text = content.replace(/\n+$/, '');
  if (text.includes('\n')) throw new CliError(EXIT.usage, 'the PIN has several lines: give only the PIN');
  if (text === '' || FORMATS[profile]?.pin.test(text) === false)
    throw new CliError(
      EXIT.usage,
      `the PIN is ${text === '' ? 'empty' : `malformed: ${expected(profile)}`}`,
      {
        advice: "seal the token's PIN from standard input, or a new one with --generate and --profile",
      },
    );
}
