/**
 * Makes a stored renewed certificate valid today. It lasted a week, and the gateway and OpenSSL read the machine's clock.
 * Only its `notAfter` and its signature change, so its issuer's name and its line are still the release's bytes.
 */

import { execFileSync } from 'node:child_process';
import { hash, X509Certificate } from 'node:crypto';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AsnConvert } from '@peculiar/asn1-schema';
import { Certificate, Time } from '@peculiar/asn1-x509';
import { encoded, signed } from '../../../broker/keyuse/certificates/issuance/der.ts';
import { findSoftHsm2 } from '../../../broker/server/dev/module-path.ts';
import type { StoredInstance } from './stored-instance.ts';

/** Rewrites the certificate of the profile `renewed`. Call it before the broker starts. */
export function redateRenewal({ directory, made }: StoredInstance): void {
  const file = join(directory, 'pki/renewed.crt');
  const { tbsCertificate } = AsnConvert.parse(new X509Certificate(readFileSync(file)).raw, Certificate);
  tbsCertificate.validity.notAfter = new Time(new Date(Math.floor(Date.now() / 1000 + 86_400) * 1000));
  const toBeSigned = encoded(tbsCertificate);
  const signature = signOnToken(directory, made.since060.renewalCaId, hash('sha256', toBeSigned, 'buffer'));
  writeFileSync(file, new X509Certificate(signed(toBeSigned, 'ES256', signature)).toString());
}

function signOnToken(directory: string, ckaId: string, digest: Buffer): Buffer {
  const cwd = join(directory, 'tokens/a');
  const { uid, gid } = statSync(cwd);
  const pin = readFileSync(join(directory, 'secrets/token-a.pin'), 'utf8').trim();
  const token = ['--module', findSoftHsm2(), '--token-label=lastmile-a', `--pin=${pin}`];
  const env = { PATH: process.env['PATH'], SOFTHSM2_CONF: 'softhsm2.conf' };
  const options = { cwd, uid, gid, env, input: digest, stdio: 'pipe' } as const;
  return execFileSync('pkcs11-tool', [...token, '--sign', '--mechanism=ECDSA', `--id=${ckaId}`], options);
}
