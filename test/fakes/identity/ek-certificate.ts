/** Issues EK certificates in the shape of the TCG profile, and configures a source that trusts them. */

import 'reflect-metadata';
import { X509Certificate } from 'node:crypto';
import * as x509 from '@peculiar/x509';
import type { TpmSource } from '../../../broker/identity/hardware/source.ts';
import { createTestPki, type IssueOptions, type TestAuthority, type TestPki } from '../pki.ts';

/** A manufacturer's root. `rootPem` goes into a source's `roots` file. */
export function createTpmCa(): Promise<TestPki> {
  return createTestPki({ trustDomain: 'a TPM manufacturer' });
}

export function tpmSource(ca: TestPki, more: Partial<TpmSource> = {}): TpmSource {
  const roots = [new X509Certificate(ca.rootPem).raw.toString('base64')];
  return { name: 'tpm', type: 'tpm', roots, intermediates: [], require: {}, pcrs: [0, 7], ...more };
}

/** Returns the DER chain. The leaf has an empty subject and a critical directoryName. */
export async function issueEkCertificate(
  ca: TestAuthority,
  spki: Buffer,
  more: IssueOptions = {},
): Promise<readonly Buffer[]> {
  const name = new x509.GeneralName('dn', '2.23.133.2.1=id:00001014, 2.23.133.2.2=test, 2.23.133.2.3=id:1');
  const { chain } = await ca.issue({
    subject: '',
    publicKey: new Uint8Array(spki),
    keyUsage: spki.length > 200 ? x509.KeyUsageFlags.keyEncipherment : x509.KeyUsageFlags.keyAgreement,
    extendedKeyUsage: ['2.23.133.8.1'],
    extraExtensions: [new x509.SubjectAlternativeNameExtension([name.toJSON()], true)],
    ...more,
  });
  return chain;
}
