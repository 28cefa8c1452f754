/** Tries forgeries on the manual's verification recipes. */

import { expect } from 'vitest';
import type { Filling, Guide } from './guide.ts';

const SAYS_SO = /fail|error|invalid|BAD signature|NOT OK|not be verified|mismatch/i;

/** Creates `other.key`, and its certificate `other.pem` from the CA of docs/integrations/pkcs11-setup.md. */
export const OTHER_SIGNER = `openssl req -new -newkey rsa:2048 -noenc -keyout other.key -subj /CN=other |
  openssl x509 -req -CA certs/ca.pem -CAkey ca.key -out other.pem &&
  openssl pkcs12 -export -inkey other.key -in other.pem -name other -passout pass:unused -out other.p12`;

/** Returns commands that change a file, remove its detached ECDSA signature, and sign it with another key. */
export const detachedForgeries = (file: string, signature: string, hash = 'sha256'): string[] => [
  `echo forged >> ${file}`,
  `rm ${signature}`,
  `openssl dgst -${hash} -sign <(openssl ecparam -name prime256v1 -genkey) -out ${signature} ${file}`,
];

/**
 * Pastes a recipe as {@link Guide.paste} does. It must pass on the genuine files, which also leaves its stale files
 * behind. After each forgery, it must fail and say so.
 * @param files shell words for all that the forgeries change. They are restored after each.
 * @param forgeries commands
 */
export async function expectRefusals(
  guide: Guide,
  start: string,
  files: string,
  forgeries: readonly string[],
  fill: Filling = {},
): Promise<void> {
  const shell = async (command: string) => {
    const { code, printed } = await guide.run(command);
    expect(code, `${command}\n${printed}`).toBe(0);
  };
  const genuine = await guide.paste(start, fill);
  expect(genuine.code, genuine.printed).toBe(0);
  expect(genuine.printed).not.toContain('FAILED');
  await shell(`tar -cf genuine.tar ${files}`);
  for (const forgery of forgeries) {
    await shell(forgery);
    const { code, printed } = await guide.paste(start, fill);
    await shell(`rm -rf ${files} && tar -xf genuine.tar`);
    expect(code, `${forgery}\n${printed}`).not.toBe(0);
    expect(printed, forgery).toMatch(SAYS_SO);
  }
  await shell('rm genuine.tar');
}
