/** Implements `lastmile client add`, which adds an identity to a development instance. */

import { access, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parseSpiffeId, type SpiffeId, SpiffeIdError } from '../../../policy/names/spiffe-id.ts';
import { createFile, isFileMissing } from '../../common/fs/replace-file.ts';
import type { ConnectionSettings } from '../instance/client-profile.ts';
import { InitError } from '../instance/init-error.ts';
import { createClientProfile } from './client-profiles.ts';
import { requireDevelopmentInstance } from './instance.ts';
import { requireAuthority } from './renew.ts';

/** Issues an X.509-SVID and writes a client profile for `--as NAME`. Never overwrites a file. @throws InitError */
export async function addClient(
  directory: string,
  client: { readonly name: string; readonly spiffeId: string; readonly earliest?: number | undefined },
  reach: ConnectionSettings,
  now: number = Date.now(),
): Promise<void> {
  await requireDevelopmentInstance(directory);
  const { name, spiffeId, earliest } = client;
  if (!/^[a-z0-9][a-z0-9-]{0,63}$/.test(name)) {
    throw new InitError(
      'NAME_INVALID',
      'a client name is 1 to 64 of a-z, 0-9 and dash, and does not begin with a dash',
    );
  }
  for (const file of [`pki/${name}.crt`, `pki/${name}.key`, `client/${name}.json`])
    if (await exists(join(directory, file))) throw nameTakenError(file);
  const authority = await requireAuthority(directory, now);
  const { issueX509Svid, trustDomainOf } = await import('../ca/pki.ts');
  checkSpiffeId(spiffeId, trustDomainOf(authority.certificatePem), reach.brokerId);
  const svid = await issueX509Svid(authority, { spiffeId, earliest }, now);
  const written: string[] = [];
  try {
    // Write the key first, so that a certificate never exists without its key.
    for (const [file, pem] of [
      [`pki/${name}.key`, svid.keyPem],
      [`pki/${name}.crt`, svid.certificatePem],
    ] as const) {
      if (!(await createFile(join(directory, file), pem))) throw nameTakenError(file);
      written.push(file);
    }
    await createClientProfile(directory, name, reach);
  } catch (error) {
    for (const file of written) await rm(join(directory, file));
    throw error;
  }
}

/** @throws InitError if the ID is malformed, has no path, is in another trust domain, or is the broker's own */
function checkSpiffeId(text: string, trustDomain: string, brokerId: string): void {
  const invalid = (why: string): InitError => new InitError('SPIFFE_ID_INVALID', `the SPIFFE ID ${why}`);
  let id: SpiffeId;
  try {
    id = parseSpiffeId(text);
  } catch (error) {
    if (!(error instanceof SpiffeIdError)) throw error;
    throw invalid(`is invalid: ${error.message}`);
  }
  if (id.trustDomain !== trustDomain)
    throw invalid(`is in ${id.trustDomain}, but this instance serves spiffe://${trustDomain}/…`);
  if (id.segments.length === 0) throw invalid('names only a trust domain: it needs a path');
  if (id.id === brokerId)
    throw invalid('belongs to the broker: a client with it could impersonate the broker');
}

function nameTakenError(file: string): InitError {
  return new InitError('NAME_TAKEN', `${file} already exists: choose another name`);
}

async function exists(file: string): Promise<boolean> {
  try {
    await access(file);
    return true;
  } catch (error) {
    if (isFileMissing(error)) return false;
    throw error;
  }
}
