/** Makes the calls of SPIRE's upstream authority with Vault's client. slow/spire-upstream.test.ts runs SPIRE itself. */

import { hash, X509Certificate } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TRANSIT } from '../../broker/client/agent/transit/service.ts';
import { serveHere } from '../fakes/agent/agent.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { workload } from '../fakes/instance/instance-clients.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { createSpireRoot } from './spire-root.ts';
import { counterpart, must } from './support.ts';

const PATH = 'pki/root/sign-intermediate';
const CURL = { what: 'curl', from: 'Debian: apt-get install curl' };

counterpart(
  'the Vault PKI requests that SPIRE sends to lastmile-agent to get its intermediate CA signed',
  [MICROMAMBA, CURL],
  () => {
    let instance: RunningInstance;
    let client: Awaited<ReturnType<typeof workload>>;
    let agent: Awaited<ReturnType<typeof serveHere>>;
    let root: Awaited<ReturnType<typeof createSpireRoot>>;
    beforeAll(async () => {
      instance = await startInstance();
      root = await createSpireRoot(instance, await condaBin('vault=2.0.1'));
      client = await workload(instance, 'billing');
      agent = await serveHere(TRANSIT, client, [
        '--pki-key=spire/root-1',
        '--pki-profile=spire-ca',
        `--certificates=${root.cwd}/certs`,
      ]);
      for (const name of ['prod', 'other'])
        await root.sh(
          `openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key -subj /C=US/O=SPIFFE/serialNumber=7 -addext subjectAltName=URI:spiffe://${name}.example.org -out ${name}.csr`,
        );
    });
    afterAll(async () => {
      agent?.stop();
      client?.close();
      await instance?.stop();
    });

    async function sign(more = {}, { socket } = agent) {
      const body = JSON.stringify({ csr: root.read('prod.csr'), ...more });
      return JSON.parse(
        await must('curl', [
          '-s',
          '--noproxy',
          '*',
          '--unix-socket',
          socket,
          '-d',
          body,
          `http://localhost/v1/${PATH}`,
        ]),
      );
    }
    const pem = (name) => root.read(name).trim();
    /** Excludes the profile's backdating. */
    const hoursOf = ({ certificate }) => {
      const { validFrom, validTo } = new X509Certificate(certificate);
      return Math.floor((Date.parse(validTo) - Date.parse(validFrom)) / 3_600_000);
    };

    test("answers Vault's token lookup, and signs an intermediate CA with the CSR's names, ignoring names in other parameters", async () => {
      const vault = async (words) =>
        JSON.parse(
          await root.sh(
            `VAULT_ADDR=unix://${agent.socket} VAULT_TOKEN=unused VAULT_FORMAT=json vault ${words}`,
          ),
        ).data;
      expect(await vault('read auth/token/lookup-self')).toMatchObject({
        id: 'unused',
        ttl: 0,
        renewable: false,
      });
      const data = await vault(
        `write ${PATH} csr=@prod.csr ttl=3600 common_name=x organization=x country=DE uri_sans=spiffe://x`,
      );
      expect(data).toMatchObject({
        issuing_ca: pem('certs/root-1.pem'),
        ca_chain: [pem('certs/root-1.pem')],
      });
      const { ca, subject, subjectAltName } = new X509Certificate(data.certificate);
      expect([ca, subject, subjectAltName, hoursOf(data)]).toEqual([
        true,
        'C=US\nO=SPIFFE\nserialNumber=7',
        'URI:spiffe://prod.example.org',
        1,
      ]);
      writeFileSync(join(root.cwd, 'ca.pem'), data.certificate);
      await root.sh('openssl verify -x509_strict -CAfile certs/root-1.pem ca.pem');
      // SPIRE finds its CA again after a restart only by this identifier.
      const point = new X509Certificate(data.certificate).publicKey
        .export({ format: 'der', type: 'spki' })
        .subarray(-65);
      const identifier = await root.sh('openssl x509 -in ca.pem -noout -ext subjectKeyIdentifier');
      expect(identifier.replaceAll(':', '').toLowerCase()).toContain(hash('sha1', point));
      expect(await root.sh(`lastmile audit show ${data.log.leaf_index} --as auditor`)).toContain(
        'spire-renews-its-ca',
      );
    });

    test("sets the intermediate's lifetime from `ttl`, and uses the certificate profile's lifetime if `ttl` is empty", async () => {
      expect(hoursOf((await sign({ ttl: '1h60m' })).data)).toBe(2);
      expect(hoursOf((await sign({ ttl: '' })).data)).toBe(24);
    });

    test.each([
      [{ csr: '' }, '`csr` is missing'],
      [{ csr: 'text' }, 'CERTIFICATE REQUEST'],
      [{ ttl: '-1' }, '`ttl` must be'],
      [{ ttl: '25h' }, 'at most 86400 seconds'],
      [{ format: 'der' }, '`format`'],
      [{ permitted_dns_domains: 'example.org' }, 'not supported'],
    ])('rejects a sign-intermediate request with the invalid parameters %j', async (parameters, message) => {
      expect((await sign(parameters)).errors[0]).toContain(message);
    });

    test('rejects a CSR for a trust domain that the certificate profile does not allow', async () => {
      expect((await sign({ csr: pem('other.csr') })).errors[0]).toContain('does not allow the URI');
    });

    test('names `--pki-key` or `--pki-profile` in the error if the agent is started without it', async () => {
      await expect(serveHere(TRANSIT, client, ['--pki-key=a'])).rejects.toThrow('--pki-profile');
      using plain = await serveHere(TRANSIT, client);
      expect((await sign({}, plain)).errors[0]).toContain('--pki-key');
    });

    test('returns the new CA chain after the root key rotates to one under a name-constrained parent, and the old chain after rollback', async () => {
      const { sh, addIssuer } = root;
      await sh('lastmile keys rotate spire/root-1 --overlap 1d --reason test');
      await expect
        .poll(async () => (await root.guide.run('lastmile keys csr spire/root-1')).code, { timeout: 60_000 })
        .toBe(0);
      const activate = 'lastmile keys activate spire/root-1@2 --reason test';
      expect((await root.guide.run(activate)).printed).toContain('to replace a self-signed root');
      expect((await sign()).data.ca_chain).toEqual([pem('certs/root-1.pem')]);
      await sh('openssl req -x509 -key other.key -subj /CN=company -out company.pem');
      await sh(
        "openssl x509 -req -in spire+root-1@2.csr -copy_extensions copy -CA company.pem -CAkey other.key -extfile <(echo 'nameConstraints=critical,permitted;URI:prod.example.org') -out v2.pem",
      );
      await addIssuer('v2.pem');
      await sh(activate);
      expect((await sign()).errors[0]).toContain('has no certificate of spire/root-1@2');
      await sh('cp v2.pem certs');
      expect((await sign()).errors[0]).toContain('add the certificate of CN=company');
      await sh('cp company.pem certs');
      expect((await sign()).data.ca_chain).toEqual([pem('v2.pem'), pem('company.pem')]);
      await sh('lastmile keys rotation roll-back spire/root-1 --reason test');
      expect((await sign()).data.ca_chain).toEqual([pem('certs/root-1.pem')]);
    });

    test("refuses to issue another intermediate CA certificate once the policy's limit is reached", async () => {
      expect((await sign()).reason).toMatch(/LIMIT/);
    });
  },
);
