/** An issuer below a parent CA, on fake tokens, with the publication gateway's documents in this process. */

import { X509Certificate } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { StaticDocuments } from '../../../broker/api/gateway/child/publication/static-documents.ts';
import type { KeyVersion } from '../../../broker/keys/key-catalog.ts';
import type { KeyState } from '../../../broker/keys/key-state.ts';
import { distinctPublicKeys } from '../../../broker/keys/public-keys.ts';
import { certificateRequest } from '../../../broker/keyuse/certificates/issuance/sign-certificate.ts';
import type { CertificateUpdate, SendCertificateUpdate } from '../../../broker/proto/certificate-update.ts';
import type { RevokeCertificatesResponse__Output } from '../../../broker/proto/gen/lastmile/v1/RevokeCertificatesResponse.ts';
import { API, callerOf, callFor, KeyUseFixture, OTHER, policyOf } from '../key-use/key-use-fixture.ts';
import { callAdmin, OPERATORS_POLICY, operatorServicesOf } from '../key-use/operator-services.ts';
import { typedSigner } from '../key-use/typed-signer.ts';
import { input, NONE, SELF } from './certificate-fixture.ts';
import { crlUrlOf, type ParentCa, webProfile } from './parent-ca.ts';

const ORIGIN = 'http://pki.example.org';
const APPLICANT = {
  ...SELF,
  spki: typedSigner('ES256').key.publicKey,
  names: { ...NONE, dns: ['api.example'] },
};

export const issuingPolicy = (profile: object): string => `${OPERATORS_POLICY}
certificateProfiles: [${JSON.stringify(profile)}]
rules: [{ id: issues, workloads: ["${API}", "${OTHER}"], keys: [ca], operations: [sign-certificate], certificate: { profiles: [web] } }]
`;

/** Its key is `ca`; certificates live for 30 days, CRLs for one. */
export class IssuingFixture extends KeyUseFixture {
  /** PEM. */
  issuers = '';
  /** Every update sent to the gateway. */
  readonly updates: CertificateUpdate[] = [];
  #parent!: ParentCa;
  #documents!: StaticDocuments;
  #outlet: SendCertificateUpdate | undefined;

  async start(parent: ParentCa, algorithm = 'ES256'): Promise<this> {
    this.#parent = parent;
    await this.certify(await this.create('ca', algorithm));
    await this.restart();
    return this;
  }

  async certify(version: KeyVersion): Promise<void> {
    for (const publicKey of distinctPublicKeys(version))
      this.issuers += await this.#parent.certifyKey(publicKey);
    this.clock.advance(Math.max(0, Date.now() - this.clock.now()));
    this.policy = policyOf(issuingPolicy(webProfile(this.issuers, ORIGIN)));
  }

  /** Discards the in-memory state of the broker and the gateway. */
  async restart(store = this.store): Promise<void> {
    await this.certificates.close();
    this.replaceGateway();
    this.certificates = this.certificatesIn(store);
    await this.certificates.publishTo({ origin: ORIGIN, outlet: () => this.#outlet });
    await this.pass(0);
  }

  replaceGateway(documents = new StaticDocuments(() => this.clock.now())): void {
    this.#documents = documents;
    this.#outlet = async (update) => {
      this.updates.push(update);
      return documents.update(update);
    };
  }

  /** Sets the clock forward, and resolves when all that is due then is published. */
  async pass(milliseconds: number): Promise<void> {
    this.clock.jump(milliseconds);
    await this.certificates.refresh(false);
  }

  async bring(version: number, state: KeyState): Promise<void> {
    await this.catalog.changeStates([this.catalog.find('ca', version)!], state);
  }

  async issue(caller = callerOf()): Promise<X509Certificate> {
    const profile = this.policy.certificateProfiles[0]!;
    const request = certificateRequest(input(profile, APPLICANT), profile, this.clock.now());
    return new X509Certificate((await this.keyUse.typedSigning.sign(caller, callFor(), request)).result);
  }

  /** Stores copies of the first certificate's row, which avoids signing each one. */
  async issueMany(count: number): Promise<void> {
    const { store } = this.certificates;
    const {
      change: _change,
      revokedAt: _at,
      reasonCode: _code,
      ...like
    } = (await store.changedAfter(0, 1))[0]!;
    await store.add(
      Array.from({ length: count }, (_, i) => ({ ...like, serial: `40${String(i).padStart(34, '0')}` })),
    );
  }

  async revoke(request: object): Promise<RevokeCertificatesResponse__Output> {
    const answer = await callAdmin(operatorServicesOf(this), 'RevokeCertificates', {
      reason: 'incident',
      ...request,
    });
    return answer as RevokeCertificatesResponse__Output;
  }

  get(url: string) {
    const pieces: (string | Buffer)[] = [];
    const headers = new Map<string, unknown>();
    const write = (piece: string | Buffer, then?: () => void): void => {
      pieces.push(piece);
      then?.();
    };
    const response = {
      setHeader: headers.set.bind(headers),
      writeHead: () => response,
      write,
      end: write,
    } as unknown as ServerResponse;
    const request = {
      method: 'GET',
      url: url.replace(ORIGIN, ''),
      headers: { host: 'here' },
    } as IncomingMessage;
    const status = this.#documents.answer(request, response, 'here');
    return {
      status,
      retryAfter: headers.get('retry-after'),
      body: Buffer.concat(pieces.map((piece) => Buffer.from(piece))),
    };
  }

  /** OpenSSL's verdict, using the certificate's CRL. */
  async verdict(leaf: X509Certificate): Promise<string> {
    const { status, body } = this.get(crlUrlOf(leaf));
    return status === '200' ? this.#parent.verdict(leaf, this.issuers, body) : status;
  }

  /** That CRL as OpenSSL prints it, and whether its signature verifies. */
  crlText(leaf: X509Certificate): Promise<string> {
    const issuer = this.issuers
      .split(/(?=-----BEGIN)/)
      .find((pem) => leaf.checkIssued(new X509Certificate(pem)))!;
    return this.#parent
      .openssl`crl -inform DER -in ${this.get(crlUrlOf(leaf)).body} -verify -CAfile ${issuer} -noout -text`;
  }
}
