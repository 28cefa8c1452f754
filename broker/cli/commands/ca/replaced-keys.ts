/** Says how to end a key that `ca renew` has replaced, and tells the broker which stopped line the new key replaces. */

import type { X509Certificate } from 'node:crypto';
import { type CommandLine, lastmile, lastmileLine } from '../../../base/command-hint.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { credentialKeyOf } from '../../../identity/credential-key.ts';
import { parseCertificate } from '../../../identity/x509/certificate.ts';
import { originIn } from '../../../identity/x509/lineage.ts';
import type { LastmileConfig } from '../../../server/config/config.ts';
import type { CliContext } from '../../shared/context.ts';
import { type Eligibility, isKeyFrozen } from './authority/eligibility.ts';
import { spiffeIdIn } from './authority/identity-files.ts';
import { isSelfRenewing } from './authority/self-renewing.ts';
import { type Holder, isValidNow } from './holders.ts';

interface Renewing {
  readonly context: CliContext;
  readonly config: LastmileConfig;
  readonly freezes: Eligibility['freezes'];
  readonly ask: <T>(call: (client: ControlClient) => Promise<T>) => Promise<T>;
}

/** Returns the command that ends the replaced key's line, if the holder renews itself and that line is not frozen. */
export async function reportReplacedKey(
  { context, config, freezes, ask }: Renewing,
  { file, old, isBroker }: Holder,
  next: X509Certificate,
): Promise<CommandLine | undefined> {
  if (isBroker || !isSelfRenewing(config, spiffeIdIn(old))) {
    if (isValidNow(old) && !isKeyFrozen(freezes, old.publicKey)) {
      context.warn?.(
        `the previous key of ${file} is not frozen: if it leaked, run ${lastmile`freeze credential ${credentialKeyOf(old.publicKey)} --reason leaked`}`,
      );
    }
    return undefined;
  }
  const oldKey = firstKeyOf(old);
  const recorded = await ask((client) => recordReplacement(client, oldKey, next)).catch((error: unknown) => {
    context.warn?.(`the broker reports the previous line of ${file} until you end it: ${messageOf(error)}`);
    return undefined;
  });
  const firstKey = recorded ?? oldKey;
  if (freezes.some(({ subject, credentialKeys }) => [subject, ...credentialKeys].includes(firstKey))) {
    return undefined;
  }
  // A line outlives its first certificate, so the dates of `old` say nothing about it.
  const command = lastmileLine`freeze credential ${firstKey} --reason replaced`;
  context.warn?.(
    `the previous key of ${file} is not frozen: once the host that had it has the new files, end its line of renewals with \`${command}\``,
  );
  return command;
}

/** The file has a renewed certificate if its service runs on this host, and otherwise the line's first one. */
function firstKeyOf(certificate: X509Certificate): string {
  const [first] = originIn(parseCertificate(certificate.raw));
  if (first?.line !== undefined && first.key !== undefined) return first.key;
  return credentialKeyOf(certificate.publicKey);
}

/** Returns the stopped line's first key. That is not `oldKey` if an earlier replacement never reached the host. */
async function recordReplacement(
  client: ControlClient,
  oldKey: string,
  next: X509Certificate,
): Promise<string | undefined> {
  const { renewals } = await client.admin('GetStatus', { listRenewals: true });
  const names = (renewals?.lines ?? [])
    .filter(({ state }) => state === 'stopped' || state === 'expired')
    .filter(({ firstKey, replacedBy }) => firstKey === oldKey || replacedBy === oldKey)
    .map(({ firstKey }) => firstKey);
  if (names.length === 0) return undefined;
  const replacedBy = credentialKeyOf(next.publicKey);
  await client.admin('DismissCertificates', { names, replacedBy, reason: 'a new key was certified' });
  return names[0];
}
