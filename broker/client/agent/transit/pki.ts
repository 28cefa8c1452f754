/** Serves Vault's `sign-intermediate`, through which SPIRE gets its CA certificate. */

import { type KeyObject, X509Certificate } from 'node:crypto';
import { publicKeyOfJwk } from '../../../base/jwk.ts';
import type { Agent } from '../core/agent.ts';
import { lookUpKey } from '../core/key-lookup.ts';
import { type OptionSpec, UsageError } from '../core/settings.ts';
import {
  CERTIFICATES_OPTION,
  certificateFolder,
  chainOf,
  isIssuedBy,
  readCertificates,
  validityProblem,
} from '../pkcs11/certificates.ts';
import { Refusal } from './parameters.ts';
import type { Route } from './routes.ts';

export const PKI_OPTIONS: readonly OptionSpec[] = [
  { name: 'pki-key', value: 'KEY', help: "CA key that signs SPIRE's intermediate certificates" },
  { name: 'pki-profile', value: 'ID', help: 'certificate profile for --pki-key' },
  CERTIFICATES_OPTION,
];

/** @throws UsageError */
export function signIntermediate(agent: Agent): Route {
  const [key, profile] = ['pki-key', 'pki-profile'].map((name) => agent.settings.text(name));
  const folder = (key ?? profile) && certificateFolder(agent.settings);
  const usage =
    'to sign intermediate certificates, start the agent with --pki-key, --pki-profile and --certificates';
  if ((key || profile) && !(key && profile && folder)) throw new UsageError(usage);
  return {
    methods: ['POST', 'PUT'],
    // SPIRE repeats the CSR's names as parameters. Only those in the CSR are used.
    parameters: [
      'csr',
      'ttl',
      'format',
      'use_csr_values',
      'common_name',
      'organization',
      'country',
      'uri_sans',
    ],
    async run({ client, options, parameters }) {
      if (!(key && profile && folder)) throw new Refusal(usage, 404);
      const csr = parameters.text('csr');
      if (csr === undefined) throw new Refusal('`csr` is missing: give a certificate request in PEM');
      parameters.choice('format', ['pem']);
      const lifetimeSeconds = seconds(parameters.text('ttl') ?? '0');
      const known = await readCertificates(folder, (message) => agent.log(`transit: ${message}`));

      // Check before signing, because SPIRE's retries would exhaust the rule's limit with certificates that it never gets.
      const { versions } = await lookUpKey(client, key, options.signal ? { signal: options.signal } : {});
      const active = versions.findLast(({ state }) => state === 'active');
      for (const jwk of active?.jwks ?? []) {
        chainToRoot(publicKeyOfJwk(jwk), known, `${key}@${active?.version}`, folder);
      }

      const algorithm = active?.algorithms[0] ?? '';
      const signed = await client.signCertificate({ key, algorithm, profile, csr, lifetimeSeconds }, options);
      const issued = new X509Certificate(signed.certificate);
      const chain = chainToRoot(issued.publicKey, [issued, ...known], `${key}@${signed.version}`, folder);
      const [certificate, ...issuers] = chain.map((one) => one.toString().trim());
      return {
        certificate,
        issuing_ca: issuers[0],
        ca_chain: issuers,
        serial_number: issued.serialNumber.toLowerCase().replace(/..\B/g, '$&:'),
        expiration: Date.parse(issued.validTo) / 1000,
        log: { origin: signed.log.origin, leaf_index: signed.log.leafIndex },
      };
    },
  };
}

/** SPIRE publishes the last certificate as a trust anchor, so a partial chain is an error. @throws Refusal */
function chainToRoot(
  publicKey: KeyObject,
  known: readonly X509Certificate[],
  signer: string,
  folder: string,
): X509Certificate[] {
  const chain = chainOf(publicKey, known);
  const last = chain.at(-1);
  const oneLine = (name: string): string => name.replaceAll('\n', ', ');
  if (last === undefined) throw new Refusal(`${folder} has no certificate of ${signer}: add it`);
  if (!isIssuedBy(last, last))
    throw new Refusal(
      `the chain of ${signer} does not reach a root: add the certificate of ${oneLine(last.issuer)} to ${folder}`,
    );
  // Ignore `validFrom`, because the broker's clock may be ahead.
  const expired = chain.find(({ validTo }) => Date.parse(validTo) < Date.now());
  if (expired === undefined) return chain;
  throw new Refusal(
    `the certificate of ${oneLine(expired.subject)} ${validityProblem(expired)}: add its renewal to ${folder}`,
  );
}

/** 0 selects the profile's default. */
function seconds(ttl: string): number {
  const parts = /^(?:(\d{1,4})d)?(?:(\d{1,5})h)?(?:(\d{1,7})m)?(?:(\d{1,9})s?)?$/.exec(ttl);
  if (parts === null) throw new Refusal('`ttl` must be a number of seconds, or a duration such as 24h');
  return [86_400, 3600, 60, 1].reduce((sum, unit, index) => sum + unit * Number(parts[index + 1] ?? 0), 0);
}
