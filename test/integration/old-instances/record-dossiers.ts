/** Records dossiers with key attestations. Test vendors make the evidence. */

import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type At, operator } from '../../fakes/instance/instance-clients.ts';
import { testVendor } from '../../fakes/key-attestation.ts';
import { ATTESTED_KEY, type AttestedRecord, DOSSIERS } from './dossiers-and-claims.ts';
import type { Release } from './release.ts';

/** Call it on an instance with `disguiseTokens`. */
export async function leaveDossiers(release: Release, at: At): Promise<Omit<AttestedRecord, 'commit'>> {
  const path = (name: string) => join(dirname(at.directory), name);
  await release.lastmile(
    at,
    `keys create ${ATTESTED_KEY} --purpose sign --algorithm ES256 --token a --as operator`,
  );
  await using admin = await operator(at);
  const { publicKeyPem } = (await admin.admin('GetKey', { key: ATTESTED_KEY })).versions[0]!;
  const evidence: Record<string, string[]> = {};
  for (const { format, file } of DOSSIERS) {
    const vendor = await testVendor(format);
    const files = [await vendor.attest(publicKeyPem), ...vendor.chain];
    for (const { name, bytes } of files) writeFileSync(path(name), bytes);
    writeFileSync(path(`${format}.root`), vendor.root);
    evidence[format] = files.map(({ name }) => name);
    const attestations = files.map(({ name }) => `--attestation ${path(name)}`).join(' ');
    await release.lastmile(
      at,
      `keys dossier ${ATTESTED_KEY} ${attestations} --attestation-root ${path(`${format}.root`)} --require-attestation --out ${path(file)} --as operator`,
    );
  }
  const { verifierKey } = await admin.audit('GetCheckpoint', { fresh: true });
  return { verifierKey, publicKeyPem, evidence };
}
