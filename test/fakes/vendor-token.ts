/** Prepares the SoftHSM2 token behind a simulated device, as the vendor's own tools would. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pkcs11 from 'pkcs11js';
import { MODULE } from './instance/instance-tokens.ts';

export interface ExistingKey {
  readonly type: 'ec' | 'rsa' | 'aes' | 'hmac';
  /** For RSA: a decryption key instead of a signing key. */
  readonly decrypts?: boolean;
  readonly extractable?: boolean;
  readonly label: string;
  readonly id: Buffer;
}

interface TokenSettings {
  readonly label: string;
  readonly pin: string;
  readonly owner: { readonly uid: number; readonly gid: number };
  readonly keys: readonly ExistingKey[];
}

/** Returns the path of the token's softhsm2.conf. */
export function createToken(directory: string, { label, pin, owner, keys }: TokenSettings): string {
  const configuration = join(directory, 'softhsm2.conf');
  mkdirSync(join(directory, 'objects'), { recursive: true });
  writeFileSync(configuration, `directories.tokendir = ${directory}/objects\n`);
  process.env['SOFTHSM2_CONF'] = configuration;
  const module = new pkcs11.PKCS11();
  module.load(MODULE);
  module.C_Initialize();
  try {
    const slot = module.C_GetSlotList(true)[0]!;
    module.C_InitToken(slot, pin, label.padEnd(32));
    const session = module.C_OpenSession(slot, pkcs11.CKF_SERIAL_SESSION | pkcs11.CKF_RW_SESSION);
    module.C_Login(session, pkcs11.CKU_SO, pin);
    module.C_InitPIN(session, pin);
    module.C_Logout(session);
    module.C_Login(session, pkcs11.CKU_USER, pin);
    for (const key of keys) generate(module, session, key);
  } finally {
    module.C_Finalize();
    module.close();
    delete process.env['SOFTHSM2_CONF'];
  }
  execFileSync('chown', ['-R', `${owner.uid}:${owner.gid}`, directory]);
  return configuration;
}

/** Counts the token's stored objects, without a login. */
export function countObjects(directory: string): number {
  const files = readdirSync(join(directory, 'objects'), { recursive: true, encoding: 'utf8' });
  return files.filter((file) => file.endsWith('.object') && !file.endsWith('token.object')).length;
}

function generate(
  module: pkcs11.PKCS11,
  session: Buffer,
  { type, decrypts, extractable = false, label, id }: ExistingKey,
): void {
  const template = (...values: [type: number, value: boolean | number | Buffer][]): pkcs11.Template => [
    { type: pkcs11.CKA_TOKEN, value: true },
    { type: pkcs11.CKA_LABEL, value: label },
    { type: pkcs11.CKA_ID, value: id },
    { type: pkcs11.CKA_DERIVE, value: false },
    ...values.map(([type, value]) => ({ type, value })),
    { type: pkcs11.CKA_COPYABLE, value: false },
    { type: pkcs11.CKA_MODIFIABLE, value: false },
  ];
  const encrypts = type === 'aes' || decrypts === true;
  const publicSide: [number, boolean][] = [
    [pkcs11.CKA_VERIFY, !encrypts],
    [pkcs11.CKA_ENCRYPT, encrypts],
    [pkcs11.CKA_WRAP, false],
  ];
  const privateSide: [number, boolean][] = [
    [pkcs11.CKA_SIGN, !encrypts],
    [pkcs11.CKA_DECRYPT, encrypts],
    [pkcs11.CKA_UNWRAP, false],
    [pkcs11.CKA_SENSITIVE, true],
    [pkcs11.CKA_EXTRACTABLE, extractable],
  ];
  if (type === 'aes' || type === 'hmac') {
    const mechanism = encrypts ? pkcs11.CKM_AES_KEY_GEN : pkcs11.CKM_GENERIC_SECRET_KEY_GEN;
    module.C_GenerateKey(
      session,
      { mechanism },
      template(...publicSide, ...privateSide, [pkcs11.CKA_VALUE_LEN, 32]),
    );
    return;
  }
  module.C_GenerateKeyPair(
    session,
    { mechanism: type === 'ec' ? pkcs11.CKM_EC_KEY_PAIR_GEN : pkcs11.CKM_RSA_PKCS_KEY_PAIR_GEN },
    template(
      ...publicSide,
      [pkcs11.CKA_VERIFY_RECOVER, false],
      type === 'ec'
        ? [pkcs11.CKA_EC_PARAMS, Buffer.from('06082a8648ce3d030107', 'hex')]
        : [pkcs11.CKA_MODULUS_BITS, 2048],
    ),
    template(...privateSide, [pkcs11.CKA_SIGN_RECOVER, false]),
  );
}
