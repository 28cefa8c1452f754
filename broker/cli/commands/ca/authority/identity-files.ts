/** Prepares the files of an identity that the bootstrap CA issues. */

import { createPublicKey, X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { alternativeNamesOf } from '../../../../common/text/alternative-names.ts';
import { pemSourceExists, readPemSourceSync, shownPath } from '../../../../common/text/secret-path.ts';
import type { CliContext } from '../../../shared/context.ts';
import { type Files, nameTaken } from '../../../shared/write-files.ts';
import { type CaFlags, isIssuedBy, type OwnCa, openCa, parsed } from './own-ca.ts';

type Paths = { readonly certificate: string; readonly key: string };

export const spiffeIdIn = (certificate: X509Certificate): string =>
  /(?:^|, )URI:([^,]+)/.exec(alternativeNamesOf(certificate) ?? '')?.[1] ?? '';

export const readCertificate = (file: string): X509Certificate =>
  parsed(
    `cannot read a certificate from ${shownPath(file)}`,
    () => new X509Certificate(readPemSourceSync(file)),
  );

/** Returns the missing files, key first. Keeps the key and the certificate of an interrupted run. */
export async function identityFiles(
  ca: OwnCa,
  paths: Paths,
  spiffeId: string,
  options: Pick<Parameters<OwnCa['issue']>[0], 'dnsNames' | 'earliest'> = {},
): Promise<Files> {
  const publicKey = pemSourceExists(paths.key)
    ? parsed(`${shownPath(paths.key)} is not a private key`, () =>
        createPublicKey(readPemSourceSync(paths.key)),
      )
    : undefined;
  if (existsSync(paths.certificate)) {
    const old = readCertificate(paths.certificate);
    if (isIssuedBy(old, ca.certificate) && spiffeIdIn(old) === spiffeId && publicKey?.equals(old.publicKey))
      return [];
    throw nameTaken(paths.certificate);
  }
  const { certificate, key } = await ca.issue({
    spiffeId,
    ...options,
    spki: publicKey?.export({ type: 'spki', format: 'der' }),
  });
  return [...(key === undefined ? [] : [[paths.key, key] as const]), [paths.certificate, certificate]];
}

/** @throws CliError if `bundle` does not contain the CA */
export async function openTrustedCa(context: CliContext, flags: CaFlags, bundle: string): Promise<OwnCa> {
  const ca = await openCa(context, flags);
  if (!readPemSourceSync(bundle).replace(/\s/g, '').includes(ca.certificate.replace(/\s/g, ''))) {
    throw new CliError(
      EXIT.usage,
      `${shownPath(bundle)} does not contain this CA: select the right one with --ca-dir`,
    );
  }
  return ca;
}
