/** Parses the name of a compromised item, rejecting names that no audit entry could contain. */

import { isFirmwareCondition } from '../../../hsm-adapters/firmware.ts';
import { isKeyName } from '../../../policy/names/key-name.ts';
import { peerAddress } from '../../../policy/names/peer-address.ts';
import { spiffeIdOrUndefined } from '../../../policy/rule/scope.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Suspect, SuspectKind } from '../../incident/impact/report.ts';

const spiffeId = (text: string) => spiffeIdOrUndefined(text)?.id;
const asGiven = (text: string) => text || undefined;
/** Parses a hex SHA-256, optionally with a `sha256:` prefix or with colons as in an OpenSSL fingerprint. */
export const parseSha256 = (text: string) =>
  /^(?:sha256)?([0-9a-f]{64})$/.exec(text.replaceAll(':', '').toLowerCase())?.[1];

/** Each parser returns the value as entries record it, or undefined if it is invalid. */
export const SUSPECTS: Readonly<
  Record<SuspectKind, readonly [description: string, parse: (text: string) => string | undefined]>
> = {
  workload: ['the SPIFFE ID of one workload or operator', spiffeId],
  credential: ['an X.509-SVID file, or the SHA-256 of an SVID, a credential or evidence', parseSha256],
  ca: ['the certificate of a root or intermediate CA, or the SHA-256 of its public key', parseSha256],
  issuer: ['the name of an evidence issuer in lastmile.yaml', (text) => /^[^:]{1,255}$/.exec(text)?.[0]],
  approver: ['the id of an approver', asGiven],
  rule: ['the id of a rule or role', asGiven],
  subject: ['the SPIFFE ID of a subject that workloads acted for', spiffeId],
  key: [
    'a key version such as payments/jwt@2, or a key for all its versions',
    (text) => (isKeyName(text.replace(/@[1-9]\d*$/, '')) ? text : undefined),
  ],
  token: ['the serial or the name of a token', asGiven],
  firmware: [
    "a firmware version such as 7.8, or a condition such as '<7.8.4'",
    (text) => [text, `=${text}`].find(isFirmwareCondition),
  ],
  module: ['the SHA-256 of a PKCS#11 module', parseSha256],
  generation: [
    'the leaf index of a runtime manifest, or the SHA-256 of its build, lockfile or Node binary',
    (text) => /^(?:0|[1-9]\d{0,14})$/.exec(text)?.[0] ?? parseSha256(text),
  ],
  peer: ['the IP address of a caller', peerAddress],
};

/**
 * Never reads a file.
 * @param field names the option or the form's field in the message
 * @throws CliError for a name that no entry could contain
 */
export function suspectNamed(kind: SuspectKind, text: string, field = `--${kind}`): Suspect {
  const [description, parse] = SUSPECTS[kind];
  const name = parse(text);
  if (name !== undefined) return { kind, name };
  throw new CliError(
    EXIT.usage,
    `${field} takes ${kind === 'ca' || kind === 'credential' ? 'a SHA-256 in hex' : description}, not \`${text}\``,
  );
}
