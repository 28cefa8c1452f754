/** An external root CA, run with the OpenSSL CLI. It certifies issuers and verifies their certificates. */

import { execFile } from 'node:child_process';
import type { X509Certificate } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AsnConvert } from '@peculiar/asn1-schema';
import { AuthorityKeyIdentifier, Certificate, CRLDistributionPoints } from '@peculiar/asn1-x509';

export class ParentCa {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-parent-ca-'));
  #files = 0;

  static async make(): Promise<ParentCa> {
    const parent = new ParentCa();
    await parent.openssl`req -x509 -newkey ed25519 -nodes -keyout root.key -subj /CN=root -days 999 -out root.pem`;
    return parent;
  }

  /** Returns stdout and stderr of `openssl`, ignoring the exit code. Each interpolated value becomes a file. */
  openssl(parts: TemplateStringsArray, ...contents: readonly (string | Uint8Array)[]): Promise<string> {
    const cwd = this.#directory;
    const files = contents.map(() => `${this.#files++}.in`);
    for (const [i, file] of files.entries()) writeFileSync(join(cwd, file), contents[i]!);
    return new Promise((resolve) => {
      execFile(
        'openssl',
        String.raw(parts, ...files).split(' '),
        { cwd, maxBuffer: 64 << 20 },
        (error, out, err) => {
          for (const file of files) rmSync(join(cwd, file));
          resolve(`${out}${err}` || String(error ?? ''));
        },
      );
    });
  }

  /** The first certificate of an issuer, PEM. `publicKey`: SubjectPublicKeyInfo, PEM or DER. */
  async certifyKey(publicKey: string | Uint8Array, usage = 'keyCertSign,cRLSign'): Promise<string> {
    const extensions = `basicConstraints=critical,CA:TRUE,pathlen:0\nkeyUsage=critical,${usage}\n`;
    return pemIn(
      await this
        .openssl`x509 -new -subj /O=Example/CN=issuing -force_pubkey ${publicKey} -extfile ${extensions} -CA root.pem -CAkey root.key -days 900`,
    );
  }

  /** Issues a PEM certificate for a DER CSR. OpenSSL verifies the CSR's signature first. */
  async certify(csr: Uint8Array): Promise<string> {
    return pemIn(
      await this
        .openssl`x509 -req -inform DER -in ${csr} -copy_extensions copy -CA root.pem -CAkey root.key -days 900`,
    );
  }

  /** Returns `good`, `revoked` or OpenSSL's error. `issuers` is PEM and `crl` is DER. */
  async verdict(leaf: X509Certificate, issuers: string, crl: Uint8Array): Promise<string> {
    const said = await this
      .openssl`verify -crl_check -trusted root.pem -untrusted ${issuers} -CRLfile ${crl} ${String(leaf)}`;
    const errors = said.match(/(?<=lookup: ).*/g)?.join();
    return errors === 'certificate revoked' ? 'revoked' : said.endsWith(': OK\n') ? 'good' : (errors ?? said);
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

function pemIn(output: string): string {
  const [pem] = /-----BEGIN CERTIFICATE-----[\s\S]*-----END CERTIFICATE-----\n/.exec(output) ?? [];
  if (pem === undefined) throw new Error(`openssl made no certificate: ${output}`);
  return pem;
}

/** One of `certificateProfiles`, with CRLs. */
export function webProfile(issuer: string, baseUrl: string): object {
  return {
    id: 'web',
    issuer,
    names: { dns: ['*.example'] },
    validity: { max: '30d' },
    keyUsage: ['digitalSignature'],
    possession: 'none',
    crl: { baseUrl },
  };
}

export function crlUrlOf(leaf: X509Certificate): string {
  return extensionOf(leaf, '2.5.29.31', CRLDistributionPoints)[0]!.distributionPoint!.fullName![0]!
    .uniformResourceIdentifier!;
}

export function renewalPathOf(leaf: X509Certificate): string {
  const keyId = Buffer.from(extensionOf(leaf, '2.5.29.35', AuthorityKeyIdentifier).keyIdentifier!.buffer);
  return `/renewalInfo/${keyId.toString('base64url')}.${Buffer.from(leaf.serialNumber, 'hex').toString('base64url')}`;
}

function extensionOf<T>({ raw }: X509Certificate, oid: string, type: new () => T): T {
  const { extensions = [] } = AsnConvert.parse(raw, Certificate).tbsCertificate;
  return AsnConvert.parse([...extensions].find(({ extnID }) => extnID === oid)!.extnValue.buffer, type);
}
