/** Records the destructions of `DOOMED_KEYS`, and the version 4 envelopes of `V4_KEY`. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type At, operator, refusal, status, workload } from '../../fakes/instance/instance-clients.ts';
import { putFile } from '../../fakes/instance-config.ts';
import { ENCRYPTION_CONTEXT } from './ci-job.ts';
import { DATA_KEY_CACHE, type SealedField } from './pools-and-members.ts';
import type { Release } from './release.ts';
import { DOOMED_KEYS, V4_KEY } from './renewals-and-quorums.ts';
import { ENVELOPE_PLAINTEXT } from './stored-instance.ts';

type Ciphertexts = ReadonlyMap<string, Uint8Array>;

/** Re-encrypts one ciphertext of each key, schedules the destruction of its version, and returns the old ciphertexts. */
export async function scheduleDestructions(
  release: Release,
  at: At,
  plaintext: Buffer,
): Promise<Ciphertexts> {
  const ciphertexts = new Map<string, Uint8Array>();
  for (const key of Object.values(DOOMED_KEYS)) {
    ciphertexts.set(key, await replaceVersion(release, at, key, plaintext));
    const override = key === DOOMED_KEYS.overridden ? ' --despite-reads' : '';
    await release.lastmile(at, `keys destroy ${key}@1 --reason replaced${override} --as operator`);
  }
  return ciphertexts;
}

/** Creates the key, replaces its version 1, re-encrypts that version's only ciphertext, and returns the old ciphertext. */
export async function replaceVersion(
  release: Release,
  at: At,
  key: string,
  plaintext: Buffer,
): Promise<Uint8Array> {
  await using ledger = await workload(at, 'ledger');
  const operate = (line: string) => release.lastmile(at, `keys ${line} --as operator`);
  // Token b ends up drained, which would delay a destruction.
  await operate(`create ${key} --purpose encrypt --algorithm A256GCM --token a`);
  const { ciphertext } = await ledger.encrypt({ key, plaintext });
  await operate(`prepare ${key} --reason yearly`);
  await operate(`activate ${key}@2 --reason yearly`);
  await operate(`deactivate ${key}@1 --reason yearly`);
  await ledger.reEncrypt({ key, ciphertext });
  return ciphertext;
}

/** Tries to decrypt each ciphertext, and waits until the broker has stored the hold. */
export async function holdDestruction(at: At, ciphertexts: Ciphertexts): Promise<void> {
  await using admin = await operator(at);
  await using ledger = await workload(at, 'ledger');
  for (const [key, ciphertext] of ciphertexts) await refusal(ledger.decrypt({ key, ciphertext }));
  while (!(await status(admin)).warnings.join().includes('was refused a decryption')) await sleep(100);
}

/** Writes `envelope-v4` beside the instance, and returns the sealed fields. */
export async function leaveVersion4Envelopes(release: Release, at: At): Promise<SealedField[]> {
  const key = V4_KEY;
  await release.lastmile(
    at,
    `keys create ${key} --purpose encrypt --algorithm A256GCM --token a --as operator`,
  );
  const file = join(at.directory, '../envelope-v4');
  await putFile(at, 'plaintext', ENVELOPE_PLAINTEXT);
  await release.lastmile(at, `encrypt ${key} ${at.directory}/plaintext --out ${file} --as ledger`);
  await release.lastmile(at, `re-encrypt ${file} --new-data-key --envelope-version 4 --as ledger`);

  const fields: SealedField[] = [];
  for (const dataKeyCache of [undefined, DATA_KEY_CACHE]) {
    await using ledger = await release.connectLedger(at, { dataKeyCache });
    for (const row of [1, 2]) {
      const field = {
        key,
        associatedData: `cards/${row}`,
        encryptionContext: ENCRYPTION_CONTEXT,
        plaintext: `card ${row}`,
      };
      const { ciphertext } = await ledger.seal(field);
      fields.push({ ...field, ciphertext: Buffer.from(ciphertext).toString('base64') });
    }
  }
  return fields;
}
