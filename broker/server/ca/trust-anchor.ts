/** Wraps a public key in a CA certificate, without using its private key. */

import 'reflect-metadata';
import { webcrypto } from 'node:crypto';
import {
  BasicConstraintsExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PublicKey,
  SubjectKeyIdentifierExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';

const LIFE_MS = 1825 * 86_400_000;
const BACKDATED_MS = 3_600_000;
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;

/** A throwaway key signs the certificate, so it chains to no root and is valid only where it is trusted directly. */
export async function createTrustAnchor(name: string, publicKeyPem: string, now: number): Promise<string> {
  const crypto = webcrypto as Crypto;
  const throwaway = await crypto.subtle.generateKey(ALGORITHM, false, ['sign', 'verify']);
  const publicKey = new PublicKey(publicKeyPem);
  const certificate = await X509CertificateGenerator.create(
    {
      subject: [{ CN: [name] }],
      issuer: [{ CN: ['throwaway'] }],
      notBefore: new Date(now - BACKDATED_MS),
      notAfter: new Date(now + LIFE_MS),
      publicKey,
      signingKey: throwaway.privateKey,
      signingAlgorithm: ALGORITHM,
      extensions: [
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign, true),
        await SubjectKeyIdentifierExtension.create(publicKey, false, crypto),
      ],
    },
    crypto,
  );
  return `${certificate.toString('pem').trimEnd()}\n`;
}
