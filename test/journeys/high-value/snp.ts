/** Follows "AMD SEV-SNP" of docs/guides/attest-an-enclave.md, with a fake processor under a test root. */

import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { parse } from 'yaml';
import { connect } from '../../../broker/client/client.ts';
import type { Guide } from '../../fakes/commands/guide.ts';
import { installSnpGuest } from '../../fakes/identity/snp-guest.ts';
import { createSnp, SNP_MEASUREMENT, snpEvidence } from '../../fakes/snp.ts';
import { eventually, type Site } from '../harness/site.ts';
import { connectOptions } from '../rotation/direct.ts';
import type { Feature } from './feature.ts';

const KEY = 'ledger/signing';
const VECTORS = new URL('../../../../shared/vectors/sev-snp/', import.meta.url);
const amd = await createSnp();
let page: Guide;

const yamlIn = (commands: string) => parse(/<<'EOF'\n(.*)\nEOF/s.exec(commands)![1]!);

async function sign(home: Site, at: Site, evidence = (binding) => amd.evidence(binding)) {
  const client = await connect({
    ...connectOptions(home, 'ledger', 'target'),
    target: connectOptions(at, 'operator', 'target').target,
    evidence: { from: 'callback', kind: 'snp', get: ({ binding }) => evidence(binding) },
  });
  return await client
    .sign({ key: KEY, algorithm: 'ES256', message: Buffer.from('hello') })
    .finally(() => client.close());
}

export const snp: Feature = {
  keys: [KEY],
  async configure({ home, sites, guide }) {
    const fill = {
      ...installSnpGuest(amd, home.path('snp-guest')),
      '--as payments': '--as ledger',
      'README.md': 'ledger.txt',
    };
    page = guide('docs/guides/attest-an-enclave.md', { fill }).only('AMD SEV-SNP');
    const [source] = yamlIn(page.take('1.')).attestation.hardware;
    const pinnedRoots = {
      name: 'milan',
      type: 'snp',
      min_tcb: { bootloader: 3, tee: 0, snp: 8, microcode: 115 },
    };
    const crl = await amd.crl();
    for (const site of sites) {
      site.write('.lastmile/amd-root.pem', amd.rootPem);
      site.write('.lastmile/amd-chain.pem', amd.chainPem);
      site.write('.lastmile/amd.crl', crl);
      site.editConfig((config) => {
        config.attestation = {
          ...config.attestation,
          hardware: [{ ...source, roots: 'amd-root.pem' }, pinnedRoots],
        };
      });
    }
    const [{ evidence, when }] = yamlIn(page.take('2.'));
    await home.addWorkload('ledger', ['sign'], { evidence, when });
  },
  steps: {
    'first use': [
      [
        'an SEV-SNP workload follows its guide, and the audit log finds its signature by measurement',
        async ({ home, sites, operator }) => {
          await operator.run(`keys create ${KEY} --purpose sign --algorithm ES256`);
          await page.follow('3.');
          const profile = '.lastmile/client/ledger.json';
          home.write(
            profile,
            JSON.stringify({ ...JSON.parse(String(home.read(profile))), ...JSON.parse(page.take('3.')) }),
          );
          home.write('ledger.txt', 'hello');
          const printed = await page.follow('4.');
          expect(printed).toContain(`claims.vms.measurement == "${SNP_MEASUREMENT}"`);
          expect(printed).toMatch(/ledger .*ledger\/signing/);
          expect(page.left()).toEqual([]);
          // The new key reaches the other brokers through the database.
          for (const site of sites) await eventually(() => sign(home, site));
        },
      ],
      [
        "a recorded Milan report verifies under AMD's pinned root, but is rejected as a replay (needs ../shared/vectors)",
        async ({ home }, { skip }) => {
          // outside-vectors.test.ts reports missing vectors.
          skip(!existsSync(VECTORS));
          const read = (name: string) => readFileSync(new URL(`milan-${name}`, VECTORS));
          const chain = ['vcek.der', 'ask.pem', 'ark.pem'].map((name) => new X509Certificate(read(name)));
          const evidence = snpEvidence(
            read('report.bin'),
            chain.map(({ raw }) => raw.toString('base64')),
          );
          // The verifier checks the binding last.
          const reason = chain[0]!.validToDate > new Date() ? 'EVIDENCE_WRONG_HOLDER' : 'EVIDENCE_EXPIRED';
          await expect(sign(home, home, () => evidence)).rejects.toMatchObject({ reason });
        },
      ],
      [
        'a truncated report is rejected as invalid evidence',
        ({ home }) =>
          expect(sign(home, home, (binding) => amd.evidence(binding).subarray(0, 900))).rejects.toMatchObject(
            { reason: 'EVIDENCE_INVALID' },
          ),
      ],
    ],
  },
  always: [
    'every broker signs for the pinned SEV-SNP image, and another image is denied',
    async ({ home, sites }) => {
      for (const site of sites) await sign(home, site);
      await expect(sign(home, home, (binding) => amd.evidence(binding, { [0x90]: 1 }))).rejects.toMatchObject(
        { reason: 'POLICY_DENIED' },
      );
    },
  ],
};
