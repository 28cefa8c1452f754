/** Recognises the output of an earlier `lastmile ca issue`, without the CA. */

import { createPrivateKey } from 'node:crypto';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { readPemFileSync } from '../../../common/text/read-file.ts';
import { certifies } from '../workload/client-files.ts';
import { readCertificate, spiffeIdIn } from './authority/identity-files.ts';
import { parsed } from './authority/own-ca.ts';

interface Wanted {
  readonly spiffeId: string;
  readonly dnsNames: readonly string[];
  readonly csr: Buffer | undefined;
  readonly keyFile: string | undefined;
}

/** @throws CliError unless `file` has an unexpired certificate for these names and this key */
export function requireIssued(file: string, { spiffeId, dnsNames, csr, keyFile }: Wanted): void {
  const conflict = (why: string): CliError =>
    new CliError(EXIT.failed, `${file} already exists, but ${why}: move it, or choose another --out`);
  const certificate = readCertificate(file);
  if (spiffeIdIn(certificate) !== spiffeId) throw conflict('it certifies another identity');
  const missing = dnsNames.find((name) => certificate.checkHost(name) === undefined);
  if (missing !== undefined) throw conflict(`it lacks the name ${missing}`);
  if (certificate.validToDate.getTime() <= Date.now()) throw conflict('it has expired');
  if (csr !== undefined && !certifies(file, csr)) throw conflict("it does not certify the CSR's key");
  if (keyFile === undefined) return;
  const key = parsed(`cannot read a private key from ${keyFile}`, () =>
    createPrivateKey(readPemFileSync(keyFile)),
  );
  if (!certificate.checkPrivateKey(key)) throw conflict(`it does not certify ${keyFile}`);
}
