/** Records the renewal lines of `HOST_PROFILES`. */

import { rejects } from 'node:assert/strict';
import { copyFileSync, cpSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { addClient } from '../../../broker/server/dev/add-client.ts';
import { loopbackConnectionSettings } from '../../../broker/server/dev/client-profiles.ts';
import { type At, operator } from '../../fakes/instance/instance-clients.ts';
import type { Release } from './release.ts';
import { HOST, HOST_PROFILES } from './renewals-and-quorums.ts';

/** Call it before the broker starts. */
export async function addHosts(directory: string): Promise<void> {
  const reach = loopbackConnectionSettings({ workloadsPort: 0, controlPort: 0 });
  for (const name of HOST_PROFILES) await addClient(directory, { name, spiffeId: HOST }, reach);
  for (const part of ['crt', 'key'])
    copyFileSync(join(directory, `pki/renewed.${part}`), join(directory, `pki/copied.${part}`));
}

/** Returns the CKA_ID of the renewal CA on token a. */
export async function turnRenewalOn(release: Release, at: At): Promise<string> {
  // A failed attempt leaves its pending key.
  await rejects(release.lastmile(at, 'identity renew --as interrupted'), /has not opted in/);
  await release.lastmile(at, `ca auto-renew ${HOST} --as operator`);
  await using admin = await operator(at);
  let cursor = '';
  do {
    const page = await admin.admin('ListTokenObjects', { token: 'a', cursor });
    const ca = page.objects.find(({ key }) => key === 'lastmile/renewal-ca');
    if (ca !== undefined) return ca.ckaId;
    cursor = page.cursor;
  } while (cursor !== '');
  throw new Error('token a does not have the renewal CA');
}

export async function leaveRenewalLines(release: Release, at: At): Promise<void> {
  await release.lastmile(at, 'identity renew --as renewed');
  await release.lastmile(at, 'identity renew --as renewed');

  // Putting the files back has the effect of a lost response.
  const files = ['crt', 'key', 'key.d'].map((part) => join(at.directory, `pki/interrupted.${part}`));
  for (const file of files) cpSync(file, `${file}.before`, { recursive: true });
  await release.lastmile(at, 'identity renew --as interrupted');
  for (const file of files) {
    rmSync(file, { recursive: true });
    renameSync(`${file}.before`, file);
  }
}
