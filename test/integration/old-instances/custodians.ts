/** The three custodians of token a's PIN, whose age keys and shares the fixtures hold. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { armor, Decrypter } from 'age-encryption';
import type { At } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

/** Makes token a read its unsealed PIN from the directory `tmpfs`. */
export async function configureSealedPin(at: At, tmpfs: string): Promise<void> {
  const pin = { file: join(tmpfs, 'a'), sealed: 'sealed/pin.sealed' };
  await editYaml(at, (yaml) => yaml.setIn(['tokens', 0, 'pin'], pin));
}

/** Returns the input for `lastmile pin unseal`. */
export function decryptShare({ directory }: At, custodian: string): Promise<string> {
  const decrypter = new Decrypter();
  decrypter.addIdentity(readFileSync(join(directory, `../${custodian}.key`), 'utf8'));
  const share = readFileSync(join(directory, `sealed/${custodian}.age`), 'utf8');
  return decrypter.decrypt(armor.decode(share), 'text');
}
