/** Requests intermediate CAs as SPIRE does, from a key under a company's CA. */

import { X509Certificate } from 'node:crypto';
import { expect } from 'vitest';
import { Consumer, SIGNING } from './consumer.ts';
import { send } from './http.ts';

const NEW_KEY = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc';

export class IntermediateCa extends Consumer {
  readonly creates = { ca: SIGNING };
  override readonly needsRollout = true;
  override readonly pauseMs = 3000;
  #issuers = '';

  override async configure() {
    await this.site.addWorkload(this.name, ['verify']);
    this.addKeySettings();
    this.write('ca.ext', 'basicConstraints=critical,CA:true\nkeyUsage=critical,keyCertSign,cRLSign\n');
    await this.run(`mkdir certs
      openssl req -x509 ${NEW_KEY} -keyout root.key -subj /CN=root -out certs/root.pem
      openssl req -new ${NEW_KEY} -keyout spire.key -subj /O=SPIFFE -addext subjectAltName=URI:spiffe://other.example -out spire.csr`);
  }

  async start() {
    if (this.#issuers === '') await this.rollOut(1);
    await this.listen(
      `lastmile-agent transit --as ${this.name} --socket agent.sock --pki-key ${this.keys[0]} --pki-profile spire --certificates certs`,
    );
  }

  override async restart(fully: boolean) {
    if (!fully) return;
    await this.stop();
    await this.start();
  }

  override async rollOut(version: number) {
    const versions = await this.site.as('operator').json('keys list');
    this.write(
      'public.pem',
      versions.find((one) => one.key === this.keys[0] && one.version === version).publicKeyPem,
    );
    await this.run(
      `openssl x509 -new -force_pubkey public.pem -subj /CN=issuer -CA certs/root.pem -CAkey root.key -extfile ca.ext -days 7 -out certs/${version}.pem`,
    );
    this.#issuers += this.read(`certs/${version}.pem`);
    this.site.editPolicy((policy) => {
      const profile = { id: 'spire', issuer: this.#issuers, validity: { max: '1h' }, ca: { pathLength: 0 } };
      const names = { uri: ['spiffe://other.example'] };
      // The rule can name the profile only once the issuer's certificate exists.
      const rule = policy.rules.find(({ id }) => id === this.name);
      Object.assign(rule, { operations: ['sign-certificate'], certificate: { profiles: ['spire'] } });
      policy.certificateProfiles = [
        { ...profile, subject: { O: 'SPIFFE' }, names, keyUsage: ['keyCertSign', 'cRLSign'] },
      ];
    });
    await this.run('lastmile policy reload');
  }

  async request() {
    // A rotation can be rolled back only until the previous version's last certificate expires.
    const body = { csr: this.read('spire.csr'), ttl: '1h' };
    const socketPath = this.path('agent.sock');
    const { content } = await send('http://localhost/v1/pki/root/sign-intermediate', { socketPath }, body);
    const { certificate, ca_chain } = JSON.parse(content).data;
    const issuer = new X509Certificate(ca_chain[0]).publicKey;
    expect(new X509Certificate(certificate).verify(issuer)).toBe(true);
    expect(ca_chain.slice(1)).toEqual([this.read('certs/root.pem').trim()]);
    return { versions: [await this.versionOf(issuer)] };
  }
}
